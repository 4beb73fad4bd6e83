package agent_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/wait"
)

// stateNames lists the state files that withState creates.
var stateNames = []string{"identity", "epoch", "members", "keys", "removed", "names.json", "opened.json", "published.json", "attachments-v2.json", "esphome.json", "restrictions.json"}

const stateConfig = base + "http: {listen: 'off'}\nesphome: {devices: [absent], listen: '127.0.0.1:6060', mdns: false}\n" +
	"devices: {rules: [{match: {serial: absent}, allow: none}]}\n"

// withState returns a stopped agent that has written every file in stateNames.
func withState(t *testing.T) *loopbackFixture {
	f := newLoopbackFixture(t, stateConfig)
	f.start()
	f.changeState(1)
	wait.Until(t, "ESPHome has a key", func() bool { _, err := os.Stat(f.statePath("esphome.json")); return err == nil })
	f.stop()
	return f
}

// changeState updates the state files. It publishes, accepts and attaches a device, removes a host, and rotates to
// key n+1.
func (f *loopbackFixture) changeState(n int) {
	f.t.Helper()
	name := "stick" + strings.Repeat("s", n)
	_, err := f.ctl.Publish(f.t.Context(), client.PublishRequest{Port: tty(f.t), Name: name})
	wait.Until(f.t, "the device is published", func() bool { return err != nil || slices.Contains(f.deviceNames(), name) })
	_, acceptErr := f.Accept(name)
	f.attach(client.AttachmentSpec{Device: name, PTY: client.File{Link: filepath.Join(f.dir, name)}})
	_, removeErr := f.RemoveNodeKeepingSecret(f.t.Context(), identity.NodeID{byte(n)}.String())
	_, rotateErr := f.RotateSecret(f.t.Context(), client.RotateRequest{DropOld: true})
	if err := errors.Join(err, acceptErr, removeErr, rotateErr); err != nil {
		f.t.Fatal(err)
	}
	wait.Until(f.t, "the new key is in use", func() bool { k := f.Status().Key; return int(k.Number) == n+1 && k.Rotation.Phase == "done" })
}

func (f *loopbackFixture) statePath(name string) string { return filepath.Join(f.dir, "state", name) }

func (f *loopbackFixture) state(name string) []byte {
	f.t.Helper()
	data, err := os.ReadFile(f.statePath(name))
	if err != nil {
		f.t.Fatal(err)
	}
	return data
}

// checkState returns doctor's findings for the state directory of a stopped agent.
func (f *loopbackFixture) checkState() string {
	f.t.Helper()
	secret, err := identity.ReadSecretFile(filepath.Join(f.dir, "cluster.secret"))
	if err != nil {
		f.t.Fatal(err)
	}
	return strings.Join(problem.Texts(mesh.DiagnoseStateDir(f.statePath(""), secret.Cluster)), "\n")
}

// All state files are damaged at once, and the agent restores each from its second copy. The status reports each
// file until the operator deletes its .damaged file.
func TestDamagedStateHeals(t *testing.T) {
	f := withState(t)
	if found := f.checkState(); found != "" {
		t.Errorf("doctor reports problems in an intact directory: %s", found)
	}

	for kind, damage := range map[string]func([]byte) []byte{
		"empty":  func([]byte) []byte { return nil },
		"halved": func(b []byte) []byte { return b[:(len(b)-1)/2] },
		"NULs":   func(b []byte) []byte { return make([]byte, len(b)) },
	} {
		sound, epoch := map[string][]byte{}, f.Status().Epoch
		for _, name := range stateNames {
			sound[name] = f.state(name)
			f.putState(name, string(damage(sound[name])))
		}

		found := f.checkState()
		f.start()
		for _, name := range stateNames {
			if !strings.Contains(found, f.statePath(name)+" is damaged") {
				t.Errorf("%s %s: doctor does not report the damage:\n%s", kind, name, found)
			}
			if have := f.state(name); name != "epoch" && !bytes.Equal(have, sound[name]) {
				t.Errorf("%s %s: has %q, want %q", kind, name, have, sound[name])
			}
			if f.problem("state file "+name+": ", "nothing was lost", f.statePath(name)+".damaged") == "" {
				t.Errorf("%s %s: problems are %q, want a notice that the file was restored", kind, name, f.Status().Problems)
			}
			if err := os.Remove(f.statePath(name) + ".damaged"); err != nil {
				t.Error(err)
			}
		}

		s := f.Status()
		if p := f.problem("state "); p != "" {
			t.Errorf("%s: problem remains after deleting the .damaged files: %s", kind, p)
		}
		if s.Epoch != epoch+1 {
			t.Errorf("%s: epoch is %d, want %d", kind, s.Epoch, epoch+1)
		}
		if s.Key.Oldest != 2 {
			t.Errorf("%s: oldest key is %d, want 2", kind, s.Key.Oldest)
		}
		if all := f.Attachments(); len(all) != 1 {
			t.Errorf("%s: attachments are %v, want one", kind, all)
		}
		f.stop()
	}
}

// If damaged state files have no second copy, as after version 0.1.0, the agent starts without them. Both status
// and doctor report each file, even after another restart.
func TestDamagedStateIsNamed(t *testing.T) {
	f := withState(t)
	for _, name := range stateNames[1:] {
		text := "\x00\x00"
		if name == "removed" { // the intact lines of this file must still apply
			text = string(f.state(name)) + text
		}
		f.putState(name, text)
		if err := os.Remove(f.statePath(name) + ".copy"); err != nil {
			t.Fatal(err)
		}
	}

	for range 2 {
		found := f.checkState()
		f.start()
		for _, name := range stateNames[1:] {
			if !strings.Contains(found, f.statePath(name)) {
				t.Errorf("doctor does not report %s:\n%s", name, found)
			}
			if f.problem("state file "+name+": ", "no usable second copy", f.statePath(name)+".broken") == "" {
				t.Errorf("%s: problems are %q, want one about the missing second copy", name, f.Status().Problems)
			}
		}
		if !slices.ContainsFunc(f.Nodes(), func(n client.Node) bool { return n.State == client.NodeRemoved }) {
			t.Errorf("the removal is lost: %v", f.Nodes())
		}
		f.stop()
	}
}

// Writes to all state files fail for a while. Once they work again, a retry must bring every file up to date
// without waiting for another change.
func TestAllStateIsWrittenAgain(t *testing.T) {
	f := newLoopbackFixture(t, stateConfig)
	blocked := slices.DeleteFunc(slices.Clone(stateNames), func(name string) bool { return name == "identity" })
	for _, name := range blocked { // a non-empty directory at the path makes writes fail, like a full disk
		f.putState(name+"/x", "")
	}

	f.start()
	f.changeState(1)
	// Write this file directly, because the mesh does so only every 10 minutes.
	_ = f.Store().Write("members", "serialspan members 1\n")
	for _, name := range blocked {
		wait.Until(t, "status names "+name, f.showsProblem("state directory", f.statePath(name), "or repair the disk"))
	}

	for _, name := range blocked {
		if err := os.RemoveAll(f.statePath(name)); err != nil {
			t.Fatal(err)
		}
	}
	f.RetryNow()

	if p := f.problem("state "); p != "" {
		t.Errorf("problem remains after the retry: %s", p)
	}
	for name, part := range map[string]string{
		"epoch": "1\n", "members": "members", "keys": "in-use", "removed": "\n", "names.json": "sticks", "opened.json": "sticks",
		"published.json": "sticks", "attachments-v2.json": "sticks", "esphome.json": "key", "restrictions.json": "absent",
	} {
		if have := f.state(name); !bytes.Contains(have, []byte(part)) || !bytes.HasSuffix(f.state(name+".copy"), have) {
			t.Errorf("%s contains %q and its copy %q, want both to match and contain %q", name, have, f.state(name+".copy"), part)
		}
	}
}
