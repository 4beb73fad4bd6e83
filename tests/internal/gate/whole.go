package main

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/tests/scope"
)

// wholeTest describes an end-to-end test in ./tests.
type wholeTest struct {
	name     string
	parallel bool // starts with t.Parallel(); other tests run alone
	seeded   bool // uses package seeds
}

// findWholeTests parses the test files in dir, and returns the tests that make test does not run, longest first.
func findWholeTests(dir string) ([]wholeTest, error) {
	names, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	if err != nil {
		return nil, err
	}

	plain := regexp.MustCompile(scope.Plain)
	var tests []wholeTest
	for _, name := range names {
		err := eachFunction(name, func(f *ast.FuncDecl) {
			if isTest(f.Name.Name) && !plain.MatchString(f.Name.Name) {
				tests = append(tests, describe(f))
			}
		})
		if err != nil {
			return nil, err
		}
	}

	first := slices.Concat(longest, light, building)
	rank := func(t wholeTest) uint { return uint(slices.Index(first, t.name)) } // unlisted tests (-1) sort last
	slices.SortStableFunc(tests, func(a, b wholeTest) int { return cmp.Compare(rank(a), rank(b)) })
	return tests, nil
}

// testFunction is a function in the test files of the package in dir.
type testFunction struct{ dir, name string }

// findFunctions returns the functions in test files under root, in all modules, whose names satisfy isWanted.
func findFunctions(root string, isWanted func(name string) bool) (found []testFunction, err error) {
	err = filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && path != root && (strings.HasPrefix(entry.Name(), ".") || entry.Name() == "testdata" || entry.Name() == "node_modules"):
			return fs.SkipDir
		case !strings.HasSuffix(path, "_test.go"):
			return nil
		}
		return eachFunction(path, func(f *ast.FuncDecl) {
			if isWanted(f.Name.Name) {
				found = append(found, testFunction{filepath.Dir(path), f.Name.Name})
			}
		})
	})
	return found, err
}

// findFullSizePackages returns the packages that have a full-size test.
func findFullSizePackages(packages []string) ([]string, error) {
	tests, err := findFunctions(".", func(name string) bool { return isTest(name) && strings.Contains(name, scope.FullSize) })
	hasNone := func(name string) bool {
		return !slices.ContainsFunc(tests, func(t testFunction) bool { return t.dir == filepath.Clean(name) })
	}
	return slices.DeleteFunc(slices.Clone(packages), hasNone), err
}

// eachFunction calls visit for each function in a Go file, skipping methods.
func eachFunction(path string, visit func(*ast.FuncDecl)) error {
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	for _, d := range file.Decls {
		if f, ok := d.(*ast.FuncDecl); ok && f.Recv == nil {
			visit(f)
		}
	}
	return nil
}

// isTest reports whether go test runs a function of that name.
func isTest(name string) bool {
	return name != "TestMain" && (strings.HasPrefix(name, "Test") || strings.HasPrefix(name, "Fuzz") || strings.HasPrefix(name, "Example"))
}

func describe(f *ast.FuncDecl) wholeTest {
	t := wholeTest{name: f.Name.Name}
	if len(f.Body.List) > 0 {
		first, ok := f.Body.List[0].(*ast.ExprStmt)
		t.parallel = ok && types.ExprString(first.X) == "t.Parallel()"
	}
	for n := range ast.Preorder(f.Body) {
		if s, ok := n.(*ast.SelectorExpr); ok && types.ExprString(s.X) == "seeds" {
			t.seeded = true
		}
	}
	return t
}
