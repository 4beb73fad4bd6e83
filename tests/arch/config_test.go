package arch

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"
)

func TestArchConfigs(t *testing.T) {
	report(t, unexcused(forgotten(program(t)), nil))
}

// forgotten finds fields of exported …Config structs that are undocumented or never read. A mention in the
// struct's comment counts as documentation, and a read in withDefaults does not count as a read. The comments in
// package configs are checked by that package's own tests.
func forgotten(packages []*typed) []finding {
	var found []finding
	// Use string keys, because an importing package gets a different types.Var for the same field from the build
	// cache.
	read := map[string]bool{}
	for _, p := range packages {
		p.readFields(func(v *types.Var) { read[fieldKey(v)] = true })
	}

	for _, p := range packages {
		p.Each(func(n ast.Node) bool {
			d, ok := n.(*ast.GenDecl)
			if !ok || d.Tok != token.TYPE {
				return true
			}
			for _, spec := range d.Specs {
				spec := spec.(*ast.TypeSpec)
				s, ok := spec.Type.(*ast.StructType)
				if !ok || !spec.Name.IsExported() || !strings.HasSuffix(spec.Name.Name, "Config") {
					continue
				}

				doc := d.Doc.Text() + spec.Doc.Text()
				for _, f := range s.Fields.List {
					for _, name := range f.Names {
						what := spec.Name.Name + "." + name.Name
						if p.Name() != "configs" && f.Doc == nil && f.Comment == nil && !strings.Contains(doc, name.Name) {
							found = append(found, p.find(name, what, "%s has no comment: say its default and unit", what))
						}
						if v := p.Info.Defs[name].(*types.Var); name.IsExported() && !read[fieldKey(v)] {
							found = append(found, p.find(name, what, "%s is read by nothing", what))
						}
					}
				}
			}
			return false
		})
	}

	return found
}

// fieldKey identifies a field across packages by its package path, name and type.
func fieldKey(v *types.Var) string {
	return fmt.Sprint(v.Pkg().Path(), ".", v.Name(), " ", v.Type())
}

// readFields calls each for every read of a struct field outside withDefaults and setDefaults.
func (p *typed) readFields(each func(*types.Var)) {
	for _, f := range p.Files {
		for _, d := range f.Decls {
			if d, ok := d.(*ast.FuncDecl); ok && slices.Contains([]string{"withDefaults", "setDefaults"}, d.Name.Name) {
				continue
			}

			set := map[ast.Expr]bool{}
			ast.Inspect(d, func(n ast.Node) bool {
				switch n := n.(type) {
				case *ast.AssignStmt:
					for _, l := range n.Lhs {
						set[ast.Unparen(l)] = true
					}
				case *ast.SelectorExpr:
					if v, ok := p.Info.Uses[n.Sel].(*types.Var); ok && v.IsField() && !set[n] {
						each(v)
					}
				}
				return true
			})
		}
	}
}

func TestArchConfigsDetectsViolations(t *testing.T) {
	p := fixture(t, `package fixture

// ThingConfig is what a thing needs. Self must be set.
type ThingConfig struct {
	Self   int
	Used   int // default 7
	Bare   int
	Unread int // default 8
	OnlySet, OnlyDefault int // default 9
}

func (c ThingConfig) withDefaults() ThingConfig {
	if c.OnlyDefault == 0 {
		c.OnlyDefault = 9
	}
	return c
}

func use(c ThingConfig) int {
	c.OnlySet = 3
	return c.Self + c.Used + c.Bare
}
`)
	wantFindings(t, forgotten([]*typed{p}), "ThingConfig.Bare", "ThingConfig.Unread", "ThingConfig.OnlySet", "ThingConfig.OnlyDefault")
}
