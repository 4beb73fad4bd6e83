package homeassistant

import (
	"cmp"
	_ "embed"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/python"
)

//go:embed testdata/requirements.txt
var requirements string

// environment is a Python installation with the packages of a lock file.
type environment struct {
	name     string
	python   string // the interpreter's version, if it is not that of .python-version
	packages string // the content of the lock file
}

// installedPython returns an interpreter that has Home Assistant.
func installedPython(t *testing.T) string {
	t.Helper()
	return environment{name: "homeassistant", packages: requirements}.installed(t)
}

// installed returns the environment's interpreter.
func (e environment) installed(t *testing.T) string {
	t.Helper()
	version := cmp.Or(e.python, quote(t, ".python-version", `(\S+)`))
	return python.Environment{Name: e.name, Conda: []string{"python=" + version}, Locked: e.packages}.Installed(t)
}
