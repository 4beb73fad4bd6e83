package arch

import (
	"cmp"
	"fmt"
	"go/ast"
	"maps"
	"slices"
	"strings"
	"testing"
)

// The limits of size, in lines of code that is no test.
const (
	fileLines    = 800
	funcLines    = 80
	runLoopLines = 120
)

// typeMethods is how many methods a type may have.
const typeMethods = 60

// largeTypes are the types with more methods. Their counts may only fall.
var largeTypes = map[string]int{
	"bridge/internal/link.Link": 77,
	"bridge/use.Use":            71,
	"bridge/publish.inventory":  69,
	"cmd/serialspan.app":        67,
	"mesh/internal/trust.Trust": 63,
	"bridge/session.End":        61,
}

// shapes are the files and functions that are larger, and why.
var shapes []exception

func TestArchShape(t *testing.T) {
	packages, err := typedHouse()
	if err != nil {
		t.Fatal(err)
	}
	var findings []finding
	for _, p := range packages {
		findings = append(findings, shape(p, fileLines, funcLines, runLoopLines)...)
	}
	report(t, unexcused(findings, shapes))
}

func TestArchMethods(t *testing.T) {
	counts := map[string]int{}
	for _, p := range program(t) {
		maps.Copy(counts, methodCounts(p))
	}
	report(t, tooManyMethods(counts, typeMethods, largeTypes))
}

// methodCounts returns how many methods each type of a package declares, by "package.Type".
func methodCounts(p *typed) map[string]int {
	counts := map[string]int{}
	for _, f := range p.Files {
		for _, d := range f.Decls {
			if d, ok := d.(*ast.FuncDecl); ok && d.Recv != nil {
				counts[p.Name()+"."+receiver(d.Recv.List[0].Type).Name]++
			}
		}
	}
	return counts
}

// tooManyMethods names the types that exceed their limit, and the entries of large that are too high.
func tooManyMethods(counts map[string]int, most int, large map[string]int) (wrong []string) {
	for name, count := range counts {
		if limit := cmp.Or(large[name], most); count > limit {
			wrong = append(wrong, fmt.Sprintf("%s has %d methods, its limit is %d: give a part of it a type of its own", name, count, limit))
		}
	}
	for name, limit := range large {
		if count := counts[name]; count < limit || count <= most {
			wrong = append(wrong, fmt.Sprintf("%s has only %d methods: lower its entry in largeTypes, or remove it", name, count))
		}
	}
	slices.Sort(wrong)
	return wrong
}

func TestArchMethodsBite(t *testing.T) {
	counts := methodCounts(fixture(t, `package fixture

type T[P any] struct{}

func (T[P]) a()  {}
func (*T[P]) b() {}
func c()         {}
`))
	for _, test := range []struct {
		most, listed int
		want         string
	}{{2, 0, ""}, {1, 0, "its limit is 1"}, {1, 2, ""}, {0, 1, "its limit is 1"}, {1, 3, "has only 2"}, {2, 2, "has only 2"}} {
		large := map[string]int{}
		if test.listed > 0 {
			large["fixture.T"] = test.listed
		}
		got := strings.Join(tooManyMethods(counts, test.most, large), "\n")
		if !strings.Contains(got, test.want) || test.want == "" && got != "" {
			t.Errorf("limit %d, listed with %d: %q, want %q", test.most, test.listed, got, test.want)
		}
	}
}

// shape finds files and functions with more lines than allowed. A run loop is a
// function that is named run or Run.
func shape(p *typed, file, function, runLoop int) []finding {
	var found []finding
	for _, f := range p.Files {
		if n := p.Fset.Position(f.FileEnd).Line; n > file {
			found = append(found, p.find(f, "file", "file has %d lines, the guide says %d", n, file))
		}
		for _, d := range f.Decls {
			d, ok := d.(*ast.FuncDecl)
			if !ok {
				continue
			}
			most := function
			if slices.Contains([]string{"run", "Run"}, d.Name.Name) {
				most = runLoop
			}
			if n := p.Fset.Position(d.End()).Line - p.Fset.Position(d.Pos()).Line + 1; n > most {
				found = append(found, p.find(d, d.Name.Name, "%s has %d lines, the guide says %d", d.Name.Name, n, most))
			}
		}
	}
	return found
}

func TestArchShapeBites(t *testing.T) {
	source := `package fixture

func small() {}

func large() {
	small()
}

func run() {
	small()
}
`
	wantFindings(t, shape(fixture(t, source), 100, 2, 3), "large")
	wantFindings(t, shape(fixture(t, source), 9, 3, 3), "file")
}
