package arch

import (
	"io/fs"
	"os"
	"strings"
	"testing"
)

// sourceFile is a Go file. Its path is relative to the root of the repository.
type sourceFile struct{ path, text string }

// productFiles returns the Go files of all modules and systems, except tests.
func productFiles(t *testing.T) (all []sourceFile) {
	t.Helper()
	root := os.DirFS("../..")
	for _, tree := range []string{"bridge", "cmd", "configs", "deploy", "mesh", "registry"} {
		err := fs.WalkDir(root, tree, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			text, err := fs.ReadFile(root, path)
			all = append(all, sourceFile{path, string(text)})
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return all
}
