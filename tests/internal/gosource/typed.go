package gosource

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
)

// Typed is a parsed and type-checked package, excluding its test files.
type Typed struct {
	Listed
	Types *types.Package
	Fset  *token.FileSet
	Files []*ast.File
	Info  *types.Info
}

// TypeCheck parses and type-checks a package. sources maps file names to their contents.
func TypeCheck(l Listed, sources map[string]string, all map[string]Listed) (*Typed, error) {
	p := &Typed{Listed: l, Fset: token.NewFileSet(), Info: &types.Info{
		Types: map[ast.Expr]types.TypeAndValue{}, Defs: map[*ast.Ident]types.Object{}, Uses: map[*ast.Ident]types.Object{},
		Selections: map[*ast.SelectorExpr]*types.Selection{},
	}}
	for _, name := range slices.Sorted(maps.Keys(sources)) {
		f, err := parser.ParseFile(p.Fset, filepath.Join(l.Dir, name), sources[name], parser.ParseComments)
		if err != nil {
			return nil, err
		}
		p.Files = append(p.Files, f)
	}

	exports := func(path string) (io.ReadCloser, error) { return os.Open(all[path].Export) }
	config := types.Config{Importer: importer.ForCompiler(p.Fset, "gc", exports)}
	var err error
	if p.Types, err = config.Check(l.ImportPath, p.Fset, p.Files, p.Info); err != nil {
		return nil, fmt.Errorf("check types of %s: %w", l.Name(), err)
	}
	return p, nil
}

// Each visits all nodes of the package.
func (p *Typed) Each(visit func(ast.Node) bool) {
	for _, f := range p.Files {
		ast.Inspect(f, visit)
	}
}

// Text returns the value of a string constant, "" for any other expression.
func (p *Typed) Text(e ast.Expr) string {
	if value := p.Info.Types[e].Value; value != nil && value.Kind() == constant.String {
		return constant.StringVal(value)
	}
	return ""
}

// CallOf returns the name of the function that n calls and the arguments, or "" if n is not a call with arguments.
func CallOf(n ast.Node) (name string, args []ast.Expr) {
	if call, ok := n.(*ast.CallExpr); ok && len(call.Args) > 0 {
		return types.ExprString(call.Fun), call.Args
	}
	return "", nil
}
