package tests

import (
	"bytes"
	"encoding/json"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/exp/apidiff"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/gosource"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// These tests check that programs and scripts written against a release keep working.

// promiseFile returns the file that lists a release's public surface. "go test ./tests -run TestPromisePrograms
// -update" regenerates it.
func promiseFile(version string) string { return filepath.Join("testdata", "promise", version+".txt") }

// promised returns the lines of a release's promiseFile.
func promised(t *testing.T, version string) []string {
	t.Helper()
	text, err := os.ReadFile(promiseFile(version))
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSpace(string(text)), "\n")
}

// missingFrom returns the lines of want that have lacks.
func missingFrom(have, want []string) []string {
	return slices.DeleteFunc(slices.Clone(want), func(line string) bool {
		return slices.Contains(have, line) || slices.Contains(have, strings.TrimSuffix(line, optional))
	})
}

// TestPromisePrograms compares the current Go API and public surface with those of each release. It also
// regenerates each stored list from its release, so deleting a line from the list fails too.
func TestPromisePrograms(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("needs the history and a second build")
	}

	today := loadTree(t, lab.Root(t))
	surface := today.surface(t)
	for _, release := range promisedReleases {
		if !isTested(release.revision) {
			continue
		}
		t.Run(release.version, func(t *testing.T) {
			released := loadTree(t, promiseExport(t, release.revision))
			for _, change := range incompatibleChanges(t, released, today) {
				t.Errorf("breaks Go programs of %s: %s", release.version, change)
			}

			want := released.surface(t)
			if *update {
				if err := os.WriteFile(promiseFile(release.version), []byte(strings.Join(want, "\n")+"\n"), 0o644); err != nil {
					t.Fatal(err)
				}
			}

			list := promised(t, release.version)
			for _, line := range missingFrom(list, want) {
				t.Errorf("%s lacks this line from release %s: %s", promiseFile(release.version), release.version, line)
			}
			for _, line := range missingFrom(surface, list) {
				t.Errorf("removed or changed since %s: %s", release.version, line)
			}
		})
	}
}

// TestArchPromisedSource is the part of TestPromisePrograms that needs neither the Git history nor a build.
func TestArchPromisedSource(t *testing.T) {
	t.Parallel()
	if text, err := json.Marshal(client.Seconds(1500 * time.Millisecond)); err != nil || string(text) != "1.500" {
		t.Errorf("JSON for 1.5 s = %s, %v; want 1.500", text, err)
	}
	surface := newTree(lab.Root(t), gosource.Packages(t)).declared(t)
	forReleases(t, "0.1.0", func(t *testing.T, release promisedRelease) {
		for _, line := range missingFrom(surface, promised(t, release.version)) {
			if !fromProgram.MatchString(line) {
				t.Errorf("removed or changed since %s: %s", release.version, line)
			}
		}
	})
}

// newPublicPackages lists the public packages added since the newest release. Once released, each must stay
// compatible.
var newPublicPackages = []string{}

func TestArchPublicPackages(t *testing.T) {
	t.Parallel()
	list := promised(t, newestRelease().version)
	for _, name := range newTree(lab.Root(t), gosource.Packages(t)).public() {
		if !slices.Contains(list, "package "+name) && !slices.Contains(newPublicPackages, name) {
			t.Errorf("%s is a new public package: move it below an internal/ folder, or add it to newPublicPackages", name)
		}
	}
}

// TestPromiseProgramsDarwin checks that package client builds for macOS.
func TestPromiseProgramsDarwin(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("needs a second build")
	}
	goIn(t, lab.Root(t), []string{"GOOS=darwin", "GOARCH=arm64"}, "build", "./bridge/client")
}

// TestPromiseProgramsBeforeFirstRelease runs a client written before 0.1.0 against the current agent. Its old
// build must still list devices, and otherwise be told to update. Rebuilt against the current source, it must work
// fully.
func TestPromiseProgramsBeforeFirstRelease(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("needs the history and a second build")
	}
	root, export := lab.Root(t), promiseExport(t, firstRelease)
	agent, device := promiseAgent(t, lab.Program(t))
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

// promiseExport returns the directory with a revision's source. It is shared with other tests.
func promiseExport(t *testing.T, revision string) string {
	t.Helper()
	return filepath.Dir(filepath.Dir(lab.ProgramOf(t, revision)))
}

// goIn runs go in a folder, and returns its output.
func goIn(t *testing.T, dir string, env []string, args ...string) []byte {
	t.Helper()
	cmd := lab.Go(t, args...)
	var stderr bytes.Buffer
	cmd.Dir, cmd.Env, cmd.Stderr = dir, append(cmd.Env, env...), &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go %s in %s %s: %v\n%s", args[0], dir, strings.Join(env, " "), err, &stderr)
	}
	return out
}

// sourceTree is the source of one revision, with the types of its packages.
type sourceTree struct {
	dir      string
	packages map[string]gosource.Listed // keyed by import path, including dependencies
	importer types.Importer
}

func newTree(dir string, packages map[string]gosource.Listed) *sourceTree {
	exports := func(path string) (io.ReadCloser, error) { return os.Open(packages[path].Export) }
	return &sourceTree{dir, packages, importer.ForCompiler(token.NewFileSet(), "gc", exports)}
}

func loadTree(t *testing.T, dir string) *sourceTree {
	t.Helper()
	names := strings.Fields(string(goIn(t, dir, nil, "list", "./...")))
	names = slices.DeleteFunc(names, func(path string) bool { return gosource.Below(gosource.Module+"/tests", path) })
	out := goIn(t, dir, nil, append([]string{"list", "-pgo=off", "-deps", "-export", "-json=ImportPath,Dir,Export,GoFiles,Module"}, names...)...)
	packages := map[string]gosource.Listed{}
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var p gosource.Listed
		if err := d.Decode(&p); err != nil {
			t.Fatal(err)
		}
		packages[p.ImportPath] = p
	}
	return newTree(dir, packages)
}

func isInternal(path string) bool { return strings.Contains("/"+path+"/", "/internal/") }

// public returns the names of the packages that other modules can import, apart from those of tests.
func (s *sourceTree) public() (names []string) {
	for _, p := range s.packages {
		if p.Ours() && len(p.GoFiles) > 0 && !isInternal(p.Name()) && !gosource.Below("tests", p.Name()) && p.Name() != "cmd/serialspan" {
			names = append(names, p.Name())
		}
	}
	slices.Sort(names)
	return names
}

// api returns what a package exports, nil if the tree has no such package.
func (s *sourceTree) api(t *testing.T, name string) *types.Package {
	t.Helper()
	if _, ok := s.packages[gosource.Module+"/"+name]; !ok {
		return nil
	}
	p, err := s.importer.Import(gosource.Module + "/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// incompatibleChanges returns what apidiff finds in the public packages. apidiff does not look into
// types of other packages, but programs use internal types that a public package hands out, such
// as mesh.Keys. So the changes of those types count too.
func incompatibleChanges(t *testing.T, old, today *sourceTree) (changes []string) {
	t.Helper()
	compare := func(name string, counts func(message string) bool) {
		now := today.api(t, name)
		if now == nil {
			changes = append(changes, name+": package removed")
			return
		}
		for _, c := range apidiff.Changes(old.api(t, name), now).Changes {
			if !c.Compatible && counts(c.Message) {
				changes = append(changes, name+": "+c.Message)
			}
		}
	}

	reached := map[*types.TypeName]bool{}
	for _, name := range old.public() {
		compare(name, func(string) bool { return true })
		scope := old.api(t, name).Scope()
		for _, name := range scope.Names() {
			if token.IsExported(name) {
				reach(scope.Lookup(name).Type(), reached)
			}
		}
	}

	internal := map[string][]string{}
	for named := range reached {
		if name := strings.TrimPrefix(named.Pkg().Path(), gosource.Module+"/"); isInternal(name) {
			internal[name] = append(internal[name], named.Name())
		}
	}
	for name, names := range internal {
		compare(name, regexp.MustCompile(`^(\(\*)?(`+strings.Join(names, "|")+`)\b`).MatchString)
	}

	slices.Sort(changes)
	return changes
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
