package client

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/registry/naming"
)

// Code is the kind of an Error. JSON encodes it as a word. Existing numbers never change, and new codes
// are appended. A Code is itself an error, so a caller can test for it: errors.Is(err, client.NotFound).
type Code int

// The error codes. Each maps to an exit code of the serialspan command; see ExitCode.
const (
	// Failed: the attempt did not succeed.
	Failed Code = 1
	// Invalid: the request itself is wrong.
	Invalid Code = 2
	// NotFound: there is no such device, host or attachment.
	NotFound Code = 3
	// Busy: another consumer has the device.
	Busy Code = 4
	// Refused: the caller may not do that.
	Refused Code = 5
	// Away: the device is known, but it is unplugged or its owner does not respond.
	Away Code = 6
	// Ambiguous: the name matches more than one object.
	Ambiguous Code = 7
	// Kicked: another consumer took the device.
	Kicked Code = 8
	// Exists: the object already exists.
	Exists Code = 9
	// Stopping: the agent is shutting down.
	Stopping Code = 10
	// Unsupported: the device or the agent's version cannot do that.
	Unsupported Code = 11
	// Changed: the name now belongs to a different stick than the one that this host remembers.
	Changed Code = 12
)

type codeFacts struct {
	code Code
	word string
	http int
	exit int
}

// codeTable returns word, HTTP status and exit code of each Code.
func codeTable() []codeFacts {
	return []codeFacts{
		{Failed, "failed", http.StatusInternalServerError, 1},
		{Invalid, "invalid", http.StatusBadRequest, 2},
		{NotFound, "not-found", http.StatusNotFound, 3},
		{Busy, "busy", http.StatusConflict, 4},
		{Refused, "refused", http.StatusForbidden, 4},
		{Away, "away", http.StatusServiceUnavailable, 3},
		{Ambiguous, "ambiguous", http.StatusConflict, 3},
		{Kicked, "kicked", http.StatusConflict, 4},
		{Exists, "exists", http.StatusConflict, 4},
		{Stopping, "stopping", http.StatusServiceUnavailable, 1},
		{Unsupported, "unsupported", http.StatusNotImplemented, 1},
		{Changed, "changed", http.StatusConflict, 3},
	}
}

// facts returns the table row for c. An unknown code, from a newer agent, gets the row of Failed.
func (c Code) facts() codeFacts {
	table := codeTable()
	i := slices.IndexFunc(table, func(f codeFacts) bool { return f.code == c })
	return table[max(i, 0)]
}

// String returns the word that represents the code in JSON.
func (c Code) String() string { return c.facts().word }

// Error implements error.
func (c Code) Error() string { return c.String() }

// ExitCode returns the exit code of the serialspan command: 1 failed, 2 wrong usage, 3 not found,
// 4 busy or refused.
func (c Code) ExitCode() int { return c.facts().exit }

// HTTPStatus returns the HTTP status of an error response.
func (c Code) HTTPStatus() int { return c.facts().http }

// MarshalText implements encoding.TextMarshaler.
func (c Code) MarshalText() ([]byte, error) { return []byte(c.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler. An unknown word, from a
// newer agent, is Failed.
func (c *Code) UnmarshalText(text []byte) error {
	*c = Failed
	for _, f := range codeTable() {
		if f.word == string(text) {
			*c = f.code
		}
	}
	return nil
}

// Error is a failure that the agent reports. It unwraps to its Code.
type Error struct {
	Code Code   `json:"code"`
	Text string `json:"text"`           // "verb object: cause"
	Next string `json:"next,omitempty"` // what the user can do
	Key  string `json:"key,omitempty"`  // the invalid field of the request; empty if no single field is at fault
}

// Errorf makes an Error whose text is formatted as fmt.Sprintf does; next may
// be empty.
func Errorf(code Code, next, format string, args ...any) *Error {
	return &Error{Code: code, Text: fmt.Sprintf(format, args...), Next: next}
}

// Error returns Text and Next as one line.
func (e *Error) Error() string {
	if e.Next == "" {
		return e.Text
	}
	return e.Text + "; " + e.Next
}

// Advice implements problem.Adviser.
func (e *Error) Advice() string { return e.Next }

// Unwrap returns the code.
func (e *Error) Unwrap() error { return e.Code }

// AsError returns the Error in err's chain. If there is none, it creates one with err's text. For a known
// cause, such as the end of a session, the new Error has a matching code and next step. Otherwise its code
// is Failed. AsError returns nil for nil.
func AsError(err error) *Error {
	if err == nil {
		return nil
	}
	if found, ok := errors.AsType[*Error](err); ok {
		return found
	}

	code, next := codeOf(use.ReasonOf(err))
	return &Error{Code: code, Text: err.Error(), Next: next}
}

// codeOf returns the code and the next step for a reason.
func codeOf(why use.Reason) (code Code, next string) {
	switch {
	case errors.Is(why.Err, ErrNoAgent):
		return Stopping, "" // the error's text already includes the next step
	case why.Kind == use.ReasonNoAnswer:
		return Away, `"serialspan nodes" shows its state`
	case why.IsTurnLost:
		return Away, ""
	case errors.Is(why.Err, line.ErrNoSignals):
		return Unsupported, ""
	}

	switch why.Code {
	case session.CodeNotFound:
		return NotFound, ""
	case session.CodeBusy:
		return Busy, "take it with --take, or watch its traffic: serialspan monitor " + naming.ShellWord(cmp.Or(why.Device, "NAME"))
	case session.CodeFull:
		return Busy, `"serialspan sessions" on the device's host lists them`
	case session.CodeOccupied:
		return Busy, "stop that program, or let it use the device through an attachment"
	case session.CodeKicked:
		return Kicked, "take it back with --take"
	case session.CodeRefused, session.CodeRemoved:
		return Refused, "" // the text of a refusal already includes the next step
	case session.CodeGone:
		return Away, ""
	case session.CodeWithdrawn:
		return NotFound, `run "serialspan ports" on its host to see why`
	case session.CodeShuttingDown:
		return Stopping, ""
	}

	if code, ok := errors.AsType[Code](why.Err); ok {
		return code, ""
	}
	return Failed, ""
}

// ErrNoAgent is wrapped by NoAgentError.
var ErrNoAgent = errors.New("no agent")

// NoAgentError says that no agent listens on the control socket.
type NoAgentError struct {
	Socket string
	Cause  error // the underlying system error
}

// Error names the socket and the next step.
func (e *NoAgentError) Error() string { return "no agent at " + e.Socket + ": " + e.Next() }

// Next says how to get an agent running on this host.
func (e *NoAgentError) Next() string {
	service, installed := FindService(e.Socket)
	if installed && !configured() {
		return `this host is not in a cluster yet; create one with "serialspan init", or join one with "serialspan join"`
	}
	text := fmt.Sprintf("start it with %q", StartCommand(e.Socket))
	if installed {
		text += fmt.Sprintf("; if it exits again, check %q", service.Log)
	}
	return text
}

// Unwrap returns ErrNoAgent and the cause.
func (e *NoAgentError) Unwrap() []error { return []error{ErrNoAgent, e.Cause} }
