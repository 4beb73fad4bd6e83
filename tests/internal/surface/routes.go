package surface

import (
	"go/ast"
	"go/types"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/gosource"
)

// ControlRoutes returns the routes, with their parameters and the fields of their requests and answers.
func ControlRoutes(p *gosource.Typed) (lines []string) {
	answer := func(route string, e ast.Expr) {
		if t := p.Info.TypeOf(e); isAnswer(t) {
			lines = append(lines, fields("route "+route+" answer ", "json", t)...)
		}
	}

	add := func(route string, handler ast.Node) {
		lines = append(lines, "route "+route)
		follow(p, handler, func(n ast.Node) {
			switch name, args := gosource.CallOf(n); {
			case strings.HasSuffix(name, ".Query().Get"):
				lines = append(lines, "route "+route+" ?"+p.Text(args[0]))
			case name == "withBody":
				body := p.Info.TypeOf(args[1]).(*types.Signature).Params().At(2)
				lines = append(lines, fields("route "+route+" request ", "json", body.Type())...)
			case name == "read": // 0.5.0 and older
				lines = append(lines, fields("route "+route+" request ", "json", p.Info.TypeOf(args[1]))...)
			case name == "answer", name == "respond":
				answer(route, args[1])
			case name == "json.MarshalIndent" && route == "/": // the error response, which any route may return
				answer(route, args[0])
			}
		})
	}

	var lists []ast.Expr // entries of the map literal that the enclosing loop ranges over
	p.Each(func(n ast.Node) bool {
		if loop, ok := n.(*ast.RangeStmt); ok {
			if table, ok := loop.X.(*ast.CompositeLit); ok {
				lists = table.Elts
			}
		}
		name, args := gosource.CallOf(n)
		if !strings.HasSuffix(name, ".HandleFunc") && !strings.HasSuffix(name, ".Handle") || len(args) != 2 {
			return true
		}

		if route := p.Text(args[0]); route != "" {
			add(route, args[1])
		} else if sum, ok := args[0].(*ast.BinaryExpr); ok {
			for _, list := range lists {
				if pair, ok := list.(*ast.KeyValueExpr); ok {
					route := p.Text(sum.X) + p.Text(pair.Key)
					add(route, args[1])
					for n := range ast.Preorder(pair.Value) {
						if result, ok := n.(*ast.ReturnStmt); ok && len(result.Results) == 1 {
							answer(route, result.Results[0])
						}
					}
				}
			}
		}
		return true
	})
	return lines
}

// webRoutes returns the web UI's routes, excluding static files, and the fields of its repair and serial monitor
// messages. It returns nil for releases that predate those messages.
func (s *Tree) webRoutes(t *testing.T) (lines []string) {
	t.Helper()
	const web = "cmd/serialspan/internal/web"
	if _, ok := s.packages[gosource.Module+"/"+web]; !ok {
		return nil
	}

	p := s.Typed(t, web)
	for name, message := range map[string]string{
		"repairTarget": "repair request", "repairResult": "repair answer", "tabRequest": "monitor request", "tabMessage": "monitor answer",
	} {
		if found := p.Types.Scope().Lookup(name); found != nil {
			lines = append(lines, fields("web "+message+" ", "json", found.Type())...)
		}
	}
	if len(lines) == 0 {
		return nil
	}

	p.Each(func(n ast.Node) bool {
		if name, args := gosource.CallOf(n); strings.HasSuffix(name, ".HandleFunc") && p.Text(args[0]) != "" {
			lines = append(lines, "web "+p.Text(args[0]))
		}
		return true
	})
	return lines
}
