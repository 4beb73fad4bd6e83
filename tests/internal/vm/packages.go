package vm

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/cache"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// Packages returns a directory with the files of these Debian packages, without their dependencies.
// They are downloaded once into the user's cache. It skips the test if that fails.
func Packages(tb testing.TB, names ...string) string {
	tb.Helper()
	dir, err := cache.Dir("debian-"+strings.Join(names, "_"), func(dir string) error {
		for _, name := range names {
			deb, err := download(dir, func() (string, error) { return name, nil })
			if err != nil {
				return err
			}
			_, err = runIn(dir, "dpkg-deb", "--extract", deb, ".")
			if err = errors.Join(err, os.Remove(deb)); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		lab.Skip(tb, fmt.Sprintf("get Debian's %s: %v", strings.Join(names, ", "), err))
	}
	return dir
}

// download downloads the package named by choose into dir, which must contain no other .deb file.
func download(dir string, choose func() (string, error)) (deb string, err error) {
	get := func() error {
		name, err := choose()
		if err == nil {
			_, err = runIn(dir, "apt-get", "download", "-q", name)
		}
		return err
	}

	if err = get(); err != nil && os.Geteuid() == 0 {
		// The package lists may be out of date.
		if _, err = runIn(dir, "apt-get", "update", "-qq"); err == nil {
			err = get()
		}
	}
	if err != nil {
		return "", err
	}

	found, err := filepath.Glob(filepath.Join(dir, "*.deb"))
	if err != nil || len(found) != 1 {
		return "", fmt.Errorf("apt-get download left %d packages: %w", len(found), err)
	}
	return found[0], nil
}

// runIn runs a program in dir and returns its output, which an error also includes.
func runIn(dir, program string, args ...string) ([]byte, error) {
	cmd := exec.Command(program, args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", strings.Join(cmd.Args, " "), err, bytes.TrimSpace(out))
	}
	return out, err
}
