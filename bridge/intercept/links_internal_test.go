package intercept

import (
	"os"
	"path/filepath"
	"testing"
)

func TestOnlyStaleDirectoriesAreRemoved(t *testing.T) {
	parent := t.TempDir()
	living, killed, fresh, foreign := makeLinkDir(parent), makeLinkDir(parent), makeLinkDir(parent), makeLinkDir(parent)
	defer living.Close()
	for _, dir := range []*os.File{living, killed} {
		if err := os.Symlink("/dev/pts/200", filepath.Join(dir.Name(), "tty-a")); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(foreign.Name(), "notes"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	_, _, _ = killed.Close(), fresh.Close(), foreign.Close()

	removeLeftDirs(parent)
	for _, dir := range []*os.File{living, killed, fresh, foreign} {
		if _, err := os.Stat(dir.Name()); (err != nil) != (dir == killed) {
			t.Errorf("Stat(%s) = %v, want removed: %v", dir.Name(), err, dir == killed)
		}
	}
}

func TestLinksAreWhereNoLogoutRemovesThem(t *testing.T) {
	t.Setenv("TMPDIR", "/var/tmp")
	for _, row := range []struct {
		user      int
		hasLogind bool
		want      string
	}{{0, true, "/dev/shm"}, {999, true, "/dev/shm"}, {1000, true, "/var/tmp"}, {1000, false, "/dev/shm"}} {
		if got := linkParents(row.user, row.hasLogind); len(got) != 2 || got[0] != row.want {
			t.Errorf("linkParents(%d, %v) = %q, want two directories starting with %s", row.user, row.hasLogind, got, row.want)
		}
	}
}
