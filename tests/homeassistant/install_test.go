package homeassistant

import (
	_ "embed"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/python"
)

// pythonPackage is the interpreter that the locked release of Home Assistant needs, from conda-forge.
const pythonPackage = "python=3.14.8"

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

// installed returns the environment's interpreter.
func (e environment) installed(t *testing.T) string {
	t.Helper()
	return python.Environment{Name: e.name, Conda: []string{e.python}, Locked: e.packages}.Installed(t)
}
