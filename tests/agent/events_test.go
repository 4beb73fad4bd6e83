package agent

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestEventsOutliveAKill lets a Go client take a device from a PTY, and a second Go client take it from the first.
// After both agents are killed and restarted, `events` must still list both takeovers.
func TestEventsOutliveAKill(t *testing.T) {
	t.Parallel()
	network, secret, stick := lab.NewNetwork(t, "shed", "desk"), lab.NewSecret(t), lab.NewTTY(t)
	devices := lab.Device("lock", stick.Path)
	devices["rules"].([]lab.Settings)[0]["hold"] = "3s"
	shed := lab.StartAgent(t, network.Host("shed"), "shed", secret, lab.Settings{"devices": devices})
	desk := lab.StartAgent(t, network.Host("desk"), "desk", secret, lab.Settings{"cluster": lab.Settings{"join": []string{network.Host("shed").Addr.String()}}})

	desk.WaitDevice("lock")
	link := filepath.Join(desk.Dir, "lock")
	desk.MustRun("attach", "lock", "--pty", link)
	lab.OpenTTY(t, link)
	desk.WaitAttachment(link, client.AttachmentConnected)

	var want []string
	wantEvents := func(more ...string) {
		t.Helper()
		want = append(want, more...)
		wait.For(t, "the events", func() error {
			events := desk.MustRun("events", "lock", "--since", "1h")
			for _, text := range want {
				if !strings.Contains(events, text) {
					return fmt.Errorf("they lack %q:\n%s", text, events)
				}
			}
			return nil
		})
	}
	take := func() {
		port, err := desk.Client().OpenPort(t.Context(), "lock", client.PortOptions{Take: client.TakeForce})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { port.Close() })
	}

	take()
	wantEvents("shed  lock: desk (port of user 0) took the device from desk (pty)", "desk  lock: the program at "+link+" was hung up after")
	take()
	wantEvents("desk  lock: a program of user 0 was hung up after", "the device was taken by desk (port of user 0)")

	// Events are saved asynchronously, so wait until they are on disk.
	for agent, text := range map[*lab.Agent]string{shed: "took the device from desk (port", desk: "a program of user 0 was hung up"} {
		wait.For(t, "the write", func() error {
			if stored, err := os.ReadFile(filepath.Join(agent.Dir, "state", "events-v1")); !strings.Contains(string(stored), text) {
				return fmt.Errorf("the file lacks %q: %v", text, err)
			}
			return nil
		})
	}

	for _, agent := range []*lab.Agent{shed, desk} {
		agent.Kill()
		agent.Start()
		agent.WaitControl()
	}
	wantEvents("the agent on shed crashed or was killed", "the agent on desk crashed or was killed")
	t.Log(desk.MustRun("events", "lock"))

	if out := desk.MustRun("events", "lock", "--since", "1ns", "--json"); strings.Contains(out, "hangup") {
		t.Errorf("events --since 1ns still lists old events:\n%s", out)
	}
}
