package mesh

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

// damages simulates the ways in which power failures and worn flash corrupt a file.
var damages = map[string]func([]byte) []byte{
	"empty":        func([]byte) []byte { return nil },
	"halved":       func(b []byte) []byte { return b[:len(b)/2] },
	"NULs":         func(b []byte) []byte { return make([]byte, len(b)) },
	"unknown line": func(b []byte) []byte { return append(b, "future 1\n"...) },
	"end cut":      func(b []byte) []byte { return b[:len(b)-10] },
}

// changeSeed changes one digit of an identity's key. The file stays valid.
func changeSeed(b []byte) []byte {
	i := bytes.Index(b, []byte("seed ")) + len("seed ")
	b[i] = map[bool]byte{true: '1', false: '0'}[b[i] == '0']
	return b
}

func changeFile(t *testing.T, path string, change func([]byte) []byte) {
	t.Helper()
	data, err := os.ReadFile(path)
	if err == nil {
		err = os.WriteFile(path, change(data), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// startStore opens and closes a state directory, as one run of an agent does.
func startStore(t *testing.T, dir string) (identity.NodeID, []string) {
	t.Helper()
	s, err := OpenStore(dir, "this machine")
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	return s.id.ID(), s.Problems()
}

// startOlder simulates a run of release 0.1.0, which raises the epoch without updating the second copy.
func startOlder(t *testing.T, dir string) {
	changeFile(t, filepath.Join(dir, epochFile), func([]byte) []byte { return []byte("77\n") })
}

func wantOne(t *testing.T, problems []string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if len(problems) != 1 || !strings.Contains(problems[0], part) {
			t.Errorf("problems are %q, want one with %q", problems, part)
		}
	}
}

func TestDamagedIdentity(t *testing.T) {
	all := map[string]func([]byte) []byte{"one digit": changeSeed}
	maps.Copy(all, damages)

	for name, damage := range all {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			path := filepath.Join(dir, identityFile)
			before, _ := startStore(t, dir)

			changeFile(t, path, damage)
			wantOne(t, problem.Texts(DiagnoseStateDir(dir, identity.ClusterID{})), path, "start the agent, which restores it")
			for range 2 { // the notice must persist across restarts
				id, problems := startStore(t, dir)
				if id != before {
					t.Errorf("the NodeID is %s, want %s", id, before)
				}
				wantOne(t, problems, "nothing was lost", path+healedSuffix)
			}
			if id, origin, err := identity.Load(dir, "this machine"); err != nil || origin != identity.Kept || id.ID() != before {
				t.Errorf("Load = origin %v, %v; want the restored identity", origin, err)
			}
			if name == "one digit" {
				return // this damage cannot be detected without an intact second copy
			}

			if err := os.Remove(path + healedSuffix); err != nil {
				t.Fatal(err)
			}
			changeFile(t, path, damage)
			changeFile(t, path+copySuffix, changeSeed)
			for range 2 { // the first failure must not let the next start create a new identity
				if _, err := OpenStore(dir, "this machine"); err == nil || !strings.Contains(err.Error(), path) {
					t.Fatalf("with both copies damaged, OpenStore = %v, want an error that names %s", err, path)
				}
			}
			wantOne(t, problem.Texts(DiagnoseStateDir(dir, identity.ClusterID{})), path, "the agent cannot start", newIdentity)
		})
	}
}

// If a user deletes the identity file or restores it from a backup, the second copy is updated to match.
func TestIdentityDeletedOrRestoredByUser(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, identityFile)
	first, _ := startStore(t, dir)
	backup, err := os.ReadFile(path)
	if err = errors.Join(err, os.Remove(path)); err != nil {
		t.Fatal(err)
	}

	second, problems := startStore(t, dir)
	if second == first || len(problems) > 0 {
		t.Fatalf("without the file, the NodeID is %s (was %s) with the problems %q; want a new ID and none", second, first, problems)
	}

	changeFile(t, path, damages["NULs"])
	if id, _ := startStore(t, dir); id != second {
		t.Errorf("the new node became %s, want %s", id, second)
	}

	changeFile(t, path, func([]byte) []byte { return backup })
	startStore(t, dir)
	changeFile(t, path, damages["NULs"])
	if id, _ := startStore(t, dir); id != first {
		t.Errorf("the restored node became %s, want %s", id, first)
	}
}

// Release 0.1.0 rewrites files without updating their second copies. After it has run, those copies must not be
// restored automatically.
func TestCopiesAfterDowngrade(t *testing.T) {
	dir := t.TempDir()
	open := func(name string) *StateFile { return NewStateFile(dir, name, "it is lost", checkLastLine) }
	before, _ := startStore(t, dir)
	for _, name := range []string{"damaged", "rewritten"} {
		if err := open(name).Write([]byte("old\n")); err != nil {
			t.Fatal(err)
		}
	}

	startOlder(t, dir)
	changeFile(t, filepath.Join(dir, "damaged"), damages["NULs"])
	changeFile(t, filepath.Join(dir, "rewritten"), func([]byte) []byte { return []byte("new\n") })

	path := filepath.Join(dir, identityFile)
	changeFile(t, path, damages["NULs"])
	if _, err := OpenStore(dir, "this machine"); err == nil || !strings.Contains(err.Error(), "copy identity.copy over it") {
		t.Fatalf("with a damaged identity, OpenStore = %v, want advice to restore identity.copy", err)
	}

	second, err := os.ReadFile(path + copySuffix)
	if err != nil {
		t.Fatal(err)
	}
	changeFile(t, path, func([]byte) []byte { return second })
	if id, _ := startStore(t, dir); id != before {
		t.Errorf("after restoring the copy, the NodeID is %s, want %s", id, before)
	}

	f := open("damaged")
	if content, err := f.Read(); err == nil {
		t.Errorf("Read of the damaged file = %q, want an error", content)
	}
	wantOne(t, f.Problems(), "no usable second copy, so it is lost", f.path(brokenSuffix))
	for range 2 {
		if content, err := open("rewritten").Read(); err != nil || string(content) != "new\n" {
			t.Errorf("Read of the rewritten file = %q, %v; want \"new\\n\"", content, err)
		}
		changeFile(t, filepath.Join(dir, "rewritten"), damages["NULs"])
	}
}

// A failed write must not leave an outdated second copy. A copy that cannot be written is reported as a problem,
// and Retry writes it later.
func TestCopyIsNeverOlder(t *testing.T) {
	dir := t.TempDir()
	f := NewStateFile(dir, "file", "it is lost", checkLastLine)
	// Use a name so long that creating the temporary file fails.
	f.name = strings.Repeat("n", 255-len(copySuffix)-1)
	if err := os.WriteFile(f.path(copySuffix), encodeCopy([]byte("old\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	_ = f.Write([]byte("new\n"))
	if _, err := os.Stat(f.path(copySuffix)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the older copy is still there: %v", err)
	}

	f.name = "file"
	if err := os.MkdirAll(filepath.Join(f.path(copySuffix), "x"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := f.Write([]byte("new\n")); err != nil {
		t.Fatal(err)
	}
	wantOne(t, f.Problems(), "file has no second copy")

	if err := os.RemoveAll(f.path(copySuffix)); err != nil {
		t.Fatal(err)
	}
	f.Retry()
	if second := readCopy(f.path(copySuffix)); string(second) != "new\n" || len(f.Problems()) > 0 {
		t.Errorf("after Retry, the copy is %q with the problems %q; want \"new\\n\" and none", second, f.Problems())
	}
}

func FuzzDecodeCopy(f *testing.F) {
	f.Add(encodeCopy([]byte("1\n")))
	f.Add([]byte("# SerialSpan second copy 2 00\n1\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		if content := decodeCopy(data); content != nil && !bytes.Equal(encodeCopy(content), data) {
			t.Errorf("decodeCopy(%q) = %q, want nil", data, content)
		}
		if content := decodeCopy(encodeCopy(data)); !bytes.Equal(content, data) {
			t.Errorf("round trip = %q, want %q", content, data)
		}
	})
}
