package arch

import (
	"cmp"
	"fmt"
	"go/ast"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/gosource"
)

// typed is a type-checked package, with the methods that the checks add.
type typed struct{ *gosource.Typed }

// finding is a rule violation at a position in the source.
type finding struct {
	// file is relative to the module root. If line is 0, file names a package and text includes the position.
	file string
	line int
	// what is the short name that exception lists use. text is the error message.
	what, text string
}

// String formats the finding as "file:line: text".
func (f finding) String() string {
	if f.line == 0 {
		return f.text
	}
	return fmt.Sprintf("%s:%d: %s", f.file, f.line, f.text)
}

// find returns a finding at the position of a node.
func (p *typed) find(at ast.Node, what, format string, args ...any) finding {
	place := p.Fset.Position(at.Pos())
	return finding{p.Name() + "/" + filepath.Base(place.Filename), place.Line, what, fmt.Sprintf(format, args...)}
}

// typedPackages type-checks this module's packages once, and returns them sorted by name. Their imports are loaded
// from the build cache.
var typedPackages = sync.OnceValues(func() ([]*typed, error) {
	all, err := gosource.List()
	if err != nil {
		return nil, err
	}

	var packages []*typed
	for _, l := range all {
		if !l.Ours() || len(l.GoFiles) == 0 {
			continue
		}

		sources := map[string]string{}
		for _, name := range l.GoFiles {
			text, err := os.ReadFile(filepath.Join(l.Dir, name))
			if err != nil {
				return nil, err
			}
			sources[name] = string(text)
		}

		p, err := gosource.TypeCheck(l, sources, all)
		if err != nil {
			return nil, err
		}
		packages = append(packages, &typed{p})
	}

	slices.SortFunc(packages, func(a, b *typed) int { return cmp.Compare(a.Name(), b.Name()) })
	return packages, nil
})

// program returns the module's type-checked packages, except those under tests.
func program(t *testing.T) []*typed {
	t.Helper()
	packages, err := typedPackages()
	if err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(slices.Clone(packages), func(p *typed) bool { return gosource.Below("tests", p.Name()) })
}

// fixture type-checks source as a single-file package, for testing a check.
func fixture(t *testing.T, source string) *typed {
	t.Helper()
	l := gosource.Listed{ImportPath: gosource.Module + "/fixture", Module: &struct{ Path string }{gosource.Module}}
	p, err := gosource.TypeCheck(l, map[string]string{"fixture.go": source}, gosource.Packages(t))
	if err != nil {
		t.Fatal(err)
	}
	return &typed{p}
}

// exception exempts a file from a check.
type exception struct {
	file string   // relative to the module root
	uses []string // allowed values of finding.what
	why  string
}

// unexcused returns a message for each finding that no exception covers, and for each unused exception.
func unexcused(findings []finding, exceptions []exception) []string {
	var left []string
	needed := map[string]bool{}
	for _, f := range findings {
		excused := slices.ContainsFunc(exceptions, func(e exception) bool {
			return e.file == f.file && slices.Contains(e.uses, f.what)
		})
		if needed[f.file+" "+f.what] = true; !excused {
			left = append(left, f.String())
		}
	}

	for _, e := range exceptions {
		for _, use := range e.uses {
			if !needed[e.file+" "+use] {
				left = append(left, fmt.Sprintf("%s: no %s there any more: take it from the list of exceptions (%s)", e.file, use, e.why))
			}
		}
	}
	return left
}

// report reports each line as a test error.
func report(t *testing.T, lines []string) {
	t.Helper()
	for _, line := range lines {
		t.Error(line)
	}
}

// wantFindings checks that the findings, sorted by line, have the given names.
func wantFindings(t *testing.T, got []finding, want ...string) {
	t.Helper()
	slices.SortStableFunc(got, func(a, b finding) int { return cmp.Compare(a.line, b.line) })
	var names, lines []string
	for _, f := range got {
		names, lines = append(names, f.what), append(lines, f.String())
	}
	if !slices.Equal(names, want) {
		t.Errorf("found %q, want %q:\n%s", names, want, strings.Join(lines, "\n"))
	}
}
