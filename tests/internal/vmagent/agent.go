package vmagent

import (
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/vm"
	"github.com/serialspan/serialspan/tests/wait"
)

// Agent is an agent in a virtual machine.
type Agent struct {
	*vm.Process
	// Client reaches the agent through the VM's control port.
	Client *client.Client
	// Started is the time at which the agent was launched.
	Started time.Time

	Name string
}

// Paths of the agent's files in the VM.
const (
	ConfigFile = "/etc/serialspan/serialspan.yaml"
	SecretFile = "/etc/serialspan/cluster.secret"
	Socket     = "/run/serialspan.sock"
)

// Files returns the vm.Config files that Start needs.
func Files(t *testing.T, secretFile string) map[string]string {
	t.Helper()
	return map[string]string{"/bin/serialspan": lab.Program(t), SecretFile: secretFile}
}

// StartConsumer starts an agent on the test host. It also returns the cluster settings that guests on vm.UserNet
// need to join it.
func StartConsumer(t *testing.T, secretFile string) (*lab.Agent, lab.Settings) {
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

// Start starts an agent in the VM, with its state on the VM's disk, and waits until its control socket
// responds. more holds extra settings. The agent's log is printed if the test fails.
func Start(t *testing.T, v *vm.VM, name string, more lab.Settings) *Agent {
	t.Helper()
	a := Spawn(t, v, name, more)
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

// Spawn is Start without the wait.
func Spawn(t *testing.T, v *vm.VM, name string, more lab.Settings) *Agent {
	t.Helper()
	config := lab.AgentConfig(t, name, lab.Settings{
		"node":    lab.Settings{"name": name, "state_dir": vm.DiskDir + "/state"},
		"cluster": lab.Settings{"secret_file": SecretFile},
		"control": lab.Settings{"socket": Socket},
	}, more)
	if err := v.WriteFile(ConfigFile, config, 0o600); err != nil {
		t.Fatal(err)
	}

	a := &Agent{
		Name: name, Client: client.New(client.Config{Socket: v.Forward(Socket)}), Started: time.Now(),
		Process: v.Spawn("/bin/serialspan", "agent", "--config", ConfigFile),
	}
	t.Cleanup(func() {
		if t.Failed() {
			_, log := a.Output()
			t.Logf("log of agent %s:\n%s", name, log[max(0, len(log)-16<<10):])
		}
	})
	return a
}

// Stop ends the agent with SIGTERM.
func (a *Agent) Stop(t *testing.T) {
	t.Helper()
	if err := a.Signal(unix.SIGTERM); err != nil {
		t.Fatalf("stop agent %s: %v", a.Name, err)
	}
	if _, err := a.Wait(); err != nil {
		t.Errorf("agent %s: %v", a.Name, err)
	}
}

// WantNoFalseAlarm fails the test if the agent complains of a working port's settings, or of its environment.
func (a *Agent) WantNoFalseAlarm(t *testing.T) {
	t.Helper()
	status, err := a.Client.Status(t.Context())
	if err != nil {
		t.Fatalf("status of agent %s: %v", a.Name, err)
	}
	falseAlarms := []problem.Code{problem.DeviceSettings, problem.DeviceUnusable, problem.NoteUnknownVariable}
	for _, p := range slices.Concat(status.ProblemDetails, status.Notes) {
		if slices.Contains(falseAlarms, problem.Code(p.Code)) {
			t.Errorf("agent %s reports the false alarm %+v", a.Name, p)
		}
	}
}

// Opened returns how often the agent has opened the port of a device.
func (a *Agent) Opened(device string) int {
	_, log := a.Output()
	return strings.Count(log, "msg=\"port opened\" device="+device)
}
