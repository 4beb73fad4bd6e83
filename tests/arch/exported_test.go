package arch

import (
	"go/ast"
	"go/types"
	"os"
	"slices"
	"strings"
	"testing"
)

const exportedFile = "testdata/exported.txt"

// A release freezes every exported name outside internal/. So the packages that only the agent uses must not gain one
// by accident.
func TestArchExportedNames(t *testing.T) {
	list, err := os.ReadFile(exportedFile)
	if err != nil {
		t.Fatal(err)
	}
	report(t, unexcused(changedExports(program(t), string(list)), nil))
}

// changedExports compares the exported names of the packages marked agentOnly with the text of exportedFile.
func changedExports(packages []*typed, list string) (found []finding) {
	var exported []string
	for _, p := range packages {
		if slices.ContainsFunc(p.Files, saysAgentOnly) {
			exported = append(exported, exportedNames(p)...)
		}
	}
	listed := slices.DeleteFunc(strings.Split(list, "\n"), func(line string) bool { return line == "" || line[0] == '#' })

	for _, name := range exported {
		if !slices.Contains(listed, name) {
			text := name + " is a new exported name: unexport it, move it below an internal/ folder, or add it to tests/arch/" + exportedFile
			found = append(found, finding{what: "+" + name, text: text})
		}
	}
	for _, name := range listed {
		if !slices.Contains(exported, name) {
			text := name + " is gone: restore it if it was released, or else remove it from tests/arch/" + exportedFile
			found = append(found, finding{what: "-" + name, text: text})
		}
	}
	return found
}

// saysAgentOnly reports whether the file's package comment contains agentOnly.
func saysAgentOnly(file *ast.File) bool {
	return strings.Contains(strings.Join(strings.Fields(file.Doc.Text()), " "), agentOnly)
}

// exportedNames returns a package's names as "package.Name", and the fields and methods of its types as
// "package.Type.Name". An alias counts like a type of the package.
func exportedNames(p *typed) (names []string) {
	scope := p.Types.Scope()
	for _, name := range scope.Names() {
		object := scope.Lookup(name)
		if !object.Exported() {
			continue
		}

		name = p.Name() + "." + name
		names = append(names, name)
		if _, isType := object.(*types.TypeName); isType {
			names = slices.Concat(names, exportedFields(name, object.Type()), exportedMethods(name, object.Type()))
		}
	}
	return names
}

// exportedFields returns the exported fields of t, including those of unexported embedded types and of unnamed structs.
func exportedFields(prefix string, t types.Type) (names []string) {
	if pointer, ok := t.(*types.Pointer); ok {
		t = pointer.Elem()
	}
	structure, ok := t.Underlying().(*types.Struct)
	if !ok {
		return nil
	}

	for field := range structure.Fields() {
		switch name := prefix + "." + field.Name(); {
		case field.Exported():
			names = append(names, name)
			if unnamed, ok := field.Type().(*types.Struct); ok {
				names = append(names, exportedFields(name, unnamed)...)
			}
		case field.Embedded():
			names = append(names, exportedFields(prefix, field.Type())...)
		}
	}
	return names
}

// exportedMethods returns the exported methods of t, including those of embedded types.
func exportedMethods(prefix string, t types.Type) (names []string) {
	if !types.IsInterface(t) {
		t = types.NewPointer(t)
	}
	for method := range types.NewMethodSet(t).Methods() {
		if method.Obj().Exported() {
			names = append(names, prefix+"."+method.Obj().Name())
		}
	}
	return names
}

func TestArchExportedNamesDetectsViolations(t *testing.T) {
	const source = `package fixture

const Constant, hidden = 1, 2

func Function() {}

type Interface interface{ Method() }

type Struct struct {
	Field, hidden int
	Unnamed       struct{ Field int }
	*embedded
}

func (*Struct) Method() {}
func (*Struct) method() {}

type embedded struct{ Inner int }

func (embedded) Promoted() {}

type Wrapper = embedded
`
	const list = `# a comment

fixture.Constant
fixture.Function
fixture.Interface
fixture.Interface.Method
fixture.Struct
fixture.Struct.Field
fixture.Struct.Inner
fixture.Struct.Method
fixture.Struct.Promoted
fixture.Struct.Unnamed
fixture.Struct.Unnamed.Field
fixture.Wrapper
fixture.Wrapper.Inner
fixture.Wrapper.Promoted
`
	marked := []*typed{fixture(t, "// "+agentOnly+"\n"+source)}
	wantFindings(t, changedExports(marked, list))
	wantFindings(t, changedExports(marked, list+"fixture.Gone\n"), "-fixture.Gone")
	for _, name := range strings.Fields(strings.TrimPrefix(list, "# a comment")) {
		wantFindings(t, changedExports(marked, strings.Replace(list, name+"\n", "", 1)), "+"+name)
	}

	unmarked := []*typed{fixture(t, source)}
	wantFindings(t, changedExports(unmarked, ""))
}
