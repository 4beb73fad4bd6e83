package tests

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/vm"
	"github.com/serialspan/serialspan/tests/wait"
)

// guestAgent is an agent in a virtual machine.
type guestAgent struct {
	*vm.Process
	// Client reaches the agent through the VM's control port.
	Client *client.Client
	// Started is the time at which the agent was launched.
	Started time.Time

	name string
}

const (
	guestConfig = "/etc/serialspan/serialspan.yaml"
	guestSecret = "/etc/serialspan/cluster.secret"
	guestSocket = "/run/serialspan.sock"
)

// guestFiles returns the vm.Config files that startGuestAgent needs.
func guestFiles(t *testing.T, secretFile string) map[string]string {
	t.Helper()
	return map[string]string{"/bin/serialspan": lab.Program(t), guestSecret: secretFile}
}

// portTest builds the test binary of package port, whose TestReal* tests use the guest's drivers, and returns it
// as a vm.Config file.
func portTest(t *testing.T) map[string]string {
	t.Helper()
	program := lab.Built(t, "port.test", func(path string) *exec.Cmd {
		return lab.Go(t, "test", "-vet=off", "-c", "-o", path, "./bridge/internal/port")
	})
	return map[string]string{"/bin/port.test": program}
}

// startConsumer starts an agent on the test host. It also returns the cluster settings that guests on vm.UserNet
// need to join it.
func startConsumer(t *testing.T, secretFile string) (*lab.Agent, lab.Settings) {
	t.Helper()
	consumer := lab.StartAgent(t, nil, "consumer", secretFile, lab.Settings{"mesh": lab.Settings{"listen": "127.0.0.1:0"}})
	status, err := consumer.Client().Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	_, port, err := net.SplitHostPort(status.Listen)
	if err != nil {
		t.Fatal(err)
	}
	return consumer, lab.Settings{"join": []string{"10.0.2.2:" + port}}
}

// startGuestAgent starts an agent in the VM, with its state on the VM's disk, and waits until its control socket
// responds. more holds extra settings. The agent's log is printed if the test fails.
func startGuestAgent(t *testing.T, v *vm.VM, name string, more lab.Settings) *guestAgent {
	t.Helper()
	a := spawnGuestAgent(t, v, name, more)
	wait.For(t, "the control socket of "+name, func() error {
		if !a.Running() {
			_, err := a.Wait()
			t.Fatalf("agent %s has ended: %v", name, err)
		}
		_, err := a.Client.Status(t.Context())
		return err
	})
	return a
}

// spawnGuestAgent is startGuestAgent without the wait.
func spawnGuestAgent(t *testing.T, v *vm.VM, name string, more lab.Settings) *guestAgent {
	t.Helper()
	config := agentConfig(t, name, lab.Settings{
		"node":    lab.Settings{"name": name, "state_dir": vm.DiskDir + "/state"},
		"cluster": lab.Settings{"secret_file": guestSecret},
		"control": lab.Settings{"socket": guestSocket},
	}, more)
	if err := v.WriteFile(guestConfig, config, 0o600); err != nil {
		t.Fatal(err)
	}

	a := &guestAgent{
		name: name, Client: client.New(client.Config{Socket: v.Forward(guestSocket)}), Started: time.Now(),
		Process: v.Spawn("/bin/serialspan", "agent", "--config", guestConfig),
	}
	t.Cleanup(func() {
		if t.Failed() {
			_, log := a.Output()
			t.Logf("log of agent %s:\n%s", name, log[max(0, len(log)-16<<10):])
		}
	})
	return a
}

// stop ends the agent with SIGTERM.
func (a *guestAgent) stop(t *testing.T) {
	t.Helper()
	if err := a.Signal(unix.SIGTERM); err != nil {
		t.Fatalf("stop agent %s: %v", a.name, err)
	}
	if _, err := a.Wait(); err != nil {
		t.Errorf("agent %s: %v", a.name, err)
	}
}

// wantNoFalseAlarm fails the test if the agent complains of a working port's settings, or of its environment.
func (a *guestAgent) wantNoFalseAlarm(t *testing.T) {
	t.Helper()
	status, err := a.Client.Status(t.Context())
	if err != nil {
		t.Fatalf("status of agent %s: %v", a.name, err)
	}
	falseAlarms := []problem.Code{problem.DeviceSettings, problem.DeviceUnusable, problem.NoteUnknownVariable}
	for _, p := range slices.Concat(status.Details(), status.Notes) {
		if slices.Contains(falseAlarms, problem.Code(p.Code)) {
			t.Errorf("agent %s reports the false alarm %+v", a.name, p)
		}
	}
}

// agentConfig merges settings into a configuration file. Within each section, later keys override earlier ones.
func agentConfig(t *testing.T, name string, settings ...lab.Settings) []byte {
	t.Helper()
	all := lab.Settings{"devices": lab.Settings{"publish": "listed"}, "log": lab.Settings{"level": "debug"}}
	for _, s := range settings {
		for key, value := range s {
			old, _ := all[key].(lab.Settings)
			if added, ok := value.(lab.Settings); ok {
				both := lab.Settings{}
				maps.Copy(both, old)
				maps.Copy(both, added)
				value = both
			}
			all[key] = value
		}
	}

	text, err := json.MarshalIndent(all, "", "  ")
	if err != nil {
		t.Fatalf("write configuration of %s: %v", name, err)
	}
	return text
}

// waitDeviceState waits until the agent shows the device in the state.
func waitDeviceState(t *testing.T, c *client.Client, device string, state registry.State) time.Duration {
	t.Helper()
	return wait.For(t, fmt.Sprintf("device %s to be %s", device, state), checkDeviceState(t, c, device, state))
}

// checkDeviceState returns the condition that waitDeviceState polls, for use with a different timeout.
func checkDeviceState(t *testing.T, c *client.Client, device string, state registry.State) func() error {
	return func() error {
		d, err := deviceOf(t, c, device)
		if err == nil && d.State != state {
			err = fmt.Errorf("it is %s (%s)", d.State, d.Detail)
		}
		return err
	}
}

func deviceOf(t *testing.T, c *client.Client, name string) (client.Device, error) {
	all, err := c.Devices(t.Context())
	if err != nil {
		return client.Device{}, err
	}
	for _, d := range all {
		if d.Name == name {
			return d, nil
		}
	}
	return client.Device{}, fmt.Errorf("no such device among %d", len(all))
}

// tripTime is the timeout for one round trip in talk. It allows for path changes and slow emulated VMs.
const tripTime = 10 * time.Second

// talk sends 16 bytes to the device and back every 20 ms for the given duration, and at least once. It fails the
// test on wrong data, and returns the number of round trips and the slowest one.
func talk(t testing.TB, app, device lab.End, during time.Duration) (trips int, worst time.Duration) {
	t.Helper()
	pace := time.NewTicker(20 * time.Millisecond)
	defer pace.Stop()
	for began := time.Now(); trips == 0 || time.Since(began) < during; <-pace.C {
		trips++
		start := time.Now()
		for _, end := range []lab.End{app, device} {
			if err := end.SetDeadline(start.Add(tripTime)); err != nil {
				t.Fatalf("set deadline: %v", err)
			}
		}

		for _, way := range []struct {
			name     string
			from, to lab.End
		}{{"to the device", app, device}, {"to the application", device, app}} {
			if err := pass(way.from, way.to, fmt.Sprintf("%08d%08x", trips, trips*7919)); err != nil {
				t.Fatalf("round trip %d, %v after the first, %s: %v", trips, time.Since(began).Round(time.Millisecond), way.name, err)
			}
		}
		worst = max(worst, time.Since(start))
	}
	return trips, worst
}

func pass(from, to lab.End, text string) error {
	if _, err := io.WriteString(from, text); err != nil {
		return err
	}
	got := make([]byte, len(text))
	if n, err := io.ReadFull(to, got); err != nil {
		return fmt.Errorf("after %q of %q: %w", got[:n], text, err)
	}
	if string(got) != text {
		return fmt.Errorf("read %q, want %q", got, text)
	}
	return nil
}

// wantLink checks that the link still points to the PTY that the program opened.
func wantLink(t *testing.T, link, was string) {
	t.Helper()
	if now, err := os.Readlink(link); err != nil || now != was {
		t.Errorf("%s points to %q, %v; want the original PTY %q", link, now, err, was)
	}
}

// sessionOf returns the agent's only session, which must be on the given device.
func sessionOf(t *testing.T, c *client.Client, device string) client.Session {
	t.Helper()
	all, err := c.Sessions(t.Context())
	if err == nil && (len(all) != 1 || all[0].Device != device) {
		err = errors.New("want one on " + device)
	}
	if err != nil {
		t.Fatalf("sessions are %+v: %v", all, err)
	}
	return all[0]
}

// sendText writes text, or fails the test.
func sendText(t *testing.T, to lab.End, text string) {
	t.Helper()
	_ = to.SetDeadline(time.Now().Add(wait.Limit))
	if _, err := io.WriteString(to, text); err != nil {
		t.Fatalf("write %q: %v", text, err)
	}
}

// readThrough reads up to the end of text and no further. It returns all that it has read.
func readThrough(t *testing.T, from lab.End, text string) (got string) {
	t.Helper()
	_ = from.SetDeadline(time.Now().Add(wait.Limit))
	for next := make([]byte, 1); !strings.HasSuffix(got, text); got += string(next) {
		if _, err := io.ReadFull(from, next); err != nil {
			t.Fatalf("wait for %q after %q: %v", text, got, err)
		}
	}
	return got
}
