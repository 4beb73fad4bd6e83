package homeassistant

import (
	"context"
	"crypto/sha256"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/cache"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// The interpreter that the locked release of Home Assistant needs, and the installer. Both come from conda-forge.
const (
	pythonPackage = "python=3.14.8"
	uvPackage     = "uv=0.12.21"
)

const installTimeout = 15 * time.Minute

//go:embed testdata/requirements.txt
var requirements string

// installedPython returns an interpreter that has the packages of testdata/requirements.txt. The installation is
// cached until that file changes.
func installedPython(t *testing.T) string {
	t.Helper()
	// The cache moves a directory once it is populated, which would break the paths in a Python installation. So it
	// provides only an empty one.
	name := fmt.Sprintf("homeassistant-%.6x", sha256.Sum256([]byte(pythonPackage+requirements)))
	dir, err := cache.Dir(name, func(string) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	lock, err := cache.Lock(filepath.Join(dir, "lock"))
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()

	prefix, complete := filepath.Join(dir, "python"), filepath.Join(dir, "complete")
	if _, err := os.Stat(complete); err != nil {
		for _, program := range []string{"micromamba", "g++"} {
			if _, err := exec.LookPath(program); err != nil {
				lab.Skip(t, "needs "+program+" to install Home Assistant: add it to PATH")
			}
		}
		if err := install(t, prefix); err != nil {
			lab.Skip(t, fmt.Sprintf("needs Python from conda-forge, and Home Assistant from PyPI: %v", err))
		}
		if err := os.WriteFile(complete, nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return filepath.Join(prefix, "bin/python")
}

// install creates a Python installation at prefix, with the locked packages.
func install(t *testing.T, prefix string) error {
	downloads := prefix + "-downloads"
	defer os.RemoveAll(downloads)
	if err := errors.Join(os.RemoveAll(prefix), os.RemoveAll(downloads)); err != nil { // left by an interrupted run
		return err
	}

	ctx, cancel := context.WithTimeout(t.Context(), installTimeout)
	defer cancel()
	for _, args := range [][]string{
		{
			"micromamba", "create", "--quiet", "--yes", "--no-rc", "--root-prefix", downloads, "--prefix", prefix,
			"--channel", "conda-forge", pythonPackage, uvPackage,
		},
		{
			filepath.Join(prefix, "bin/uv"), "pip", "install", "--quiet", "--system-certs", "--cache-dir", filepath.Join(downloads, "uv"),
			"--python", filepath.Join(prefix, "bin/python"), "--require-hashes", "--requirements", "testdata/requirements.txt",
		},
	} {
		if out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w\n%s", args[0], err, out)
		}
	}
	return nil
}
