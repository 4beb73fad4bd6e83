package agent_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/wait"
)

func (f *loopbackFixture) attach(request client.AttachmentSpec) client.Attachment {
	f.t.Helper()
	made, err := f.ctl.Attach(f.t.Context(), request)
	if err != nil {
		f.t.Fatal(err)
	}
	return made
}

// Attachments created from the command line survive a restart unless they are ephemeral. TCP attachments keep
// their port.
func TestKeptOverRestart(t *testing.T) {
	f := newLoopbackFixture(t, base+"attachments: [{device: filed, pty: {link: $DIR/filed}}]\n")
	f.start()

	f.attach(client.AttachmentSpec{Device: "kept", PTY: client.File{Link: filepath.Join(f.dir, "kept"), Mode: 0o640}, Take: client.TakeForce})
	port := f.attach(client.AttachmentSpec{Device: "port", TCP: "127.0.0.1:0"}).Where
	f.attach(client.AttachmentSpec{Device: "brief", PTY: client.File{Link: filepath.Join(f.dir, "brief")}, Ephemeral: true})
	f.attach(client.AttachmentSpec{Device: "detached", PTY: client.File{Link: filepath.Join(f.dir, "detached")}})
	if _, err := f.ctl.Detach(t.Context(), "detached"); err != nil {
		t.Fatal(err)
	}
	f.attach(client.AttachmentSpec{Device: "turned", PTY: client.File{Link: filepath.Join(f.dir, "turned")}, Ephemeral: true})
	f.attach(client.AttachmentSpec{Device: "turned", PTY: client.File{Link: filepath.Join(f.dir, "turned")}})
	file := filepath.Join(f.dir, "state", "attachments-v2.json")
	before, err := os.Stat(file)
	if err != nil {
		t.Fatal(err)
	}

	// Repeating an attach command must not rewrite the state file.
	f.attach(client.AttachmentSpec{Device: "kept", PTY: client.File{Link: filepath.Join(f.dir, "kept"), Mode: 0o640}})
	if after, err := os.Stat(file); err != nil || !os.SameFile(before, after) {
		t.Errorf("the state file was rewritten although nothing changed (stat error: %v)", err)
	}

	f.stop()
	if text, err := os.ReadFile(file); err != nil || strings.Contains(string(text), "force") {
		t.Errorf("read the state file: got %s, %v; want --take not to be stored", text, err)
	}

	f.start()
	var have []string
	for _, a := range f.Attachments() {
		have = append(have, a.Device+" "+string(a.Origin))
		if a.Device == "port" && a.Where != port {
			t.Errorf("the address after the restart is %s, want %s", a.Where, port)
		}
	}
	if want := []string{"filed file", "kept command", "port command", "turned command"}; !slices.Equal(have, want) {
		t.Errorf("the attachments are %v, want %v", have, want)
	}
	wait.Until(t, "the link is there", func() bool {
		info, err := os.Stat(filepath.Join(f.dir, "kept"))
		return err == nil && info.Mode().Perm() == 0o640
	})
}

// The agent starts despite corrupt state files, and preserves them with the suffix .broken.
func TestKeptFileBroken(t *testing.T) {
	f := newLoopbackFixture(t, base)
	state := filepath.Join(f.dir, "state")
	if err := errors.Join(os.Mkdir(state, 0o700), os.WriteFile(filepath.Join(state, "attachments.json"), []byte("{"), 0o600),
		os.WriteFile(filepath.Join(state, "names.json"), []byte("{"), 0o600)); err != nil {
		t.Fatal(err)
	}
	f.start()
	for _, name := range []string{"attachments.json", "names.json"} {
		if data, err := os.ReadFile(filepath.Join(state, name+".broken")); err != nil || string(data) != "{" {
			t.Errorf("read %s.broken: got %q, %v; want the original content", name, data, err)
		}
	}
	for _, want := range []string{"attachments created from the command line are lost", "the names of this host's sticks may change"} {
		if !strings.Contains(f.log.String(), want) {
			t.Errorf("not in the log: %s\n%s", want, f.log)
		}
	}
}

// If state files cannot be written, the agent keeps running, reports the problem and retries later.
func TestStateCannotBeWritten(t *testing.T) {
	f := newLoopbackFixture(t, base+"devices: {rules: [{match: {path: "+tty(t)+"}, name: one}]}\n")
	state := filepath.Join(f.dir, "state")
	// Simulate a full disk with a non-empty directory at the file's path. File permissions would not stop root.
	block := func(name string) {
		t.Helper()
		if err := os.MkdirAll(filepath.Join(state, name, "x"), 0o700); err != nil {
			t.Fatal(err)
		}
	}

	block("names.json")
	f.start()
	block("attachments-v2.json")
	wait.Until(t, "the device is published", func() bool { return slices.Equal(f.deviceNames(), []string{"one"}) })
	wait.Until(t, "names are said to be lost", f.showsProblem("the names of this host's sticks may change", "names.json"))

	made := f.attach(client.AttachmentSpec{Device: "one", PTY: client.File{Link: filepath.Join(f.dir, "x")}})
	if made.State == client.AttachmentFailed || !strings.Contains(made.Error, "will be lost when the agent restarts") {
		t.Errorf("the attachment is %+v, want it working, with a warning that it is not stored", made)
	}
	wait.Until(t, "attachments are said to be lost", f.showsProblem("after a restart attachments created from the command line are lost"))
	f.attach(client.AttachmentSpec{Device: "one", TCP: "127.0.0.1:0", Ephemeral: true}) // ephemeral attachments are not stored

	for _, name := range []string{"attachments-v2.json", "names.json"} {
		if err := os.RemoveAll(filepath.Join(state, name)); err != nil {
			t.Fatal(err)
		}
	}
	f.RetryNow()
	if p := f.problem("state directory"); p != "" {
		t.Errorf("problem remains after the retry: %s", p)
	}
	for _, name := range []string{"attachments-v2.json", "names.json"} {
		if _, err := os.Stat(filepath.Join(state, name)); err != nil {
			t.Error(err)
		}
	}
}
