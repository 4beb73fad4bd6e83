package arch

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

// Size limits for code other than tests. Blank lines do not count.
const (
	fileLines    = 800
	funcLines    = 80
	runLoopLines = 120
)

// A line of the product has at most maxColumns columns, of which a tab takes tabColumns.
const (
	maxColumns = 159
	tabColumns = 4
)

// shapes lists the files and functions that may exceed the limits, with the reason.
var shapes []exception

func TestArchShape(t *testing.T) {
	packages, err := typedPackages()
	if err != nil {
		t.Fatal(err)
	}
	var findings []finding
	for _, p := range packages {
		findings = append(findings, shape(p, fileLines, funcLines, runLoopLines)...)
	}
	report(t, unexcused(findings, shapes))
}

// shape finds files and functions with more lines than allowed. A run loop is a
// function that is named run or Run.
func shape(p *typed, file, function, runLoop int) []finding {
	var found []finding
	for _, f := range p.Files {
		if n := countLines(p.Fset, f.FileStart, f.FileEnd); n > file {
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
			if n := countLines(p.Fset, d.Pos(), d.End()); n > most {
				found = append(found, p.find(d, d.Name.Name, "%s has %d lines, the guide says %d", d.Name.Name, n, most))
			}
		}
	}
	return found
}

// countLines returns the number of lines from start to end that are not blank.
func countLines(files *token.FileSet, start, end token.Pos) int {
	file := files.File(start)

	count := 1 // the last line, which gofmt never leaves blank
	for line := file.Line(start); line < file.Line(end); line++ {
		if length := file.LineStart(line+1) - file.LineStart(line); length > 1 {
			count++
		}
	}
	return count
}

// The check must report a function or a file that is one line too long, and must ignore blank lines.
func TestArchShapeDetectsViolations(t *testing.T) {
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
	wantFindings(t, shape(fixture(t, source), 7, 3, 3), "file")
	wantFindings(t, shape(fixture(t, source), 8, 3, 3))
}

// maxMethods is the most methods that a type may declare, unless it is in largeTypes.
const maxMethods = 60

// largeTypes lists the types with more than maxMethods methods. A count may only fall, and no type may be added. To
// make room, move a job into a type of its own. Do not turn methods into functions.
var largeTypes = map[string]int{
	"bridge/internal/stream/link.Link":              67,
	"bridge/publish/internal/inventory.Inventory":   78,
	"bridge/use.Use":                                74,
	"cmd/serialspan.app":                            85,
	"cmd/serialspan/internal/agent/cluster.Cluster": 62,
	"mesh.Mesh":                     63,
	"mesh/internal/gossip.Gossip":   71,
	"mesh/internal/members.Members": 61,
	"registry.Registry":             66,
}

func TestArchMethodCounts(t *testing.T) {
	packages, err := typedPackages()
	if err != nil {
		t.Fatal(err)
	}
	report(t, unexcused(wrongMethodCounts(packages, maxMethods, largeTypes), nil))
}

// wrongMethodCounts finds the unlisted types with more than limit methods, and the entries of listed that are not exact.
func wrongMethodCounts(packages []*typed, limit int, listed map[string]int) (found []finding) {
	counts := methodCounts(packages)
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		if most := max(limit, listed[name]); counts[name] > most {
			text := fmt.Sprintf("%s has %d methods, the limit is %d: move a job into a type of its own", name, counts[name], most)
			found = append(found, finding{what: "too many", text: text})
		}
	}

	for _, name := range slices.Sorted(maps.Keys(listed)) {
		switch n := counts[name]; {
		case n <= limit:
			found = append(found, finding{what: "remove", text: fmt.Sprintf("%s has %d methods: remove it from largeTypes", name, n)})
		case n < listed[name]:
			found = append(found, finding{what: "lower", text: fmt.Sprintf("%s has %d methods: lower its count in largeTypes", name, n)})
		}
	}
	return found
}

// methodCounts returns the number of methods that each type declares, by "package.Type".
func methodCounts(packages []*typed) map[string]int {
	counts := map[string]int{}
	for _, p := range packages {
		scope := p.Types.Scope()
		for _, name := range scope.Names() {
			object, isType := scope.Lookup(name).(*types.TypeName)
			if isType && !object.IsAlias() {
				counts[p.Name()+"."+name] = object.Type().(*types.Named).NumMethods()
			}
		}
	}
	return counts
}

func TestArchMethodCountsDetectsViolations(t *testing.T) {
	packages := []*typed{fixture(t, `package fixture

type large struct{}

func (large) A()  {}
func (*large) b() {}
func (*large) c() {}

type alias = large

type outer struct{ large }

var value large
`)}

	wantFindings(t, wrongMethodCounts(packages, 3, nil))
	wantFindings(t, wrongMethodCounts(packages, 2, nil), "too many")
	wantFindings(t, wrongMethodCounts(packages, 1, map[string]int{"fixture.large": 3}))
	wantFindings(t, wrongMethodCounts(packages, 1, map[string]int{"fixture.large": 2}), "too many")
	wantFindings(t, wrongMethodCounts(packages, 1, map[string]int{"fixture.large": 4}), "lower")
	wantFindings(t, wrongMethodCounts(packages, 3, map[string]int{"fixture.large": 4}), "remove")
	wantFindings(t, wrongMethodCounts(packages, 3, map[string]int{"fixture.gone": 4}), "remove")
}

func TestArchLineWidth(t *testing.T) {
	list, err := os.ReadFile("../lint-exempt")
	if err != nil {
		t.Fatal(err)
	}
	exempt := strings.Split(string(list), "\n")

	for _, file := range productFiles(t) {
		if !slices.Contains(exempt, file.path) {
			report(t, unexcused(wideLines(file), nil))
		}
	}
}

// wideLines finds the lines with more than maxColumns columns.
func wideLines(file sourceFile) (found []finding) {
	for i, line := range strings.Split(file.text, "\n") {
		columns := utf8.RuneCountInString(line) + (tabColumns-1)*strings.Count(line, "\t")
		if columns > maxColumns {
			found = append(found, finding{file.path, i + 1, "width", fmt.Sprintf("line has %d columns, the limit is %d", columns, maxColumns)})
		}
	}
	return found
}

func TestArchLineWidthDetectsViolations(t *testing.T) {
	for _, widest := range []string{strings.Repeat("x", 159), strings.Repeat("µ", 159), "\t\t" + strings.Repeat("x", 151)} {
		wantFindings(t, wideLines(sourceFile{"fixture.go", widest + "\n" + widest}))
		wantFindings(t, wideLines(sourceFile{"fixture.go", widest + "\n" + widest + "x"}), "width")
	}
}
