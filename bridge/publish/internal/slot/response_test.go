package slot_test

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/publish/internal/slot"
)

// TestWasAnswered unplugs a device after some steps. The driver then no longer reports its queue.
func TestWasAnswered(t *testing.T) {
	for steps, want := range map[string]bool{
		"write send respond":                    true,
		"write send respond tick":               true,
		"write respond send respond":            true,
		"write respond send tick":               true,
		"write send respond write send respond": true,

		"write send tick":                    false,
		"write respond tick":                 false,
		"write respond send":                 false,
		"respond write send tick":            false,
		"write send respond write send tick": false,
		"write send old-port tick":           false,
	} {
		t.Run(steps, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, port := slot.New(), bridgetest.NewPort()
				s.Put(port, func() {})
				w := s.NewWriter()

				written := 0
				actions := map[string]func(){
					"write":    func() { written += w.TryWrite([]byte("reboot\n")) },
					"send":     func() { take(t, port) },
					"respond":  func() { s.NoteReceived(port) },
					"old-port": func() { s.NoteReceived(bridgetest.NewPort()) },
					"tick":     func() { time.Sleep(300 * time.Millisecond) },
				}
				for step := range strings.FieldsSeq(steps) {
					actions[step]()
				}
				port.Unplug(io.ErrUnexpectedEOF)

				if uncertain := s.Remove(); uncertain != uint64(written) {
					t.Errorf("%d bytes are uncertain, want all %d, because a response proves nothing", uncertain, written)
				}
				if got := s.WasAnswered(); got != want {
					t.Errorf("WasAnswered = %v, want %v", got, want)
				}
			})
		})
	}
}
