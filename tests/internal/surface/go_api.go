package surface

import (
	"cmp"
	"go/ast"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"

	"github.com/serialspan/serialspan/tests/internal/gosource"
)

// These lists define the promised Go API, as docs/go-packages.md describes it. A name has the form package.Name or
// package.Type.Member. The promise extends to the types that a promised name reaches, with their constants and aliases.
var (
	// wholePackages are promised with all their exported names, unless those are deprecated or in forTheAgent.
	wholePackages = []string{"bridge/capture", "bridge/client", "bridge/line"}
	forTheAgent   = []string{"bridge/client.Config.Sessions", "bridge/client.Client.UseConfig", "bridge/client.Client.Attached"}

	// singleNames are the problem codes, and what the package comments and examples of mesh and meshtest use. If a
	// member of a type is listed, the type's other members are not promised.
	singleNames = []string{
		"mesh/problem.Code", "mesh/identity.NewSecret",
		"mesh.OpenStore", "mesh.ListenUDP", "mesh.New", "mesh.Store.Close",
		"mesh.Mesh.Run", "mesh.Mesh.Dial", "mesh.Mesh.Accept", "mesh.Mesh.Self", "mesh.Mesh.Watch", "mesh.Mesh.Members",
		"mesh/meshtest.New", "mesh/meshtest.Network.Start", "mesh/meshtest.Network.WaitFor", "mesh/meshtest.Node.State",
	}
)

// GoAPI is the part of a revision's Go packages that later revisions must stay compatible with.
type GoAPI struct {
	tree     *Tree
	names    map[string]bool // the promised names at package level
	excluded map[string]bool // the deprecated names, and forTheAgent
}

// GoAPI returns the revision's promised Go API.
func (s *Tree) GoAPI(t *testing.T) *GoAPI {
	t.Helper()
	a := &GoAPI{tree: s, names: map[string]bool{}, excluded: map[string]bool{}}
	for _, name := range forTheAgent {
		a.excluded[name] = true
	}
	for _, pkg := range wholePackages {
		for _, name := range deprecatedNames(s.Typed(t, pkg).Files) {
			a.excluded[pkg+"."+name] = true
		}
	}

	for _, pkg := range wholePackages {
		for _, object := range exportedObjects(s.API(t, pkg)) {
			a.add(object)
		}
	}
	for _, name := range singleNames {
		parts := strings.Split(name, ".")
		object := s.API(t, parts[0]).Scope().Lookup(parts[1])
		if object == nil {
			t.Fatalf("%s has no %s", s.dir, name)
		}
		a.add(object)
	}

	for _, pkg := range s.Public() {
		for _, object := range exportedObjects(s.API(t, pkg)) {
			if a.isConstantOrAliasOfPromisedType(object) {
				a.add(object)
			}
		}
	}
	return a
}

// Has reports whether a name is promised. It does not check that a member exists.
func (a *GoAPI) Has(name string) bool {
	parts := strings.Split(name, ".")
	outer := parts[0] + "." + parts[1]
	if !a.names[outer] || a.excluded[name] {
		return false
	}

	listsMembers := slices.ContainsFunc(singleNames, func(listed string) bool { return strings.HasPrefix(listed, outer+".") })
	return name == outer || !listsMembers || slices.Contains(singleNames, name)
}

// BrokenBy returns the incompatible changes to promised names in a later revision, sorted. apidiff does not look into
// the types of other packages, so each package with a promised name is compared, even an internal one. moved has the new
// paths of internal packages. No program can import those, so it does not notice a move.
func (a *GoAPI) BrokenBy(t *testing.T, later *Tree, moved map[string]string) (changes []string) {
	t.Helper()
	packages := map[string]bool{}
	for name := range a.names {
		pkg, _, _ := strings.Cut(name, ".")
		packages[pkg] = true
	}

	for pkg := range packages {
		now := later.API(t, cmp.Or(moved[pkg], pkg))
		if now == nil {
			changes = append(changes, pkg+": package removed")
			continue
		}
		for _, c := range apidiff.Changes(a.tree.API(t, pkg), now).Changes {
			if !c.Compatible && a.Has(pkg+"."+subjectOf(c.Message)) && !isOnlyMove(c.Message, moved) {
				changes = append(changes, pkg+": "+c.Message)
			}
		}
	}

	slices.Sort(changes)
	return changes
}

// isOnlyMove reports whether a message of apidiff says no more than that a type's package has moved.
func isOnlyMove(message string, moved map[string]string) bool {
	_, change, _ := strings.Cut(message, ": changed from ")
	before, after, isChange := strings.Cut(change, " to ")
	renamed := before
	for from, to := range moved {
		renamed = strings.ReplaceAll(renamed, from+".", to+".")
	}
	return isChange && renamed != before && renamed == after
}

var (
	promotedMethod = regexp.MustCompile(`^\S*\.(\w+), method set of \*?(\w+)`) // (*inner).Method, method set of *Type: …
	nameAndMember  = regexp.MustCompile(`^\(?\*?(\w*)(?:\[.*?\])?\)?(\.\w+)?`) // (*Type).Method: …
)

// subjectOf returns the Name or Type.Member that a message of apidiff is about.
func subjectOf(message string) string {
	if m := promotedMethod.FindStringSubmatch(message); m != nil {
		return m[2] + "." + m[1]
	}
	m := nameAndMember.FindStringSubmatch(message)
	return m[1] + m[2]
}

// add promises an object at package level, and everything that it reaches.
func (a *GoAPI) add(object types.Object) {
	if object.Pkg() == nil || !gosource.Below(gosource.Module, object.Pkg().Path()) {
		return
	}
	name := nameOf(object)
	if a.names[name] || a.excluded[name] {
		return
	}
	a.names[name] = true

	named, isNamed := object.Type().(*types.Named)
	if !isNamed || named.Obj() != object {
		a.reach(object.Type())
		return
	}

	var members []types.Object
	for method := range types.NewMethodSet(types.NewPointer(named)).Methods() {
		members = append(members, method.Obj())
	}
	if structure, ok := named.Underlying().(*types.Struct); ok {
		for field := range structure.Fields() {
			members = append(members, field)
		}
	} else {
		a.reach(named.Underlying())
	}
	for _, member := range members {
		if member.Exported() && a.Has(name+"."+member.Name()) {
			a.reach(member.Type())
		}
	}
}

// reach promises the module's named types that are reachable from a value of type t.
func (a *GoAPI) reach(t types.Type) {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		for argument := range t.TypeArgs().Types() {
			a.reach(argument)
		}
		a.add(t.Obj())
	case *types.Struct:
		for field := range t.Fields() {
			if field.Exported() {
				a.reach(field.Type())
			}
		}
	case *types.Interface:
		for method := range t.Methods() {
			a.reach(method.Type())
		}
	case *types.Signature:
		for _, v := range slices.Concat(slices.Collect(t.Params().Variables()), slices.Collect(t.Results().Variables())) {
			a.reach(v.Type())
		}
	case *types.Map:
		a.reach(t.Key())
		a.reach(t.Elem())
	case interface{ Elem() types.Type }:
		a.reach(t.Elem())
	}
}

func (a *GoAPI) isConstantOrAliasOfPromisedType(object types.Object) bool {
	switch object.(type) {
	case *types.Const, *types.TypeName:
		named, ok := types.Unalias(object.Type()).(*types.Named)
		return ok && named.Obj().Pkg() != nil && a.names[nameOf(named.Obj())]
	}
	return false
}

func nameOf(object types.Object) string {
	return strings.TrimPrefix(object.Pkg().Path(), gosource.Module+"/") + "." + object.Name()
}

func exportedObjects(p *types.Package) (objects []types.Object) {
	for _, name := range p.Scope().Names() {
		if object := p.Scope().Lookup(name); object.Exported() {
			objects = append(objects, object)
		}
	}
	return objects
}

// deprecatedNames returns each Name and Type.Member whose comment marks it as deprecated.
func deprecatedNames(files []*ast.File) (names []string) {
	note := func(prefix string, idents []*ast.Ident, comments ...*ast.CommentGroup) {
		if slices.ContainsFunc(comments, func(c *ast.CommentGroup) bool { return strings.Contains("\n"+c.Text(), "\nDeprecated: ") }) {
			for _, ident := range idents {
				names = append(names, prefix+ident.Name)
			}
		}
	}

	for _, file := range files {
		for _, decl := range file.Decls {
			if function, ok := decl.(*ast.FuncDecl); ok {
				prefix := ""
				if function.Recv != nil {
					prefix = strings.TrimPrefix(types.ExprString(function.Recv.List[0].Type), "*") + "."
				}
				note(prefix, []*ast.Ident{function.Name}, function.Doc)
				continue
			}

			group := decl.(*ast.GenDecl)
			for _, spec := range group.Specs {
				switch spec := spec.(type) {
				case *ast.ValueSpec:
					note("", spec.Names, group.Doc, spec.Doc)
				case *ast.TypeSpec:
					note("", []*ast.Ident{spec.Name}, group.Doc, spec.Doc)
					if structure, ok := spec.Type.(*ast.StructType); ok {
						for _, field := range structure.Fields.List {
							note(spec.Name.Name+".", field.Names, field.Doc)
						}
					}
				}
			}
		}
	}
	return names
}
