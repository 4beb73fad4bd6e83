package agent_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
)

// putState writes a file in the state directory. It replaces $DIR in text with the agent's directory.
func (f *loopbackFixture) putState(name, text string) string {
	f.t.Helper()
	path := filepath.Join(f.dir, "state", name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(f.expand(text)), 0o600)); err != nil {
		f.t.Fatal(err)
	}
	return path
}

// Version 0.1.0 renamed the previous release's attachments file to .broken. The agent does not restore those
// attachments, but reports each one until it is attached again or the file is deleted.
func TestDroppedAttachments(t *testing.T) {
	f := newLoopbackFixture(t, base+"attachments: [{device: other, pty: $DIR/taken}]\n")
	file := f.putState("attachments.json.broken", `{"version": 1, "attachments": [
		{"device": "lock", "pty": {"link": "$DIR/taken"}, "user": 0},
		{"device": "lock", "pty": {"link": "$DIR/a $b"}, "user": 1000},
		{"device": "meter", "pty": {"link": "$DIR/c", "group": "20"}, "line": "300e71", "user": 0},
		{"device": "kind=modem", "tcp": "[::]:7", "expose": true, "user": 0}]}`)
	f.start()
	if have := f.attachments(); !slices.Equal(have, []string{"other taken file"}) {
		t.Errorf("the attachments are %q, want only the configured one", have)
	}

	want := func(steps ...string) {
		t.Helper()
		var have []string
		for _, p := range f.Status().Problems {
			if strings.Contains(p, "dropped") {
				have = append(have, strings.ReplaceAll(p[strings.LastIndex(p, "; ")+2:], f.dir, "$DIR"))
			}
		}
		if !slices.Equal(have, steps) {
			t.Errorf("wrong advice for dropped attachments:\ngot  %q\nwant %q", have, steps)
		}
	}

	steps := []string{
		"if you still want it, run: serialspan attach meter --pty $DIR/c --group 20 --line 300e71",
		"if you still want it, run as user 1000: serialspan attach lock --pty '$DIR/a $b' --mode 0600",
		"if you still want it, run: serialspan attach kind=modem --tcp '[::]:7' --expose",
		"to dismiss these notices: rm $DIR/state/attachments.json.broken",
	}
	want(steps[1], steps[0], steps[2], steps[3])

	f.attach(client.AttachmentSpec{Device: "meter", PTY: client.File{Link: filepath.Join(f.dir, "c")}})
	want(steps[1:]...)

	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	want()
}

// An attachments file with an unknown version is set aside, not treated as an empty list.
func TestKeptOfUnknownVersion(t *testing.T) {
	f := newLoopbackFixture(t, base)
	const text = `{"version": 2, "attachments": [{"device": "lock", "tcp": "127.0.0.1:0"}]}`
	file := f.putState("attachments.json", text)
	f.start()
	if kept, err := os.ReadFile(file + ".broken"); err != nil || string(kept) != text || len(f.Attachments()) != 0 {
		t.Errorf("the .broken file has %q, %v, and the attachments are %v; want the original text and none", kept, err, f.Attachments())
	}
}
