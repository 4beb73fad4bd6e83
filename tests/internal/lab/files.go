package lab

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// WriteTemp writes text to a temporary YAML file, and returns its path.
func WriteTemp(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "file.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// BuildWith builds the package in tree/folder with an extra file from testdata/promise, and returns the binary's
// path. It uses an overlay, so the tree is not modified.
func BuildWith(t *testing.T, tree, folder, file string) string {
	t.Helper()
	dir := t.TempDir()
	program, overlay := filepath.Join(dir, "program"), filepath.Join(dir, "overlay.json")
	replace := fmt.Sprintf(`{"Replace": {%q: %q}}`, filepath.Join(tree, folder, filepath.Base(file)), filepath.Join(Root(t), "tests/testdata/promise", file))
	if err := os.WriteFile(overlay, []byte(replace), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := Go(t, "build", "-overlay", overlay, "-ldflags=-s -w", "-o", program, "./"+folder)
	cmd.Dir = tree
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("go build in %s: %v\n%s", tree, err, out)
	}
	return program
}
