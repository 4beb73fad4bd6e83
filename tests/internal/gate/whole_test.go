package main

import (
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// findInSources runs findWholeTests on ./tests and ./tests/network, which contain the given functions.
func findInSources(t *testing.T, root, network string) ([]wholeTest, error) {
	t.Helper()
	t.Chdir(t.TempDir())
	files := fstest.MapFS{
		"tests/a_test.go":         {Data: []byte("package tests\n" + root)},
		"tests/network/a_test.go": {Data: []byte("package network\n" + network)},
	}
	if err := os.CopyFS(".", files); err != nil {
		t.Fatal(err)
	}
	return findWholeTests([]string{"./tests", "./tests/network"})
}

// The gate finds the end-to-end tests by parsing their source. It must not miss any that go test would run.
func TestFindWholeTests(t *testing.T) {
	const root = `
func TestMain(m *testing.M) {}
func TestArchImports(t *testing.T) {}
func TestTimed(t *testing.T) { seed := seeds.One(t); t.Run("part", func(t *testing.T) { t.Parallel() }) }
`
	const network = `
func TestMain(m *testing.M) {}
func TestReadme(t *testing.T) { t.Parallel() }
func FuzzInput(f *testing.F) {}
func (f *fixture) TestNothing() {}
`

	got, err := findInSources(t, root, network)
	want := []wholeTest{
		{dir: "tests/network", name: "TestReadme", parallel: true},
		{dir: "tests", name: "TestTimed", seeded: true},
		{dir: "tests/network", name: "FuzzInput"},
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("found %v, %v; want %v", got, err, want)
	}
}

// The gate must reject a name that two packages use, and a test that neither make test nor a lane would run.
func TestFindWholeTestsRejectsNames(t *testing.T) {
	for name, want := range map[string]string{
		"TestCuts":    "TestCuts is in both tests and tests/network",
		"TestArchNew": "make test omits tests/network",
	} {
		t.Run(name, func(t *testing.T) {
			_, err := findInSources(t, "func TestCuts(t *testing.T) {}", "func "+name+"(t *testing.T) {}")
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got the error %v, want one that contains %q", err, want)
			}
		})
	}
}

// A new folder in tests/ counts as a package of end-to-end tests without being listed.
func TestIsEndToEnd(t *testing.T) {
	for dir, want := range map[string]bool{
		"./tests": true, "tests/network": true, "./tests/new": true,
		"./tests/arch": false, "./tests/internal/vm": false, "./mesh": false, "mesh/tests": false,
	} {
		if got := isEndToEnd(dir); got != want {
			t.Errorf("isEndToEnd(%q) = %t, want %t", dir, got, want)
		}
	}
}
