package tests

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
	"github.com/serialspan/serialspan/tests/wait"
)

// TestSpeed has programs use a device whose rule says 9600, with an owner of this tree and of 0.1.0.
func TestSpeed(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	t.Run("this tree", func(t *testing.T) { testSpeed(t, lab.Program(t)) })
	if isTested(release010) {
		t.Run("0.1.0", func(t *testing.T) { testSpeed(t, lab.ProgramOf(t, release010)) })
	}
}

func testSpeed(t *testing.T, owner string) {
	network, secret, device := lab.NewNetwork(t, "edge", "server"), lab.NewSecret(t), lab.NewTTY(t)
	port := lab.OpenTTY(t, device.Path) // before the owner makes it exclusive
	edge := lab.StartAgentBy(t, owner, network.Host("edge"), "edge", secret, lab.Settings{"devices": lab.Settings{
		"publish": "listed", "rules": []lab.Settings{{"match": lab.Settings{"path": device.Path}, "name": "gps", "line": "9600n81"}},
	}})
	server := lab.StartAgent(t, network.Host("server"), "server", secret, lab.Settings{
		"cluster": lab.Settings{"secret_file": secret, "join": []string{network.Host("edge").Addr.String()}},
	})
	server.WaitDevice("gps")
	link := filepath.Join(server.Dir, "gps")

	// use is a program that expects the PTY to show a speed, and sets one unless that is 0.
	use := func(shows, sets, runs uint32) {
		t.Helper()
		app, err := os.OpenFile(link, os.O_RDWR|unix.O_NOCTTY, 0)
		if err != nil {
			t.Fatal(err)
		}
		if have := speedOf(t, app, sets); have != shows {
			t.Errorf("the PTY shows %d, want %d", have, shows)
		}
		if edge.Exited() {
			edge.Start()
		}
		_, err = app.WriteString("x")
		if err = errors.Join(err, device.SetDeadline(time.Now().Add(wait.Limit))); err == nil {
			_, err = io.ReadFull(device, make([]byte, 1))
		}
		if have := speedOf(t, port, 0); err != nil || have != runs {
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

	for range 2 { // the second PTY does not show what the first session has left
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
	use(9600, 9600, 9600) // as gpsd: it writes back what it reads, before the owner is there
}

// speedOf returns the speed of a terminal, and then sets next unless that is 0.
func speedOf(t *testing.T, tty *os.File, next uint32) (speed uint32) {
	t.Helper()
	modes, err := unix.IoctlGetTermios(int(tty.Fd()), unix.TCGETS2)
	if err != nil {
		t.Fatal(err)
	}
	if speed = modes.Ospeed; next != 0 {
		modes.Cflag, modes.Ispeed, modes.Ospeed = modes.Cflag&^unix.CBAUD|unix.BOTHER, next, next
		if err := unix.IoctlSetTermios(int(tty.Fd()), unix.TCSETS2, modes); err != nil {
			t.Fatal(err)
		}
	}
	return speed
}

// TestStaleLinks: the links of a killed agent do not lead to the PTYs that other programs make next.
// The next agent removes those that it does not want, and leaves alone what others have put there.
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
		t.Errorf("the link of another program leads to %q, %v", node, err)
	}
	wait.For(t, "the new PTY", func() error { _, err := os.Stat(kept); return err })
}
