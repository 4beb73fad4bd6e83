package view

import (
	"cmp"
	"errors"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/registry"
)

// predicates holds the words that follow a device's name, for the codes that describe the device itself.
var predicates = map[session.Code]string{
	session.CodeBusy:      "is busy",
	session.CodeKicked:    "was taken by another consumer",
	session.CodeMoved:     "is plugged into another host",
	session.CodeWithdrawn: "is no longer published",
	session.CodeOccupied:  "is being used by another program on its host",
}

// Reason explains why a device cannot be used. err comes from a client.Port or a client.Monitor, and its text
// has a prefix for each layer that it passed through. Reason shortens the text to the device, the cause and
// the next step, and keeps the error code. It returns errors from other sources unchanged.
func Reason(device string, err error) error {
	if missing, ok := errors.AsType[*client.NoAgentError](err); ok {
		return missing
	}

	why, clientErr := use.ReasonOf(err), client.AsError(err)
	isClosed := why.Kind == use.ReasonClosed
	switch {
	case why.Kind == use.ReasonLookup:
		return client.AsError(why.Err) // the agent's message already names the device
	case why.Kind == use.ReasonAway, isClosed && why.Code == session.CodeGone:
		return awayError(device, why)
	case why.Code == session.CodeKicked && why.NamesTaker():
		return client.Errorf(clientErr.Code, clientErr.Next, "device %q was %s", device, why.Detail)
	case isClosed && predicates[why.Code] != "":
		return client.Errorf(clientErr.Code, clientErr.Next, "device %q %s", device, why.WithDetail(predicates[why.Code]))
	case isClosed:
		return client.Errorf(clientErr.Code, clientErr.Next, "device %q: %s", device, why.WithDetail(why.Code.Error()))
	case why.Kind == use.ReasonNoAnswer:
		return client.Errorf(clientErr.Code, clientErr.Next, "device %q is away: its host is not responding", device)
	}

	if cause := innermost(err); cause != nil && cause != clientErr {
		return client.Errorf(clientErr.Code, clientErr.Next, "device %q: %s", device, cause.Text)
	}
	return err
}

// innermost returns the last *client.Error in the chain of err, nil if there is none.
func innermost(err error) (found *client.Error) {
	found, _ = err.(*client.Error)
	causes := []error{errors.Unwrap(err)}
	if several, ok := err.(interface{ Unwrap() []error }); ok {
		causes = several.Unwrap()
	}
	for _, cause := range causes {
		if cause != nil {
			found = cmp.Or(innermost(cause), found)
		}
	}
	return found
}

// awayError returns the error for a device that is unavailable on its owner.
func awayError(device string, why use.Reason) error {
	text := string(why.Detail)
	if registry.IsUnplugged(text) || why.HasPortVanished() {
		text = "it is unplugged"
	}
	return client.Errorf(client.Away, "", "device %q is away: %s", device, text)
}
