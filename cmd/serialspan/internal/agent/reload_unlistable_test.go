package agent_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/wait"
)

// The agent cannot watch a configuration directory that it has no permission to list. When an editor replaces the
// file, the agent must fall back to polling.
func TestReloadUnlistable(t *testing.T) {
	if os.Geteuid() == 0 { // root bypasses directory permissions
		dir := t.TempDir()
		if err := errors.Join(os.Chmod(filepath.Dir(dir), 0o755), os.Chown(dir, nobody, nobody)); err != nil {
			t.Fatal(err)
		}
		runAsNobody(t, "TMPDIR="+dir)
		return
	}

	f := newLoopbackFixture(t, base)
	closed := filepath.Join(f.dir, "closed")
	if err := os.Mkdir(closed, 0o300); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.Chmod(closed, 0o700) })
	f.file = filepath.Join(closed, "serialspan.yaml")
	if err := os.Rename(filepath.Join(f.dir, "cluster.secret"), filepath.Join(closed, "cluster.secret")); err != nil {
		t.Fatal(err)
	}
	f.write(base)
	f.start()

	first, second := "attachments: [{device: x, pty: {link: $DIR/x}}]\n", "attachments: [{device: y, pty: {link: $DIR/y}}]\n"
	f.write(base + first)
	wait.Until(t, "what was written is taken over", func() bool { return slices.Equal(f.attachments(), []string{"x x file"}) })

	if err := os.Rename(f.file, f.file+"~"); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "the missing file is shown", f.showsProblem("no configuration", "stays in use"))
	f.write(base + second)
	wait.Until(t, "the new file is taken over", func() bool { return slices.Equal(f.attachments(), []string{"y y file"}) })
	if !strings.Contains(f.log.String(), "configuration file cannot be watched, polling it instead") {
		t.Errorf("the log does not mention polling:\n%s", f.log)
	}

	f.write(base + first)
	wait.Until(t, "it is watched again", func() bool { return slices.Equal(f.attachments(), []string{"x x file"}) })
}
