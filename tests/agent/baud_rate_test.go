package agent

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestBaudRate checks the baud rate of a PTY and its device when the rule specifies 9600.
func TestBaudRate(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	network, secret, device := lab.NewNetwork(t, "edge", "server"), lab.NewSecret(t), lab.NewTTY(t)
	port := lab.OpenTTY(t, device.Path) // open it before the owner takes exclusive access
	edge := lab.StartAgent(t, network.Host("edge"), "edge", secret, lab.Settings{"devices": lab.Settings{
		"publish": "listed", "rules": []lab.Settings{{"match": lab.Settings{"path": device.Path}, "name": "gps", "line": "9600n81"}},
	}})
	server := lab.StartAgent(t, network.Host("server"), "server", secret, lab.Settings{
		"cluster": lab.Settings{"secret_file": secret, "join": []string{network.Host("edge").Addr.String()}},
	})
	server.WaitDevice("gps")
	link := filepath.Join(server.Dir, "gps")

	// use opens the PTY, checks that its baud rate is shows, changes it to sets unless that is 0, and checks that
	// the device's rate is runs.
	use := func(shows, sets, runs uint32) {
		t.Helper()
		app, err := os.OpenFile(link, os.O_RDWR|unix.O_NOCTTY, 0)
		if err != nil {
			t.Fatal(err)
		}
		if have := observe.SpeedOf(t, app, sets); have != shows {
			t.Errorf("the PTY shows %d, want %d", have, shows)
		}

		if edge.Exited() {
			edge.Start()
		}
		_, err = app.WriteString("x")
		if err = errors.Join(err, device.SetDeadline(time.Now().Add(wait.Limit))); err == nil {
			_, err = io.ReadFull(device, make([]byte, 1))
		}
		if have := observe.SpeedOf(t, port, 0); err != nil || have != runs {
			t.Errorf("a program has set %d, and the device runs at %d, want %d; %v", sets, have, runs, err)
		}

		_ = app.Close()
		server.WaitAttachment(link, client.AttachmentReady)
		wait.For(t, "the device to be available", func() error {
			if found, err := server.Client().Resolve(t.Context(), "gps"); err != nil || found.Device.State != client.DeviceAvailable {
				return fmt.Errorf("it is %v, %v", found.Device.State, err)
			}
			return nil
		})
	}
	restart := func() {
		server.Stop()
		server.Start()
		wait.For(t, "the link", func() error { _, err := os.Stat(link); return err })
	}

	for range 2 { // a new PTY must not inherit the previous session's baud rate
		server.MustRun("attach", "gps", "--pty", link)
		use(9600, 57600, 57600)
		use(57600, 0, 57600)
		server.MustRun("detach", link)
	}

	server.MustRun("attach", "gps", "--pty", link)
	use(9600, 0, 9600)
	restart()
	use(9600, 115200, 115200)
	edge.Stop()
	restart()
	use(9600, 9600, 9600) // like gpsd, write back the settings just read, while the owner is still down
}

// TestStaleLinks checks that links left by a killed agent do not point to PTYs that other programs create later.
// The next agent must remove its obsolete links, but not links that another program has replaced.
func TestStaleLinks(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	agent := lab.StartAgent(t, lab.NewNetwork(t, "edge").Host("edge"), "edge", lab.NewSecret(t), lab.Settings{
		"devices": lab.Device("lock", lab.NewTTY(t).Path),
	})
	agent.WaitDevice("lock")
	kept, forgotten, taken := filepath.Join(agent.Dir, "kept"), filepath.Join(agent.Dir, "forgotten"), filepath.Join(agent.Dir, "taken")
	agent.MustRun("attach", "lock", "--pty", kept)
	agent.MustRun("attach", "lock", "--pty", forgotten, "--ephemeral")
	agent.MustRun("attach", "lock", "--pty", taken, "--ephemeral")
	agent.Kill()

	strangers := map[string]bool{}
	for range 32 {
		strangers[lab.NewTTY(t).Path] = true
	}
	for _, link := range []string{kept, forgotten, taken} {
		if node, err := os.Readlink(link); err != nil || strangers[node] {
			t.Errorf("%s leads to %s, the PTY of another program; %v", link, node, err)
		}
	}
	other := lab.NewTTY(t).Path
	if err := errors.Join(os.Remove(taken), os.Symlink(other, taken)); err != nil {
		t.Fatal(err)
	}

	agent.Start()
	agent.WaitControl()
	if _, err := os.Lstat(forgotten); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the link of an ephemeral attachment is still there: %v", err)
	}
	if node, err := os.Readlink(taken); node != other {
		t.Errorf("the other program's link points to %q, %v; want %s", node, err, other)
	}
	wait.For(t, "the new PTY", func() error { _, err := os.Stat(kept); return err })
}
