package surface

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/tests/internal/gosource"
)

// follow visits the nodes under root, and those of every function in the package that they refer to.
func follow(p *gosource.Typed, root ast.Node, visit func(ast.Node)) {
	functions := map[types.Object]*ast.FuncDecl{}
	for _, file := range p.Files {
		for _, d := range file.Decls {
			if d, ok := d.(*ast.FuncDecl); ok && commandIn(p, d) == "" {
				functions[p.Info.Defs[d.Name]] = d
			}
		}
	}

	var inspect func(ast.Node) bool
	inspect = func(n ast.Node) bool {
		if name, ok := n.(*ast.Ident); ok {
			if d := functions[p.Info.Uses[name]]; d != nil {
				delete(functions, p.Info.Uses[name])
				ast.Inspect(d, inspect)
			}
		}
		visit(n)
		return true
	}
	ast.Inspect(root, inspect)
}

// commandIn returns the name of the CLI command that a function defines, or "" if there is none.
func commandIn(p *gosource.Typed, d *ast.FuncDecl) (name string) {
	for n := range ast.Preorder(d) {
		var key, value ast.Expr
		switch n := n.(type) {
		case *ast.KeyValueExpr:
			key, value = n.Key, n.Value
		case *ast.AssignStmt:
			key, value = n.Lhs[0], n.Rhs[0]
		}
		if key == nil || !slices.Contains([]string{"use", "Use", "c.Use"}, types.ExprString(key)) {
			continue
		}
		for part := range ast.Preorder(value) {
			if e, ok := part.(ast.Expr); ok && name == "" {
				name, _, _ = strings.Cut(p.Text(e), " ")
			}
		}
	}
	return name
}

// isAnswer reports whether t is the type of a command's JSON output, or of a route's response.
func isAnswer(t types.Type) bool {
	return strings.HasSuffix(t.String(), "Answer") || t.String() == gosource.Module+"/bridge/client.HostReport"
}

// jsonOfCommands returns the fields of each command's JSON output.
func jsonOfCommands(p *gosource.Typed) (lines []string) {
	p.Each(func(n ast.Node) bool {
		d, ok := n.(*ast.FuncDecl)
		if !ok || commandIn(p, d) == "" {
			return !ok
		}
		add := func(t types.Type) {
			if isAnswer(t) {
				lines = append(lines, fields("json "+commandIn(p, d)+" ", "json", t)...)
			}
		}

		follow(p, d, func(n ast.Node) {
			if name, args := gosource.CallOf(n); strings.HasSuffix(name, ".printJSON") || strings.HasPrefix(name, "json.Marshal") {
				add(p.Info.TypeOf(args[0]))
			} else if name == "printAnswer" {
				add(p.Info.TypeOf(args[2]))
			} else if index, ok := n.(*ast.IndexExpr); ok && types.ExprString(index.X) == "listing" {
				add(p.Info.TypeOf(index.Index))
			}
		})
		return false
	})
	return lines
}
