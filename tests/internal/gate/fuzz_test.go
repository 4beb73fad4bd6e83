package main

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestFindFuzzTargets(t *testing.T) {
	root := t.TempDir()
	for _, dir := range []string{"a", "module/b", "a/testdata", ".git"} {
		const source = "package p\nfunc FuzzInput(f *testing.F) {}\nfunc TestInput(t *testing.T) {}\n"
		if err := os.MkdirAll(filepath.Join(root, dir), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(root, dir, "p_test.go"), []byte(source), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(root, "module/go.mod"), []byte("module other\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Chdir(root)
	got, err := findFuzzTargets(".")
	if want := []testFunction{{"a", "FuzzInput"}, {"module/b", "FuzzInput"}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("found %v, %v; want %v", got, err, want)
	}
}

func TestFoundNothing(t *testing.T) {
	const fuzzed = "fuzz: elapsed: 2s, execs: 5498 (2678/sec), new interesting: 15 (total: 31)\n"
	failed := errors.New("exit status 1")
	for _, test := range []struct {
		name, out string
		err       error
		want      bool
	}{
		{"pass", fuzzed + "PASS\n", nil, true},
		{"timeout in the target", fuzzed + "--- FAIL: FuzzOpen (1.00s)\n    --- FAIL: FuzzOpen (0.00s)\n        open_test.go:9: context deadline exceeded\n    \n    Failing input written to testdata/fuzz/FuzzOpen/1\nFAIL\n", failed, false},
		{"not built", "open.go:1: undefined: x\nFAIL\n", failed, false},
		{"not fuzzed", "testing: warning: no fuzz tests to fuzz\nPASS\n", nil, false},
	} {
		if got := foundNothing(test.out, test.err); got != test.want {
			t.Errorf("%s: found nothing = %v, want %v", test.name, got, test.want)
		}
	}
}
