package security

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
)

// TestEmptiedConfigurationIsNotEdited empties a configuration file that restricted access. The join and import
// commands must refuse to edit it until the user follows their advice and writes "{}".
func TestEmptiedConfigurationIsNotEdited(t *testing.T) {
	t.Parallel()
	network, secret, state := lab.NewNetwork(t, "shed", "hub"), lab.NewSecret(t), t.TempDir()
	hub := lab.StartAgent(t, network.Host("hub"), "hub", secret, nil)
	shed := lab.StartAgent(t, network.Host("shed"), "shed", secret, lab.Settings{
		"node": lab.Settings{"state_dir": state}, "devices": lab.Settings{"default_allow": "none"},
	})

	file := filepath.Join(shed.Dir, "serialspan.yaml")
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want := func(code int, text, stateDir string, args ...string) {
		t.Helper()
		cmd := shed.Host().Command(t.Context(), shed.Program, args...)
		cmd.Env = append(os.Environ(), "SERIALSPAN_CONFIG="+file, "SERIALSPAN_NODE_STATE_DIR="+stateDir,
			"SERIALSPAN_CONTROL_SOCKET="+shed.Socket(), "SERIALSPAN_CLUSTER_SECRET_FILE="+secret)
		if out, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), text) {
			t.Fatalf("serialspan %q: %v, want exit status %d and output containing %q:\n%s", args, cmd.ProcessState, code, text, out)
		}
	}
	edits := [][]string{
		{"join", observe.Invitation.FindString(hub.MustRun("invite")), "--dir", shed.Dir},
		{"join", hub.Host().Addr.String(), "--dir", shed.Dir},
		{"import", "--write", lab.WriteTemp(t, "connection: &meter\n  accepter: tcp,127.0.0.1,2000\n  connector: serialdev,/dev/absent,9600n81\n")},
	}

	write("")
	observe.WaitProblem(t, shed, "the file is empty")
	for _, args := range edits {
		want(4, "has become empty", t.TempDir(), args...) // only the running agent knows its state directory
	}

	shed.Stop()
	for _, args := range edits {
		want(4, "has become empty", state, args...)
	}
	want(0, "is empty", state, "config", "check")
	if _, err := os.Stat(filepath.Join(shed.Dir, "invitation.json")); err == nil {
		t.Error("invitation.json exists, want the refused join to leave the invitation unused")
	}

	for _, args := range edits {
		write("{}\n")
		want(0, "", state, args...)
	}

	write("")
	want(0, "added to", t.TempDir(), edits[2]...) // a host that never restricted access
}

// TestRefusalNamesTheLimit swaps the ttys of two sticks. If a rule allows the host but matches by tty number, the
// refusal must give that as the reason instead of suggesting a change to allow.
func TestRefusalNamesTheLimit(t *testing.T) {
	t.Parallel()
	host, first, second := lab.NewNetwork(t, "shed").Host("shed"), lab.NewTTY(t), lab.NewTTY(t)
	boot := func(cable, lock *lab.TTY) {
		sysfs := host.NewSysfs(t)
		sysfs.Plug(cable, "1-1", "K7Q2M9XA")
		sysfs.Plug(lock, "1-2", "R4T8W3ZB")
	}

	boot(first, second)
	shed := lab.StartAgent(t, host, "shed", lab.NewSecret(t), lab.Settings{"devices": lab.Settings{"default_allow": "none", "rules": []lab.Settings{
		{"match": lab.Settings{"path": first.Path}, "name": "switch", "allow": "all"},
		{"match": lab.Settings{"path": second.Path}, "name": "spare"},
	}}})
	shed.WaitDevice("switch")

	shed.Stop()
	boot(second, first)
	shed.Start()
	for device, want := range map[string]string{"switch": "because its rule matches a tty number", "spare": "add it to allow"} {
		shed.WaitDevice(device)
		if _, err := shed.Run("console", device); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("console %s: %v; want %q", device, err, want)
		}
	}
}
