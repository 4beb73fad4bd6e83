package owner_test

import (
	"iter"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/owner"
	"github.com/serialspan/serialspan/mesh/problem"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// open opens a device's history file, with a source that always yields "one" and "two". It also returns the
// previously stored content.
func open(d *owner.HistoryDir, device string) (f publish.HistoryFile, stored string) {
	batches := func() iter.Seq[[]byte] { return slices.Values([][]byte{[]byte("one"), []byte("two")}) }
	f = d.Open(device, publish.HistorySource{MaxSize: 1000, New: batches, All: batches}, func(batch []byte) { stored += string(batch) })
	return f, stored
}

func store(d *owner.HistoryDir, devices ...string) {
	for _, device := range devices {
		f, _ := open(d, device)
		f.Changed()
	}
	d.Close()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantProblems(t *testing.T, d *owner.HistoryDir, want ...problem.Code) {
	t.Helper()
	if have := d.Problems(); !slices.EqualFunc(have, want, func(p problem.Problem, c problem.Code) bool { return p.Code == c }) {
		t.Errorf("problems are %v, want %v", have, want)
	}
}

func TestRetain(t *testing.T) {
	state := t.TempDir()
	wantFiles := func(want ...string) {
		t.Helper()
		have, _ := filepath.Glob(filepath.Join(state, "*", "*"))
		if !slices.EqualFunc(have, want, func(path, name string) bool { return filepath.Base(path) == name }) {
			t.Errorf("files are %v, want %v", have, want)
		}
	}

	store(owner.NewHistoryDir(state), "a", "b")
	must(t, os.WriteFile(filepath.Join(state, "history", "a.history.new"), nil, 0o600))
	must(t, os.WriteFile(filepath.Join(state, "history", "notes"), nil, 0o600))

	d := owner.NewHistoryDir(state)
	d.Retain(map[string]string{"a": "a"})
	wantFiles("a.history", "notes")
	f, stored := open(d, "a")
	if stored != "onetwo" {
		t.Errorf("the stored history is %q, want onetwo", stored)
	}

	f.Changed()
	d.Retain(nil)
	f.Close()
	wantFiles("notes")
	wantProblems(t, d)
}

// When a device is renamed, its history file is renamed too, including unwritten data. This also works if two
// devices swap names.
func TestRename(t *testing.T) {
	state := t.TempDir()
	d := owner.NewHistoryDir(state)
	for _, device := range []string{"a", "b", "c", "d"} {
		batches := func() iter.Seq[[]byte] { return slices.Values([][]byte{[]byte("of " + device)}) }
		d.Open(device, publish.HistorySource{MaxSize: 1000, New: batches, All: batches}, func([]byte) {}).Changed()
	}
	d.Retain(map[string]string{"a": "b", "b": "a", "c": "d"})
	for device, want := range map[string]string{"a": "of b", "b": "of a", "c": "", "d": "of c"} {
		if _, stored := open(d, device); stored != want {
			t.Errorf("%s has %q, want %q", device, stored, want)
		}
	}
	wantProblems(t, d)
	d.Close()
}

func TestProblems(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state := t.TempDir()
		dir, path := filepath.Join(state, "history"), filepath.Join(state, "history", "a.history")
		must(t, os.WriteFile(dir, nil, 0o600))
		d := owner.NewHistoryDir(state)
		f, _ := open(d, "a")
		f.Changed()
		time.Sleep(time.Second)
		wantProblems(t, d, problem.StateNotWritten)

		must(t, os.Remove(dir))
		d.Retry()
		d.Close()

		content, err := os.ReadFile(path)
		must(t, err)
		content[11] ^= 1
		must(t, os.WriteFile(path, content, 0o600))
		for _, want := range [][]problem.Code{{problem.StateDamaged}, nil} {
			d = owner.NewHistoryDir(state)
			open(d, "a")
			wantProblems(t, d, want...)
			d.Close()
		}

		must(t, os.MkdirAll(filepath.Join(dir, "b.history", "in the way"), 0o700))
		d.Retain(nil)
		wantProblems(t, d, problem.StateNotWritten)
		must(t, os.Remove(filepath.Join(dir, "b.history", "in the way")))
		d.Retain(nil)
		wantProblems(t, d)
	})
}
