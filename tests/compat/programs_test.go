package compat

import (
	"flag"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/internal/surface"
)

var update = flag.Bool("update", false, "regenerate the lists in tests/testdata/promise")

// TestPromisePrograms compares the current public surface with that of each release, and the Go API with that of the
// latest. It also regenerates each stored list from its release, so deleting a line from the list fails too.
func TestPromisePrograms(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("needs the history and a second build")
	}

	today := surface.LoadTree(t, lab.Root(t))
	current := today.Surface(t)
	for _, release := range releases.Promised {
		if !releases.IsTested(release.Revision) {
			continue
		}
		t.Run(release.Version, func(t *testing.T) {
			released := surface.LoadTree(t, releases.Source(t, release.Revision))
			if release.Version == releases.Newest().Version {
				wantGoAPIKept(t, released, today)
			}

			want := released.Surface(t)
			if *update {
				if err := os.WriteFile(surface.File(t, release.Version), []byte(strings.Join(want, "\n")+"\n"), 0o644); err != nil {
					t.Fatal(err)
				}
			}

			list := surface.Promised(t, release.Version)
			for _, line := range surface.MissingFrom(list, want) {
				t.Errorf("%s lacks this line from release %s: %s", surface.File(t, release.Version), release.Version, line)
			}
			for _, line := range surface.Removed(current, list) {
				t.Errorf("removed or changed since %s: %s", release.Version, line)
			}
		})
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

// TestPromiseProgramsBeforeFirstRelease runs a client written before 0.1.0 against the current agent. Its old
// build must still list devices, and otherwise be told to update. Rebuilt against the current source, it must work
// fully.
func TestPromiseProgramsBeforeFirstRelease(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("needs the history and a second build")
	}
	root, export := lab.Root(t), releases.Source(t, releases.First)
	agent, device := surface.StartAgent(t, lab.Program(t))
	go io.Copy(device, device) // returns when the test closes the device
	run := func(tree string, steps ...string) string {
		program := lab.BuildWith(t, tree, "cmd/before", "before-0.1.0/main.go")
		out, err := exec.Command(program, append([]string{agent.Socket()}, steps...)...).CombinedOutput()
		if err != nil {
			t.Fatalf("run the client built in %s: %v\n%s", tree, err, out)
		}
		return string(out)
	}
	list := "list: stick@promise available 115200n81 " + device.Path + " true\n"

	const tooOld = ": .*this program is too old for the agent of this host; update it.*\n"
	if got := run(export, "list", "raw", "port", "monitor"); !regexp.MustCompile("^" + list + "raw" + tooOld + "port" + tooOld + "monitor" + tooOld + "$").MatchString(got) {
		t.Errorf("the old build must list the device and then be told three times that it is too old, got:\n%s", got)
	}

	want := "status: promise publishes 1\n" + list + "missing: true true\nraw: hello\nport: hello\nmonitor: open\nattach: tcp\n"
	if got := run(root, "status", "list", "missing", "raw", "port", "monitor", "attach"); got != want {
		t.Errorf("the new build prints\n%swant\n%s", got, want)
	}
}

// announcedChanges are the incompatible changes to the Go API since the latest release, sorted. Each needs a step in
// docs/upgrading.md.
var announcedChanges = []string{
	`bridge/client: HangupOutage: value changed from "" to "outage"`,
}

// wantGoAPIKept checks the promised part of a release's Go packages.
func wantGoAPIKept(t *testing.T, released, today *surface.Tree) {
	t.Helper()
	api := released.GoAPI(t)
	if got := api.BrokenBy(t, today); !slices.Equal(got, announcedChanges) {
		t.Errorf("these changes break Go programs of the latest release:\n%s\nwant only:\n%s", strings.Join(got, "\n"), strings.Join(announcedChanges, "\n"))
	}

	// These samples show that the comparison covers what docs/go-packages.md promises.
	for name, want := range map[string]bool{
		"bridge/client.Client.Dial": true, "bridge/line.Parse": true, "bridge/session.TakePolite": true, "bridge/use.Status": true,
		"registry.Device.Name": true, "mesh/problem.ConfigInvalid": true, "mesh.Config.Hub": true, "mesh.Mesh.Dial": true,
		"mesh.Alive": true, "mesh.RelayMode": true, "mesh/meshtest.Link.Delay": true,
		"bridge/client.Client.OpenRaw": false, "bridge/client.Status.Devices": false, "bridge/client.Config.Sessions": false,
		"bridge/use.Config": false, "bridge/session.End": false, "registry.Registry": false, "mesh.Mesh.Status": false,
	} {
		if got := api.Has(name); got != want {
			t.Errorf("%s is promised: %v, want %v", name, got, want)
		}
	}
}
