package main

import (
	"cmp"
	"fmt"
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

// supportFolders are the folders in tests/ whose tests are not end-to-end tests. The Makefile repeats them
// in OMIT_END_TO_END.
var supportFolders = []string{"arch", "bench", "need", "scope", "seeds", "wait"}

// isEndToEnd reports whether dir, relative to the repository's root, is tests or one of its subject folders.
func isEndToEnd(dir string) bool {
	parent, name := filepath.Split(filepath.Clean(dir))
	if parent == "" {
		return name == "tests"
	}
	return parent == "tests/" && !slices.Contains(supportFolders, name)
}

// wholeTest describes an end-to-end test.
type wholeTest struct {
	dir      string // its package, relative to the repository's root
	name     string
	parallel bool // starts with t.Parallel(); other tests run alone
	seeded   bool // uses package seeds
}

// findWholeTests parses the test files of the packages, and returns the tests that make test does not run, longest
// first. Names must be unique across packages, because the lanes select tests by name.
func findWholeTests(packages []string) ([]wholeTest, error) {
	var all []wholeTest
	for _, name := range packages {
		found, err := parseTests(filepath.Clean(name))
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}

	plain := regexp.MustCompile(scope.Plain)
	dirOf := map[string]string{}
	var tests []wholeTest
	for _, t := range all {
		switch {
		case dirOf[t.name] != "":
			return nil, fmt.Errorf("%s is in both %s and %s; rename one of them", t.name, dirOf[t.name], t.dir)
		case !plain.MatchString(t.name):
			tests = append(tests, t)
		case t.dir != "tests":
			return nil, fmt.Errorf("%s matches scope.Plain, but make test omits %s; rename it, or move it to ./tests", t.name, t.dir)
		}
		dirOf[t.name] = t.dir
	}

	first := slices.Concat(longest, light, building)
	rank := func(t wholeTest) uint { return uint(slices.Index(first, t.name)) } // unlisted tests (-1) sort last
	slices.SortStableFunc(tests, func(a, b wholeTest) int { return cmp.Compare(rank(a), rank(b)) })
	return tests, nil
}

// parseTests returns all tests of the package in dir.
func parseTests(dir string) ([]wholeTest, error) {
	files, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	if err != nil {
		return nil, err
	}

	var tests []wholeTest
	for _, file := range files {
		err := eachFunction(file, func(f *ast.FuncDecl) {
			if isTest(f.Name.Name) {
				tests = append(tests, describe(dir, f))
			}
		})
		if err != nil {
			return nil, err
		}
	}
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

func describe(dir string, f *ast.FuncDecl) wholeTest {
	t := wholeTest{dir: dir, name: f.Name.Name}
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
