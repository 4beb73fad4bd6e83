package device_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
	"github.com/serialspan/serialspan/bridge/session"
)

// Released members send and parse these bytes.
func TestSessionPhrasesAreWireFormat(t *testing.T) {
	got := [...]string{session.TakenBy, session.SetBy, port.ErrGone.Error()}
	if want := [...]string{"taken by ", "set by ", "the device is gone"}; got != want {
		t.Errorf("got %q, want %q", got, want)
	}

	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, bridgetest.Refusing(), bridgetest.Zwave)
		defer f.Close()
		holder := f.Consumer(1, 0)
		defer f.OpenRaw(holder, "garage-zwave", session.TakeNormal).Close()

		_, err := f.Consumer(2, 0).Open("garage-zwave", client.PortOptions{})
		refusal, isRefusal := errors.AsType[*session.CloseError](err)
		if want := "held by " + holder.ID.Short(); !isRefusal || !strings.HasPrefix(refusal.Text, want) {
			t.Errorf("opening a busy device gives %v, want a refusal that begins with %q", err, want)
		}
	})
}
