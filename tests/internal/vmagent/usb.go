package vmagent

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/programtest"
	"github.com/serialspan/serialspan/tests/internal/vm"
	"github.com/serialspan/serialspan/tests/wait"
)

// USBGuest is a VM with Debian's kernel whose agent creates virtual USB sticks. "serialspan keep" preserves them
// across agent restarts.
type USBGuest struct {
	*vm.VM
	Agent  *Agent
	Bounds string // the capabilities of the systemd unit, for setpriv
}

const guestKeeper = "SERIALSPAN_KEEPER=/run/keeper.sock"

// StartKeeper starts "serialspan keep" in the VM, and waits for its socket.
func StartKeeper(t *testing.T, v *vm.VM) {
	v.Spawn("env", guestKeeper, "serialspan", "keep")
	wait.Within(t, "the keeper", programtest.Timeout, func() error {
		_, err := v.Run("test", "-S", "/run/keeper.sock")
		return err
	})
}

// NewUSBGuest prepares the agent of a machine that has a keeper.
func NewUSBGuest(t *testing.T, v *vm.VM, more lab.Settings) *USBGuest {
	g := &USBGuest{VM: v}
	config := lab.AgentConfig(t, "desk", lab.Settings{
		"node": lab.Settings{"name": "desk", "state_dir": "/run/state"}, "control": lab.Settings{"socket": Socket}, "log": lab.Settings{"level": "info"},
		"cluster": lab.Settings{"secret_file": SecretFile},
	}, more)
	if err := g.WriteFile(ConfigFile, config, 0o600); err != nil {
		t.Fatal(err)
	}

	g.Agent = &Agent{Name: "desk", Client: client.New(client.Config{Socket: g.Forward(Socket)})}
	t.Cleanup(func() {
		if _, log := g.Agent.Output(); t.Failed() {
			t.Logf("log of agent desk:\n%s", log[max(0, len(log)-16<<10):])
		}
	})

	unit, err := os.ReadFile(filepath.Join(lab.Root(t), "deploy/systemd/serialspan.service"))
	if err != nil {
		t.Fatal(err)
	}
	set := regexp.MustCompile(`(?m)^CapabilityBoundingSet=(.*)`).FindStringSubmatch(string(unit))[1]
	g.Bounds = "-all" + strings.ToLower(strings.ReplaceAll(" "+set, " CAP_", ",+"))
	return g
}

// StartAgent starts the agent with the capabilities of the systemd unit. It does not wait for it.
func (g *USBGuest) StartAgent() {
	g.Agent.Process = g.Spawn("setpriv", "--no-new-privs", "--bounding-set", g.Bounds, "env", guestKeeper, "serialspan", "agent", "--config", ConfigFile)
}

// Attach creates a virtual stick for a device, and returns its link.
func (g *USBGuest) Attach(t *testing.T, device string) string {
	t.Helper()
	wait.Within(t, "the device to be available", programtest.Timeout, observe.CheckDeviceState(t, g.Agent.Client, device, client.DeviceAvailable))
	a, err := g.Agent.Client.Attach(t.Context(), client.AttachmentSpec{Device: device, USB: client.File{Link: client.UsualLink}})
	if err != nil {
		t.Fatal(err)
	}
	return a.Where
}
