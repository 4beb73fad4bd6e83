package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/doctor"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control/controltest"
	"github.com/serialspan/serialspan/registry"
)

func TestDoctor(t *testing.T) {
	file := filepath.Join(t.TempDir(), "serialspan.yaml")
	if err := os.WriteFile(file, []byte("node: {name: server, state_dir: state}\nmesh: {listen: '127.0.0.1:0'}\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	agent := &controltest.Agent{}
	socket := serve(t, agent)
	args := []string{"doctor", "--config", file, "--socket", socket}

	if r := command(t, "", args...); r.code != 0 || strings.Contains(r.out, "to do") && !strings.Contains(r.out, "(hint)") {
		t.Errorf("doctor on a healthy host: got %+v, want exit 0 and at most hints", r)
	}

	agent.AddDevice(client.Device{Device: registry.Device{Name: "meter", State: client.DeviceFault, Detail: "permission denied"}, Node: "shed"})
	if r := command(t, "", args...); r.code != 1 || !strings.Contains(r.out, "device meter\n  evidence  permission denied, on shed\n  to do     ") {
		t.Errorf("doctor with a faulty device: got %+v, want exit 1 and a finding for the device", r)
	}

	r := command(t, "", append(args, "--json")...)
	var answer doctor.Answer
	if err := json.Unmarshal([]byte(r.out), &answer); err != nil {
		t.Errorf("doctor --json: parse %q: %v", r.out, err)
	} else if r.code != 1 || answer.API != client.Version {
		t.Errorf("doctor --json: got %+v, want exit 1 and API version %v", r, client.Version)
	} else if answer.Findings[0].What != "device meter" {
		t.Errorf("doctor --json: first finding is %+v, want one for device meter", answer.Findings[0])
	}

	r = command(t, "", "doctor", "--config", file, "--socket", socket+"-none")
	if r.code != 1 || !strings.Contains(r.out, "agent\n  evidence  no agent at ") || !strings.Contains(r.out, "cluster secret\n") {
		t.Errorf("doctor without an agent: got %+v, want exit 1 and findings for the agent and the secret", r)
	}
}

// doctor works with only a socket path in the environment and no configuration file, as in a pod that runs next to
// the agent.
func TestDoctorWithOnlyASocket(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("HOME", t.TempDir())
	t.Setenv(client.SocketVariable, serve(t, &controltest.Agent{}))
	if r := command(t, "", "doctor"); r.code != 0 {
		t.Errorf("doctor: got %+v, want exit 0", r)
	}
}
