package arch

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/internal/gosource"
)

// documentedCode is a constant of mesh/problem/codes.go, with the parts of its comment.
type documentedCode struct {
	section, name, code, meaning, next string
}

// documentedCodes omits the deprecated constants, which remain only because the Go API promises them.
func documentedCodes(t *testing.T) (codes []documentedCode) {
	file, err := parser.ParseFile(token.NewFileSet(), "../../mesh/problem/codes.go", nil, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}

	oneLine := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	for _, decl := range file.Decls {
		group := decl.(*ast.GenDecl)
		for _, spec := range group.Specs {
			constant := spec.(*ast.ValueSpec)
			if strings.HasPrefix(constant.Doc.Text(), "Deprecated: ") {
				continue
			}

			meaning, next, _ := strings.Cut(constant.Doc.Text(), "\nNext: ")
			codes = append(codes, documentedCode{
				section: strings.TrimSuffix(group.Doc.Text(), ".\n"),
				name:    constant.Names[0].Name,
				code:    strings.Trim(constant.Values[0].(*ast.BasicLit).Value, `"`),
				meaning: oneLine(meaning),
				next:    oneLine(next),
			})
		}
	}
	return codes
}

// Every problem code must be unique, belong to a known area, be used in the code, and have a meaning and a next step.
func TestArchProblemCodes(t *testing.T) {
	used := map[string]bool{}
	for _, p := range gosource.Packages(t) {
		if !p.Ours() {
			continue
		}
		eachFile(t, p, func(_ *token.FileSet, file *ast.File) {
			for n := range ast.Preorder(file) {
				if n, ok := n.(*ast.SelectorExpr); ok && fmt.Sprint(n.X) == "problem" {
					used[n.Sel.Name] = true
				}
			}
		})
	}

	seen := map[string]bool{}
	for _, c := range documentedCodes(t) {
		if problem.Code(c.code).Rank() < 0 {
			t.Errorf("%s does not start with an area listed in mesh/problem/code.go", c.code)
		}
		if !used[c.name] {
			t.Errorf("nothing reports problem.%s", c.name)
		}
		if c.meaning == "" || c.next == "" {
			t.Errorf(`the comment of problem.%s needs its meaning, and a line that starts with "Next: "`, c.name)
		}
		if seen[c.code] {
			t.Errorf("two constants have the code %s", c.code)
		}
		seen[c.code] = true
	}
}

// The sections of the page of problem codes are generated. Its introduction is not.
func TestArchProblemReference(t *testing.T) {
	const path = "../../docs/reference/problem-codes.md"
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	want, _, _ := strings.Cut(string(page), "\n## ")
	section := ""
	for _, c := range documentedCodes(t) {
		if c.section != section {
			section = c.section
			want += "\n## " + section + "\n\n| code | meaning | next step |\n|---|---|---|\n"
		}
		want += fmt.Sprintf("| `%s` | %s | %s |\n", c.code, c.meaning, c.next)
	}

	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if string(page) != want {
		t.Error("problem-codes.md differs from the comments in mesh/problem/codes.go; edit those, and run this test with -update")
	}
}
