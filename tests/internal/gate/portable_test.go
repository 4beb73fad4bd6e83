package main

import (
	"go/ast"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Every package with a _portable.go file must be in the portable jobs, or that code would never be tested. The
// tests named in attachTests must exist.
func TestLaneHasEveryPortablePackage(t *testing.T) {
	t.Chdir("../../..")
	out, err := exec.Command("go", "list", "-tags=portable", "-f", "{{.ImportPath}} {{.GoFiles}}", "./...").Output()
	if err != nil {
		t.Fatal(err)
	}
	for row := range strings.Lines(string(out)) {
		name, files, _ := strings.Cut("."+strings.TrimPrefix(row, module), " ")
		if strings.Contains(files, "_portable.go") && name != attachPackage && !slices.Contains(portablePackages, name) {
			t.Errorf("portablePackages lacks %s", name)
		}
	}

	files, err := filepath.Glob(attachPackage + "/*_test.go")
	if err != nil {
		t.Fatal(err)
	}
	missing := slices.Clone(attachTests)
	for _, file := range files {
		err := eachFunction(file, func(f *ast.FuncDecl) {
			missing = slices.DeleteFunc(missing, func(name string) bool { return name == f.Name.Name })
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if len(missing) > 0 {
		t.Errorf("attachTests names %v, which do not exist", missing)
	}
}
