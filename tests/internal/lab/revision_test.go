package lab

import (
	"path/filepath"
	"strings"
	"testing"
)

// findCommit must find an old commit and a tag from both full and shallow clones. In a shallow clone without a
// remote, it must suggest cloning the whole history.
func TestFindCommit(t *testing.T) {
	dir := t.TempDir()
	origin := filepath.Join(dir, "origin")
	run := func(args ...string) string {
		t.Helper()
		out, err := git(dir, args...)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}

	commit := []string{"-C", origin, "-c", "user.name=x", "-c", "user.email=x@example.net", "commit", "--quiet", "--allow-empty", "-m"}
	run("init", "--quiet", origin)
	run(append(commit, "old")...)
	old := run("-C", origin, "rev-parse", "HEAD")
	run("-C", origin, "tag", "v1.0.0")
	run(append(commit, "new")...)

	for _, kind := range []struct{ name, depth, remote string }{{"whole", "9", "origin"}, {"shallow", "1", "origin"}, {"alone", "1", ""}} {
		checkout := filepath.Join(dir, kind.name)
		run("clone", "--quiet", "--no-tags", "--depth", kind.depth, "file://"+origin, checkout)
		if kind.remote == "" {
			run("-C", checkout, "remote", "remove", "origin")
		}

		for _, revision := range []string{old, "v1.0.0"} {
			_, found, err := findCommit(checkout, revision, filepath.Join(dir, kind.name+revision))
			switch {
			case kind.remote == "" && (err == nil || !strings.Contains(err.Error(), "clone with the whole history")):
				t.Errorf("%s: findCommit = %q, %v; want an error that suggests a full clone", kind.name, found, err)
			case kind.remote != "" && (err != nil || !strings.HasPrefix(old, found)):
				t.Errorf("%s: found %q, %v, want %s", kind.name, found, err, old)
			}
		}
	}
}
