package kube

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/cache"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// runcVersion is the version of runc on the nodes. Pods with a user namespace need at least 1.2, but Debian 13 has
// 1.1.
const runcVersion = "1.4.1"

// runc returns the path of conda-forge's runc. It uses the node's libseccomp.
func runc(tb testing.TB) string {
	tb.Helper()
	dir, err := cache.Dir("runc-"+runcVersion, func(dir string) error {
		scratch := filepath.Join(dir, "conda")
		out, err := exec.Command("micromamba", "create", "--quiet", "--yes", "--no-rc", "--no-deps", "--root-prefix", scratch,
			"--prefix", filepath.Join(scratch, "runc"), "--channel", "conda-forge", "runc="+runcVersion).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		if err := os.Rename(filepath.Join(scratch, "runc", "bin", "runc"), filepath.Join(dir, "runc")); err != nil {
			return err
		}
		return os.RemoveAll(scratch)
	})
	if err != nil {
		lab.Skip(tb, fmt.Sprintf("needs micromamba, to get runc from conda-forge: %v", err))
	}
	return filepath.Join(dir, "runc")
}
