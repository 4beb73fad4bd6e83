package arch

import (
	"go/ast"
	"go/token"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/internal/gosource"
)

// Every problem code must belong to a known area, be used in the code, and have exactly one row in the reference
// page with a meaning and a next step. The page must list no other codes.
func TestArchProblemCodes(t *testing.T) {
	codes, used := map[string]string{}, map[string]bool{} // keyed by constant name
	for _, p := range gosource.Packages(t) {
		if !p.Ours() {
			continue
		}
		eachFile(t, p, func(_ *token.FileSet, file *ast.File) {
			ast.Inspect(file, func(n ast.Node) bool {
				switch n := n.(type) {
				case *ast.ValueSpec:
					if kind, ok := n.Type.(*ast.Ident); ok && kind.Name == "Code" && p.Name() == "mesh/problem" {
						codes[n.Names[0].Name] = strings.Trim(n.Values[0].(*ast.BasicLit).Value, `"`)
					}
				case *ast.SelectorExpr:
					if x, ok := n.X.(*ast.Ident); ok && x.Name == "problem" {
						used[n.Sel.Name] = true
					}
				}
				return true
			})
		})
	}

	page, err := os.ReadFile("../../docs/reference/problem-codes.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := map[string]int{}
	for _, row := range regexp.MustCompile("(?m)^\\| `([a-z0-9]+-[a-z0-9-]+)` \\|(.*)\\|(.*)\\|$").FindAllStringSubmatch(string(page), -1) {
		code, meaning, next := row[1], strings.TrimSpace(row[2]), strings.TrimSpace(row[3])
		rows[code]++
		if meaning == "" || next == "" {
			t.Errorf("docs/reference/problem-codes.md has an empty cell for %s; give its meaning and a next step", code)
		}
	}

	if len(codes) == 0 {
		t.Fatal("mesh/problem has no codes")
	}
	for name, code := range codes {
		if problem.Code(code).Rank() < 0 {
			t.Errorf("%s does not start with an area listed in mesh/problem/codes.go", code)
		}
		if !used[name] {
			t.Errorf("nothing reports problem.%s", name)
		}
		if rows[code] != 1 {
			t.Errorf("docs/reference/problem-codes.md has %d rows for %s, want one; or two constants have that code", rows[code], code)
		}
		delete(rows, code)
	}

	for code := range rows {
		t.Errorf("docs/reference/problem-codes.md has a row for the unknown code %s", code)
	}
}
