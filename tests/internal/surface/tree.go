package surface

import (
	"bytes"
	"encoding/json"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/gosource"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// GoIn runs go in a folder, and returns its output.
func GoIn(t *testing.T, dir string, env []string, args ...string) []byte {
	t.Helper()
	cmd := lab.Go(t, args...)
	var stderr bytes.Buffer
	cmd.Dir, cmd.Env, cmd.Stderr = dir, append(cmd.Env, env...), &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go %s in %s %s: %v\n%s", args[0], dir, strings.Join(env, " "), err, &stderr)
	}
	return out
}

// Tree is the source of one revision, with the types of its packages.
type Tree struct {
	dir      string
	packages map[string]gosource.Listed // keyed by import path, including dependencies
	importer types.Importer
}

// NewTree returns the tree in dir, given the packages that go list has found there.
func NewTree(dir string, packages map[string]gosource.Listed) *Tree {
	exports := func(path string) (io.ReadCloser, error) { return os.Open(packages[path].Export) }
	return &Tree{dir, packages, importer.ForCompiler(token.NewFileSet(), "gc", exports)}
}

// LoadTree compiles the packages in dir, apart from those under tests, and returns their tree.
func LoadTree(t *testing.T, dir string) *Tree {
	t.Helper()
	names := strings.Fields(string(GoIn(t, dir, nil, "list", "./...")))
	names = slices.DeleteFunc(names, func(path string) bool { return gosource.Below(gosource.Module+"/tests", path) })
	out := GoIn(t, dir, nil, append([]string{"list", "-pgo=off", "-deps", "-export", "-json=ImportPath,Dir,Export,GoFiles,Module"}, names...)...)
	packages := map[string]gosource.Listed{}
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var p gosource.Listed
		if err := d.Decode(&p); err != nil {
			t.Fatal(err)
		}
		packages[p.ImportPath] = p
	}
	return NewTree(dir, packages)
}

// IsInternal reports whether an import path has an element named internal.
func IsInternal(path string) bool { return strings.Contains("/"+path+"/", "/internal/") }

// Public returns the names of the packages that other modules can import, apart from those of tests.
func (s *Tree) Public() (names []string) {
	for _, p := range s.packages {
		if p.Ours() && len(p.GoFiles) > 0 && !IsInternal(p.Name()) && !gosource.Below("tests", p.Name()) && p.Name() != "cmd/serialspan" {
			names = append(names, p.Name())
		}
	}
	slices.Sort(names)
	return names
}

// API returns what a package exports, nil if the tree has no such package.
func (s *Tree) API(t *testing.T, name string) *types.Package {
	t.Helper()
	if _, ok := s.packages[gosource.Module+"/"+name]; !ok {
		return nil
	}
	p, err := s.importer.Import(gosource.Module + "/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// Typed parses and type-checks a package.
func (s *Tree) Typed(t *testing.T, name string) *gosource.Typed {
	t.Helper()
	l, sources := s.packages[gosource.Module+"/"+name], map[string]string{}
	for _, file := range l.GoFiles {
		text, err := os.ReadFile(filepath.Join(l.Dir, file))
		if err != nil {
			t.Fatal(err)
		}
		sources[file] = string(text)
	}
	p, err := gosource.TypeCheck(l, sources, s.packages)
	if err != nil {
		t.Fatal(err)
	}
	return p
}
