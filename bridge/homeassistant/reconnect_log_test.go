package homeassistant_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
)

// TestReconnectIsLoggedWithItsCause connects a client before, during and after a fault. Only the line during the
// fault may have an error, which is how the log distinguishes a repeat from a recovery.
func TestReconnectIsLoggedWithItsCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFixture(t, publish.Config{}, "serial")
		defer h.Close()
		connectAndOpen := func(name string, wantError bool) {
			earlier := len(h.Logs())
			client := h.connect(name)
			synctest.Wait()
			_, rest, isLogged := strings.Cut(h.Logs()[earlier:], "client="+name)
			line, _, _ := strings.Cut(rest, "\n")
			if !isLogged || strings.Contains(line, " err=") != wantError {
				t.Errorf("line for the client %s the fault: got %q, want a line, with an error: %v", name, line, wantError)
			}

			client.send(144, nil)
			client.receive(147)
		}

		console := h.OpenRaw(h.Consumer(3, 5*time.Second), "garage-zwave", session.TakeNormal)
		connectAndOpen("before", false)

		if err := console.Close(); err != nil {
			t.Fatalf("close the console: %v", err)
		}
		synctest.Wait()
		connectAndOpen("during", true)
		connectAndOpen("after", false)
	})
}
