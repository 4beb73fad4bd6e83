// Package reason defines the value that says why a program has no device. use.ReasonOf derives it from an error. Events,
// the control API, the commands and the status each put it into their own words.
package reason

import (
	"strings"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/registry"
)

// Kind is the class of a Reason.
type Kind int

// The kinds of reasons.
const (
	Unknown  Kind = iota // there is no stream; the fault may be on either host, or between them
	Lookup               // the name does not lead to a device
	Away                 // the device is unplugged or has failed, and the owner keeps the session
	Closed               // the device is closed to this program; Code says why
	NoAnswer             // the owner did not respond to an attempt
	Silent               // the owner stopped sending on a stream
	Protocol             // the owner has violated the protocol
	Unsafe               // the program must not continue, because the device may have lost power or served another job
	Saved                // an earlier process has described the reason in Detail
)

// Reason says why a program has no device. It is also an error, for a reason that is known without an attempt.
type Reason struct {
	Kind   Kind
	Code   session.Code    // 0 if there is none; session.CodeGone for Away
	Device string          // the name that the program requested; may be empty
	Detail registry.Detail // the owner's words; may be empty
	// IsTurnLost says that a waiter's session has expired. The other fields may say what has happened since.
	IsTurnLost bool
	// Err is the error that was classified, or for Lookup the resolver's error. It may be nil.
	Err error
}

func (r Reason) Error() string {
	if r.Err != nil {
		return r.Err.Error()
	}
	return r.WithDetail(r.Code.Error())
}

func (r Reason) Unwrap() error {
	if r.Err != nil {
		return r.Err
	}
	return r.Code
}

// WithDetail returns "text: Detail", or only text if Detail is empty.
func (r Reason) WithDetail(text string) string {
	if r.Detail == "" {
		return text
	}
	return text + ": " + string(r.Detail)
}

// NamesTaker reports whether Detail has the form "taken by CONSUMER".
func (r Reason) NamesTaker() bool { return strings.HasPrefix(string(r.Detail), session.TakenBy) }

// HasPortVanished reports whether Detail describes an operation that failed because the port no longer exists.
func (r Reason) HasPortVanished() bool {
	return strings.HasSuffix(string(r.Detail), ": the "+session.CodeGone.Error())
}
