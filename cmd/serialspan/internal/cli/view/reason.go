package view

import (
	"cmp"
	"errors"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/registry"
)

// Reason explains why a device cannot be used. err comes from a client.Port or a client.Monitor, and its text
// has a prefix for each layer that it passed through. Reason shortens the text to the device, the cause and
// the next step, and keeps the error code. It returns errors from other sources unchanged.
func Reason(device string, err error) error {
	if missing, ok := errors.AsType[*client.NoAgentError](err); ok {
		return missing
	}
	clientErr := client.AsError(err)
	if target, ok := errors.AsType[*use.TargetError](err); ok {
		return client.AsError(target.Err) // the agent's message already names the device
	}
	if away, ok := errors.AsType[*use.AwayError](err); ok {
		return awayError(device, away.Text)
	}

	closed, ok := errors.AsType[*session.CloseError](err)
	switch {
	case ok && closed.Code == session.CodeGone:
		return awayError(device, closed.Text)
	case ok && closed.Code == session.CodeKicked && strings.HasPrefix(closed.Text, session.TakenBy):
		return client.Errorf(clientErr.Code, clientErr.Next, "device %q was %s", device, closed.Text)
	case ok:
		cause := strings.TrimSuffix(closed.Code.Error()+": "+closed.Text, ": ")
		if rest, ok := strings.CutPrefix(cause, "device "); ok && !errors.Is(err, session.CodeNotFound) {
			return client.Errorf(clientErr.Code, clientErr.Next, "device %q %s", device, rest)
		}
		return client.Errorf(clientErr.Code, clientErr.Next, "device %q: %s", device, cause)
	case errors.Is(err, use.ErrNoAnswer):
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

// awayError returns the error for a device that is unavailable on its owner. why is the reason that the owner
// gave.
func awayError(device, why string) error {
	if registry.IsUnplugged(why) || strings.HasSuffix(why, ": the "+session.CodeGone.Error()) {
		why = "it is unplugged"
	}
	return client.Errorf(client.Away, "", "device %q is away: %s", device, why)
}
