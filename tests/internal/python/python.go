// Package python installs Python environments from conda-forge and PyPI into the tests' cache.
package python

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/cache"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// uvPackage is the installer, from conda-forge.
const uvPackage = "uv=0.12.21"

const installTimeout = 15 * time.Minute

// Environment is a Python installation with the packages of a lock file.
type Environment struct {
	Name   string
	Conda  []string // the interpreter and other packages of conda-forge
	Locked string   // the content of the lock file
}

// Installed returns the environment's interpreter. The installation is cached until the lock file changes.
func (e Environment) Installed(t testing.TB) string {
	t.Helper()
	// The cache moves a directory once it is populated, which would break the paths in a Python installation. So it
	// provides only an empty one.
	name := fmt.Sprintf("%s-%.6x", e.Name, sha256.Sum256([]byte(strings.Join(e.Conda, " ")+e.Locked)))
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
				lab.Skip(t, "needs "+program+" to install "+e.Name+": add it to PATH")
			}
		}
		if err := e.install(t, prefix); err != nil {
			lab.Skip(t, fmt.Sprintf("needs Python from conda-forge, and %s from PyPI: %v", e.Name, err))
		}
		if err := os.WriteFile(complete, nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return filepath.Join(prefix, "bin/python")
}

// install creates a Python installation at prefix, with the locked packages.
func (e Environment) install(t testing.TB, prefix string) error {
	downloads := prefix + "-downloads"
	defer os.RemoveAll(downloads)
	if err := errors.Join(os.RemoveAll(prefix), os.RemoveAll(downloads)); err != nil { // left by an interrupted run
		return err
	}

	ctx, cancel := context.WithTimeout(t.Context(), installTimeout)
	defer cancel()
	for _, args := range [][]string{
		append([]string{
			"micromamba", "create", "--quiet", "--yes", "--no-rc", "--root-prefix", downloads, "--prefix", prefix,
			"--channel", "conda-forge", uvPackage,
		}, e.Conda...),
		{
			filepath.Join(prefix, "bin/uv"), "pip", "install", "--quiet", "--system-certs", "--cache-dir", filepath.Join(downloads, "uv"),
			"--python", filepath.Join(prefix, "bin/python"), "--require-hashes", "--no-deps", "--requirements", "-",
		},
	} {
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.Stdin = strings.NewReader(e.Locked)
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w\n%s", args[0], err, out)
		}
	}
	return nil
}
