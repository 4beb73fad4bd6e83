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
	"strings"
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

// environment is a Python installation with the packages of a lock file.
type environment struct {
	name     string
	python   string // the interpreter's package
	packages string // the content of the lock file
}

// installedPython returns an interpreter that has Home Assistant.
func installedPython(t *testing.T) string {
	t.Helper()
	return environment{name: "homeassistant", python: pythonPackage, packages: requirements}.installed(t)
}

// installed returns the environment's interpreter. The installation is cached until the lock file changes.
func (e environment) installed(t *testing.T) string {
	t.Helper()
	// The cache moves a directory once it is populated, which would break the paths in a Python installation. So it
	// provides only an empty one.
	name := fmt.Sprintf("%s-%.6x", e.name, sha256.Sum256([]byte(e.python+e.packages)))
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
				lab.Skip(t, "needs "+program+" to install "+e.name+": add it to PATH")
			}
		}
		if err := e.install(t, prefix); err != nil {
			lab.Skip(t, fmt.Sprintf("needs Python from conda-forge, and %s from PyPI: %v", e.name, err))
		}
		if err := os.WriteFile(complete, nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return filepath.Join(prefix, "bin/python")
}

// install creates a Python installation at prefix, with the locked packages.
func (e environment) install(t *testing.T, prefix string) error {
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
			"--channel", "conda-forge", e.python, uvPackage,
		},
		{
			filepath.Join(prefix, "bin/uv"), "pip", "install", "--quiet", "--system-certs", "--cache-dir", filepath.Join(downloads, "uv"),
			"--python", filepath.Join(prefix, "bin/python"), "--require-hashes", "--no-deps", "--requirements", "-",
		},
	} {
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.Stdin = strings.NewReader(e.packages)
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w\n%s", args[0], err, out)
		}
	}
	return nil
}
