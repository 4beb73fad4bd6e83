package view

import (
	"errors"
	"fmt"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// Reason reduces a wrapped error to one sentence about its cause, and preserves its error code.
func TestReason(t *testing.T) {
	closed := func(code session.Code, text string) error {
		return &session.CloseError{Code: code, Text: text, Remote: true}
	}
	for want, cause := range map[string]error{
		`device "a" is away: it is unplugged`:                                                &use.AwayError{Device: "a", Text: `read port "/dev/ttyUSB0": the device is gone`},
		`device "a" is away: permission denied`:                                              closed(session.CodeGone, "permission denied"),
		`device "a" was taken by attic; take it back with --take`:                            closed(session.CodeKicked, "taken by attic"),
		`device "a" is plugged into another host: now at shed`:                               closed(session.CodeMoved, "now at shed"),
		`device "a": agent is shutting down`:                                                 closed(session.CodeShuttingDown, ""),
		`device "a" is away: its host is not responding; "serialspan nodes" shows its state`: fmt.Errorf("host shed %w: context deadline exceeded", use.ErrNoAnswer),
		`no device is named "a"; see the list`:                                               &use.TargetError{Err: client.Errorf(client.NotFound, "see the list", `no device is named "a"`)},
	} {
		err := fmt.Errorf("read from device: device was out of reach for longer than the hold time: %w", cause)
		if have := Reason("a", err); have.Error() != want || !errors.Is(have, client.AsError(err).Code) {
			t.Errorf("Reason(%q) = %q, want %q with the same code", err, have, want)
		}
	}
}
