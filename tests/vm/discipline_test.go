package vm

import (
	"bytes"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/vm"
	"github.com/serialspan/serialspan/tests/internal/vmagent"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestLineDisciplines stops ldattach and inputattach on a real UART, and on a PTY. Their line disciplines must end
// with them, and the agent must keep responding.
func TestLineDisciplines(t *testing.T) {
	t.Parallel()
	const cable, link = "/dev/ttyS1", "/run/mouse"
	inputattach := filepath.Join(vm.Packages(t, "inputattach"), "usr/bin/inputattach")
	secret := lab.NewSecret(t)
	v := vm.Start(t, vm.Config{
		Name: "desk", Files: vmagent.Files(t, secret), Disk: vm.NewDisk(t), Modules: []string{"serport", "sermouse", "slip"},
		Programs: []string{"ldattach", "stty", inputattach}, Sticks: []vm.Stick{{ID: "cable", UART: true}, {ID: "mouse"}},
	})
	waitTTY(t, v, "ttyUSB0")
	agent := vmagent.Start(t, v, "desk", lab.Settings{"devices": lab.Device("mouse", "/dev/ttyUSB0")})
	observe.WaitDeviceState(t, agent.Client, "mouse", client.DeviceAvailable)
	if _, err := agent.Client.Attach(t.Context(), client.AttachmentSpec{Device: "mouse", PTY: client.File{Link: link}}); err != nil {
		t.Fatal(err)
	}

	for _, path := range []string{cable, link} {
		for _, program := range []struct {
			args        []string
			list, entry string // a file of the kernel, and what it lists while the discipline is active
		}{
			{[]string{"/bin/ldattach", "--debug", "SLIP", path}, "/proc/net/dev", "sl0:"},
			{[]string{"/bin/inputattach", "--mousesystems", path}, "/proc/bus/input/devices", "Mouse Systems"},
		} {
			isActive := func() bool {
				list, err := v.ReadFile(program.list)
				return err == nil && bytes.Contains(list, []byte(program.entry))
			}
			process := v.Spawn(program.args...)
			wait.Until(t, program.entry+" on "+path, isActive)
			if err := process.Signal(unix.SIGTERM); err != nil {
				t.Fatal(err)
			}
			_, _ = process.Wait()

			wait.Until(t, "the end of "+program.entry+" on "+path, func() bool { return !isActive() })
			wait.For(t, "an ordinary port at "+path, func() error {
				_, err := v.Run("/bin/stty", "-F", path)
				return err
			})
		}
	}

	v.MustRun("/bin/serialspan", "--config", vmagent.ConfigFile, "detach", "mouse")
	agent.Stop(t)
}
