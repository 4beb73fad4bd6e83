//go:build unix

package identity_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/mesh/identity"
)

// A FIFO stands in for a device node.
func TestOnlyARegularFileIsReplaced(t *testing.T) {
	dir := t.TempDir()
	fifo, link := filepath.Join(dir, "fifo"), filepath.Join(dir, "link")
	if err := errors.Join(unix.Mkfifo(fifo, 0o600), os.Symlink(fifo, link)); err != nil {
		t.Fatal(err)
	}

	for _, path := range []string{fifo, link} {
		for _, err := range []error{identity.ReplaceFile(path, []byte("state")), identity.ReplaceSecretFile(path, secretOf(1, 0))} {
			if err == nil || !strings.Contains(err.Error(), `fifo" is not a regular file`) {
				t.Errorf("replacing %s returned %v, want an error that names the FIFO", path, err)
			}
		}
	}

	if info, err := os.Stat(link); err != nil || info.Mode().Type() != fs.ModeNamedPipe {
		t.Errorf("the link leads to %v, %v; want the FIFO", info, err)
	}
	if entries, _ := os.ReadDir(dir); len(entries) != 2 {
		t.Errorf("the directory has %v, want only the FIFO and the link", entries)
	}
}

func TestErrorsNameNoTemporaryFile(t *testing.T) {
	dir := t.TempDir()
	exists := filepath.Join(dir, "key")
	if err := identity.CreateFile(exists, nil); err != nil {
		t.Fatal(err)
	}

	for path, want := range map[string]error{exists: fs.ErrExist, filepath.Join(dir, "missing", "key"): fs.ErrNotExist} {
		for _, err := range []error{identity.CreateFile(path, nil), identity.WriteSecretFile(path, secretOf(1, 0))} {
			if !errors.Is(err, want) || !strings.Contains(err.Error(), path) || strings.Contains(err.Error(), ".key.") {
				t.Errorf("got the error %q, want %q with only the name %s", err, want, path)
			}
		}
	}
}
