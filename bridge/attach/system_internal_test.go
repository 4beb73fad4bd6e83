//go:build !portable

package attach

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestStaleLinkIsAProblemUntilRemoved(t *testing.T) {
	path := filepath.Join(t.TempDir(), "tty")
	if err := os.Symlink("/dev/pts/4711", path); err != nil {
		t.Fatal(err)
	}
	a := New(Config{})
	a.system.staleLinks = []staleLink{{path, "/dev/pts/4711", fs.ErrPermission}}
	if all := a.Problems(); len(all) != 1 || !strings.HasSuffix(all[0], "; remove it: rm "+path) {
		t.Errorf("problems = %q, want one that says to remove %s", all, path)
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if all := a.Problems(); len(all) > 0 {
		t.Errorf("problems after removing the link = %q, want none", all)
	}
}
