// Package gosource lists and type-checks Go packages, for tests that inspect the source.
package gosource

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"sync"
	"testing"
)

// Module is this repository's module path.
const Module = "github.com/serialspan/serialspan"

// Listed is the output of `go list -json` for one package.
type Listed struct {
	ImportPath   string
	Dir          string
	Export       string // path of the export data file
	GoFiles      []string
	TestGoFiles  []string
	XTestGoFiles []string
	Imports      []string
	Standard     bool
	Module       *struct{ Path string }
}

// Name returns the import path relative to the module, or "." for the module root.
func (p Listed) Name() string {
	if p.ImportPath == Module {
		return "."
	}
	return strings.TrimPrefix(p.ImportPath, Module+"/")
}

// Ours reports whether the package belongs to this module.
func (p Listed) Ours() bool { return p.Module != nil && p.Module.Path == Module }

// List returns the module's packages and their dependencies by import path. It runs go list only once.
var List = sync.OnceValues(func() (map[string]Listed, error) {
	cmd := exec.Command("go", "list", "-buildvcs=false", "-deps", "-export", "-json=ImportPath,Dir,Export,GoFiles,TestGoFiles,XTestGoFiles,Imports,Standard,Module", Module+"/...")
	out, err := cmd.Output()
	if err != nil {
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			return nil, fmt.Errorf("go list: %w\n%s", err, exit.Stderr)
		}
		return nil, fmt.Errorf("go list: %w", err)
	}

	all := map[string]Listed{}
	for d := json.NewDecoder(bytes.NewReader(out)); ; {
		var p Listed
		if err := d.Decode(&p); err == io.EOF {
			return all, nil
		} else if err != nil {
			return nil, fmt.Errorf("go list: %w", err)
		}
		all[p.ImportPath] = p
	}
})

// Packages returns all packages that the program and its tests depend on, by
// import path.
func Packages(t *testing.T) map[string]Listed {
	t.Helper()
	all, err := List()
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// Below reports whether name is top or a path under it.
func Below(top, name string) bool { return name == top || strings.HasPrefix(name, top+"/") }
