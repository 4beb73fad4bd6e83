package arch

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/gosource"
)

// namedIdentifier matches a word in backquotes that may be a Go identifier, with or without qualifiers.
var namedIdentifier = regexp.MustCompile("`([A-Za-z][A-Za-z0-9]*(?:\\.[A-Za-z][A-Za-z0-9]*)*)`")

// declarations holds the names that a package declares, including its own name, its fields and its methods.
type declarations map[string]bool

func (d declarations) add(file *ast.File) {
	d[file.Name.Name] = true
	ast.Inspect(file, func(n ast.Node) bool {
		var names []*ast.Ident
		switch n := n.(type) {
		case *ast.FuncDecl:
			names = append(names, n.Name)
		case *ast.TypeSpec:
			names = append(names, n.Name)
		case *ast.ValueSpec:
			names = n.Names
		case *ast.Field:
			names = n.Names
		case *ast.BlockStmt:
			return false
		}

		for _, name := range names {
			d[name.Name] = true
		}
		return true
	})
}

// missingIdentifiers returns the identifiers in text whose parts no single package declares. A word without a capital
// letter is taken for a key or a command.
func missingIdentifiers(text string, packages []declarations) (names []string) {
	for _, m := range namedIdentifier.FindAllStringSubmatch(text, -1) {
		parts := strings.Split(m[1], ".")
		declaresAll := func(d declarations) bool {
			return !slices.ContainsFunc(parts, func(part string) bool { return !d[part] })
		}

		isGo := m[1] != strings.ToLower(m[1]) && parts[0] != "os"
		if isGo && !slices.ContainsFunc(packages, declaresAll) {
			names = append(names, m[1])
		}
	}
	return names
}

func TestArchitectureNamesExistingIdentifiers(t *testing.T) {
	var packages []declarations
	for _, p := range gosource.Packages(t) {
		if !p.Ours() {
			continue
		}

		declared := declarations{}
		paths, _ := filepath.Glob(filepath.Join("../..", p.Name(), "*.go")) // the pattern is valid
		for _, path := range paths {
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			declared.add(file)
		}
		packages = append(packages, declared)
	}

	text, err := os.ReadFile("../../docs/development/architecture.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range missingIdentifiers(string(text), packages) {
		t.Errorf("architecture.md mentions %s, which no package declares", name)
	}

	const sample = "`Use.SendStamped`, `publish.radioKinds`, `Mesh.SendStamped`, `log.level` and `os.Geteuid`"
	if got, want := missingIdentifiers(sample, packages), []string{"publish.radioKinds", "Mesh.SendStamped"}; !slices.Equal(got, want) {
		t.Errorf("the missing identifiers of the sample are %q, want %q", got, want)
	}
}
