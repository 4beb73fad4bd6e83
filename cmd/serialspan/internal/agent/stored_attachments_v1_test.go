package agent_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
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
