package agent_test

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
)

// The next change moves the rows of attachments.json to attachments-v2.json, but only if that file can be written.
func TestKeptRowsMove(t *testing.T) {
	f := newLoopbackFixture(t, base)
	older := f.putState("attachments.json", `[{"device": "lock", "unix": {"link": "`+f.dir+`/lock"}, "user": `+strconv.Itoa(os.Getuid())+`}]`)
	obstacle := filepath.Join(f.dir, "state", "attachments-v2.json")
	f.start()

	if err := os.MkdirAll(filepath.Join(obstacle, "x"), 0o700); err != nil {
		t.Fatal(err)
	}
	f.attach(client.AttachmentSpec{Device: "unsaved", TCP: "127.0.0.1:0"})
	f.stop()
	if err := os.RemoveAll(obstacle); err != nil {
		t.Fatal(err)
	}

	f.start()
	f.attach(client.AttachmentSpec{Device: "meter", TCP: "127.0.0.1:0"})
	if text, err := os.ReadFile(older); err != nil || strings.Contains(string(text), "lock") {
		t.Errorf("attachments.json contains %s, %v; want no rows", text, err)
	}
	if text := string(f.state("attachments-v2.json")); !strings.Contains(text, `"lock"`) || !strings.Contains(text, `"meter"`) {
		t.Errorf("attachments-v2.json contains %s, want lock and meter", text)
	}
}

// A row in both files keeps its restriction. A row with an unknown key is preserved but not started.
func TestKeptWithNewKeys(t *testing.T) {
	f := newLoopbackFixture(t, base)
	f.putState("attachments-v2.json", `{"version": 2, "attachments": [{"device": "future", "tcp": "127.0.0.1:0", "password": "x", "user": 0}]}`)
	f.start()

	link := filepath.Join(f.dir, "meter")
	f.attach(client.AttachmentSpec{Device: "guarded", TCP: "127.0.0.1:0", From: "127.0.0.9"})
	f.attach(client.AttachmentSpec{Device: "meter", PTY: client.File{Link: link}, ReadOnly: true})
	f.stop()

	// Simulate a crash between the two writes.
	if err := os.WriteFile(filepath.Join(f.dir, "state", "attachments.json"), []byte(`[{"device": "meter", "pty": {"link": "`+link+`"}}]`), 0o600); err != nil {
		t.Fatal(err)
	}
	f.start()
	var have []string
	for _, a := range f.Attachments() {
		if have = append(have, a.Device); a.ReadOnly != (a.Device == "meter") {
			t.Errorf("attachment is %+v, want only meter to be read-only", a)
		}
	}
	if slices.Sort(have); !slices.Equal(have, []string{"guarded", "meter"}) {
		t.Errorf("the attachments are %v, want guarded and meter", have)
	}

	if text := string(f.state("attachments-v2.json")); !strings.Contains(text, "password") || !strings.Contains(text, "127.0.0.9") {
		t.Errorf("the version 2 file contains %s, want the password and from keys preserved", text)
	}
	if problems := strings.Join(f.Status().Problems, "\n"); !strings.Contains(problems, `attachment of "future": it was not started`) {
		t.Errorf("the problems are %s, want one about the attachment that was not started", problems)
	}
}
