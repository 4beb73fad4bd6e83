//go:build !portable

package pathwatch_test

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/serialspan/serialspan/bridge/pathwatch"
	"github.com/serialspan/serialspan/tests/wait"
)

// When run as root, TestUnreadableDirectory re-executes itself as the user nobody. This environment variable
// passes it the test directory.
const asNobody = "PATHWATCH_UNREADABLE"

// A directory can be entered but not listed, which is possible for /etc/serialspan. Watching for a file's
// existence there fails with an error that names the directory. An existing file can still be watched for writes,
// until it is removed.
func TestUnreadableDirectory(t *testing.T) {
	dir := os.Getenv(asNobody)
	if dir == "" && os.Geteuid() == 0 {
		runAsNobody(t)
		return
	}
	if dir == "" {
		dir = t.TempDir()
	}

	closed := filepath.Join(dir, "closed")
	do(t, os.Mkdir(closed, 0o700))
	file := filepath.Join(closed, "file")
	do(t, os.WriteFile(file, nil, 0o600))
	do(t, os.Chmod(closed, 0o300))
	t.Cleanup(func() { do(t, os.Chmod(closed, 0o700)) })

	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
	defer cancel()
	err := pathwatch.Watch(ctx, pathwatch.Existence, func() { t.Error("got a notification for a path that cannot be watched") }, file)
	if !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), closed) {
		t.Errorf("Watch(%s) = %v, want a permission error for %s", file, err, closed)
	}

	below := filepath.Join(closed, "open", "file") // its own directory can be watched
	do(t, os.Mkdir(filepath.Dir(below), 0o700))
	inside := watch(t, pathwatch.Contents, below)
	do(t, os.WriteFile(below, []byte("new"), 0o600))
	inside.once("a file in a directory below")

	w := watch(t, pathwatch.Contents, file)
	do(t, os.WriteFile(file, []byte("new"), 0o600))
	w.once("a write")
	do(t, os.WriteFile(file+".new", []byte("newer"), 0o600))
	do(t, os.Rename(file+".new", file))
	w.once("another file in its place")
	for range 20 { // enough to use up any leftover notifications
		do(t, os.WriteFile(file, []byte("newest"), 0o600))
		w.once("a write to the new file")
	}

	// Once the file is gone, Watch must fail, since it could not detect the file's return.
	do(t, os.Rename(file, file+"~"))
	select {
	case err = <-w.ended:
		w.ended <- nil // the test's cleanup also receives from this channel
	case <-ctx.Done():
		t.Fatal("Watch is still running after the file was removed, want an error")
	}
	if !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), closed) {
		t.Errorf("Watch after the removal = %v, want a permission error for %s", err, closed)
	}
}

func runAsNobody(t *testing.T) {
	t.Helper()
	const nobody = 65534
	dir := t.TempDir()
	do(t, os.Chmod(filepath.Dir(dir), 0o755))
	do(t, os.Chown(dir, nobody, nobody))
	// Start it through /proc: the test binary is in a directory that only root can enter.
	cmd := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run", "^"+t.Name()+"$", "-test.v")
	cmd.Dir, cmd.Env = "/", []string{asNobody + "=" + dir}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()) {
		t.Errorf("as another user: %v\n%s", err, out)
	}
}
