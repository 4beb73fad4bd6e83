package device

import (
	"testing"

	"github.com/serialspan/serialspan/bridge/internal/port"
	"github.com/serialspan/serialspan/bridge/session"
)

// Released members send and parse these bytes.
func TestSessionPhrasesAreWireFormat(t *testing.T) {
	got := [...]string{session.TakenBy, session.SetBy, heldBy, port.ErrGone.Error()}
	if want := [...]string{"taken by ", "set by ", "held by ", "the device is gone"}; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
