package compat

import (
	"flag"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/internal/surface"
)

var update = flag.Bool("update", false, "regenerate the list in tests/testdata/promise")

// TestPromisePrograms compares the current public surface and Go API with those of the latest release. It also
// regenerates the stored list from the release, so deleting a line from the list fails too.
func TestPromisePrograms(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("needs the history and a second build")
	}

	newest := releases.Newest()
	released, today := surface.LoadTree(t, releases.Source(t, newest.Revision)), surface.LoadTree(t, lab.Root(t))
	wantGoAPIKept(t, released, today)

	want := released.Surface(t)
	if *update {
		if err := os.WriteFile(surface.File(t, newest.Version), []byte(strings.Join(want, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	list := surface.Promised(t, newest.Version)
	for _, line := range surface.MissingFrom(list, want) {
		t.Errorf("%s lacks this line from release %s: %s", surface.File(t, newest.Version), newest.Version, line)
	}
	for _, line := range surface.Removed(today.Surface(t), list) {
		t.Errorf("removed or changed since %s: %s", newest.Version, line)
	}
}

// TestPromiseProgramsDarwin checks that package client builds for macOS.
func TestPromiseProgramsDarwin(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("needs a second build")
	}
	surface.GoIn(t, lab.Root(t), []string{"GOOS=darwin", "GOARCH=arm64"}, "build", "./bridge/client")
}

// announcedChanges are the incompatible changes to the Go API since the latest release, sorted. Each needs a step in
// docs/upgrading.md.
var announcedChanges = []string{}

// movedPackages are the internal packages with promised types that have moved since the latest release.
var movedPackages = map[string]string{}

// wantGoAPIKept checks the promised part of a release's Go packages.
func wantGoAPIKept(t *testing.T, released, today *surface.Tree) {
	t.Helper()
	api := released.GoAPI(t)
	if got := api.BrokenBy(t, today, movedPackages); !slices.Equal(got, announcedChanges) {
		t.Errorf("these changes break Go programs of the latest release:\n%s\nwant only:\n%s", strings.Join(got, "\n"), strings.Join(announcedChanges, "\n"))
	}

	// These samples show that the comparison covers what docs/go-packages.md promises.
	for name, want := range map[string]bool{
		"bridge/client.Client.Dial": true, "bridge/line.Parse": true, "bridge/session.TakePolite": true, "bridge/use.Status": true,
		"registry.Device.Name": true, "mesh/problem.ConfigInvalid": true, "mesh.Config.Hub": true, "mesh.Mesh.Dial": true,
		"mesh.Alive": true, "mesh.RelayMode": true, "mesh/meshtest.Link.Delay": true,
		"bridge/client.Status.Details": false, "bridge/client.Config.Sessions": false,
		"bridge/use.Config": false, "bridge/session.End": false, "registry.Registry": false, "mesh.Mesh.Status": false,
	} {
		if got := api.Has(name); got != want {
			t.Errorf("%s is promised: %v, want %v", name, got, want)
		}
	}
}
