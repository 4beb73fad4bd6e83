package arch

import (
	"fmt"
	"go/ast"
	"go/token"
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
