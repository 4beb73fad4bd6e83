package compat

import (
	"flag"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"

	"github.com/serialspan/serialspan/tests/internal/gosource"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/internal/surface"
)

var update = flag.Bool("update", false, "regenerate the lists in tests/testdata/promise")

// TestPromisePrograms compares the current Go API and public surface with those of each release. It also
// regenerates each stored list from its release, so deleting a line from the list fails too.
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
			for _, change := range incompatibleChanges(t, released, today) {
				t.Errorf("breaks Go programs of %s: %s", release.Version, change)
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
			for _, line := range surface.MissingFrom(current, list) {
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

// incompatibleChanges returns what apidiff finds in the public packages. apidiff does not look into
// types of other packages, but programs use internal types that a public package hands out, such
// as mesh.Keys. So the changes of those types count too.
func incompatibleChanges(t *testing.T, old, today *surface.Tree) (changes []string) {
	t.Helper()
	compare := func(name, nameToday string, counts func(message string) bool) {
		now := today.API(t, nameToday)
		if now == nil {
			changes = append(changes, nameToday+": package removed")
			return
		}
		for _, c := range apidiff.Changes(old.API(t, name), now).Changes {
			if !c.Compatible && counts(c.Message) {
				changes = append(changes, name+": "+c.Message)
			}
		}
	}

	reached := map[*types.TypeName]bool{}
	for _, name := range old.Public() {
		compare(name, name, func(message string) bool { return !isOnlyAMove(name, message) })
		scope := old.API(t, name).Scope()
		for _, name := range scope.Names() {
			if token.IsExported(name) {
				reach(scope.Lookup(name).Type(), reached)
			}
		}
	}

	internal := map[string][]string{}
	for named := range reached {
		if name := strings.TrimPrefix(named.Pkg().Path(), gosource.Module+"/"); surface.IsInternal(name) {
			internal[name] = append(internal[name], named.Name())
		}
	}
	for name, names := range internal {
		compare(name, name, isAbout(names))
	}
	for _, move := range movedTypes {
		compare(move.from, move.to, isAbout(move.names))
	}

	slices.Sort(changes)
	return changes
}

// isAbout returns a function that reports whether a message of apidiff concerns one of the types.
func isAbout(names []string) func(message string) bool {
	return regexp.MustCompile(`^(\(\*)?(` + strings.Join(names, "|") + `)\b`).MatchString
}

// movedTypes lists the released types that now are in an internal package, with the unexported types of their fields.
// The public package has aliases. Programs still build, but apidiff cannot follow an alias to another package. So each
// of these types is compared with its new definition instead.
var movedTypes = []struct {
	from, to string
	names    []string
}{
	{"bridge/publish", "bridge/publish/internal/access", []string{"Restriction", "RestrictedStick", "TTYRules", "ttyRule", "knownStick"}},
	{"bridge/publish", "bridge/publish/internal/inventory", []string{
		"Named", "NameRecords", "savedRecord", "ruleReference", "ruleSettings", "expectation", "settingSource", "lostNames", "earlierDevice",
	}},
}

// isOnlyAMove reports whether a message of apidiff about a package says only that one of movedTypes has moved.
func isOnlyAMove(name, message string) bool {
	_, change, _ := strings.Cut(message, ": changed from ")
	was, now, _ := strings.Cut(change, " to ")
	for _, move := range movedTypes {
		mentionsType := regexp.MustCompile(`\b(` + strings.Join(move.names, "|") + `)\b`).MatchString(was)
		if name == move.from && mentionsType && was == strings.ReplaceAll(now, gosource.Module+"/"+move.to+".", "") {
			return true
		}
	}
	return false
}

// reach records the module's named types that are reachable from a value of type t.
func reach(t types.Type, reached map[*types.TypeName]bool) {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		for argument := range t.TypeArgs().Types() {
			reach(argument, reached)
		}
		if name := t.Obj(); name.Pkg() != nil && gosource.Below(gosource.Module, name.Pkg().Path()) && !reached[name] {
			reached[name] = true
			reach(t.Underlying(), reached)
			for method := range t.Methods() {
				if method.Exported() {
					reach(method.Type(), reached)
				}
			}
		}
	case *types.Struct:
		for field := range t.Fields() {
			if field.Exported() {
				reach(field.Type(), reached)
			}
		}
	case *types.Interface:
		for method := range t.Methods() {
			reach(method.Type(), reached)
		}
	case *types.Signature:
		for _, v := range slices.Concat(slices.Collect(t.Params().Variables()), slices.Collect(t.Results().Variables())) {
			reach(v.Type(), reached)
		}
	case *types.Map:
		reach(t.Key(), reached)
		reach(t.Elem(), reached)
	case interface{ Elem() types.Type }:
		reach(t.Elem(), reached)
	}
}
