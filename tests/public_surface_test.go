package tests

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/gosource"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/internal/surface"
)

// TestArchPromisedSource is the part of TestPromisePrograms that needs neither the Git history nor a build.
func TestArchPromisedSource(t *testing.T) {
	t.Parallel()
	if text, err := json.Marshal(client.Seconds(1500 * time.Millisecond)); err != nil || string(text) != "1.500" {
		t.Errorf("JSON for 1.5 s = %s, %v; want 1.500", text, err)
	}
	current := surface.NewTree(lab.Root(t), gosource.Packages(t)).Declared(t)
	version := releases.Newest().Version
	for _, line := range surface.Removed(current, surface.Promised(t, version)) {
		if !surface.FromProgram.MatchString(line) {
			t.Errorf("removed or changed since %s: %s", version, line)
		}
	}
}

// newPublicPackages lists the importable packages added since the newest release.
var newPublicPackages = []string{}

func TestArchPublicPackages(t *testing.T) {
	t.Parallel()
	list := surface.Promised(t, releases.Newest().Version)
	for _, name := range surface.NewTree(lab.Root(t), gosource.Packages(t)).Public() {
		if !slices.Contains(list, "package "+name) && !slices.Contains(newPublicPackages, name) {
			t.Errorf("%s is a new public package: move it below an internal/ folder, or add it to newPublicPackages", name)
		}
	}
}
