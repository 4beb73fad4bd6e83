package lab

import (
	"cmp"
	"crypto/rand"
	"flag"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/cache"
	"github.com/serialspan/serialspan/tests/scope"
)

// Root returns the repository's root directory.
func Root(tb testing.TB) string {
	tb.Helper()
	root, err := findRoot()
	if err != nil {
		tb.Fatalf("find the repository: %v", err)
	}
	return root
}

var findRoot = sync.OnceValues(func() (string, error) {
	out, err := exec.Command("go", "env", "GOMOD").Output()
	return filepath.Dir(string(out)), err
})

// thisRun identifies the current test run. The gate runs each test in a separate process, and passes the same
// value to all of them.
var thisRun = cmp.Or(os.Getenv("SERIALSPAN_TEST_RUN"), rand.Text())

// Built returns the path of bin/tests/name. It calls build once per test run, so tests never use a stale binary.
// Concurrent callers wait for the build to finish.
func Built(tb testing.TB, name string, build func(path string) *exec.Cmd) string {
	tb.Helper()
	bin := filepath.Join(Root(tb), "bin", "tests")
	if err := os.MkdirAll(bin, 0o755); err != nil {
		tb.Fatal(err)
	}

	stamp, err := cache.Lock(filepath.Join(bin, "."+name+".run"))
	if err != nil {
		tb.Fatal(err)
	}
	defer stamp.Close()

	path := filepath.Join(bin, name)
	if run, _ := io.ReadAll(stamp); string(run) == thisRun {
		return path
	}

	if out, err := build(path).CombinedOutput(); err != nil {
		tb.Fatalf("build %s: %v\n%s", name, err, out)
	}
	if err := os.WriteFile(stamp.Name(), []byte(thisRun), 0o644); err != nil {
		tb.Fatal(err)
	}
	return path
}

// Go returns a go command in the repository's root, with build flags under which Go can reuse compiled packages.
func Go(tb testing.TB, args ...string) *exec.Cmd {
	tb.Helper()
	cmd := exec.Command("go", args...)
	cmd.Dir, cmd.Env = Root(tb), buildEnv()
	return cmd
}

// makeFlags is the Makefile's GOFLAGS.
const makeFlags = "-trimpath -buildvcs=false -gcflags=all=-dwarf=false '-toolexec=env GOGC=400'"

// buildEnv returns the environment for a build. A plain run keeps the flags with which Go has just compiled the
// tests. Other runs need a static program for containers and virtual machines, so they get the Makefile's flags
// even if go test was started by hand.
func buildEnv() []string {
	callers := os.Getenv("GOFLAGS")
	if scope.IsPlain() {
		return append(os.Environ(), "GOFLAGS="+callers+" -buildvcs=false")
	}
	return append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS="+makeFlags+" "+callers+" -pgo="+pgo())
}

// pgo returns the value of Go's flag -pgo. Benchmarks measure the program that ships, with profile-guided
// optimization. Tests do without it, because Go would compile every package once more for it.
func pgo() string {
	if bench := flag.Lookup("test.bench"); bench != nil && bench.Value.String() != "" {
		return "auto"
	}
	return "off"
}

// ProfileFlag returns the flag -pgo for building the program from the source in tree. See pgo.
func ProfileFlag(tree string) string {
	profile := filepath.Join(tree, "cmd", "serialspan", "release.pgo")
	if _, err := os.Stat(profile); err == nil && pgo() != "off" {
		return "-pgo=" + profile
	}
	return "-pgo=" + pgo() // up to 0.7.0 the profile is default.pgo, which Go finds by itself
}

// makeBuild returns the command make build for the source in dir, with variables of the Makefile.
func makeBuild(dir string, variables ...string) *exec.Cmd {
	if pgo() == "off" {
		variables = append(variables, "PGO=off")
	}
	cmd := exec.Command("make", append([]string{"--no-print-directory", "-C", dir, "build"}, variables...)...)
	cmd.Env = buildEnv()
	return cmd
}

// Program returns the path of the serialspan binary built from this tree. Benchmarks get the same binary as make
// build, while tests get one without profile-guided optimization.
func Program(tb testing.TB) string {
	tb.Helper()
	return Built(tb, "serialspan", func(path string) *exec.Cmd {
		if scope.IsPlain() {
			return Go(tb, "build", "-ldflags=-s -w", "-o", path, "./cmd/serialspan")
		}
		return makeBuild(Root(tb), "PROGRAM=bin/tests/serialspan")
	})
}

// tunProgram returns the path of a serialspan build that treats a TUN device named kubespan as a WireGuard link.
func tunProgram(tb testing.TB) string {
	tb.Helper()
	return Built(tb, "serialspan-tun", func(path string) *exec.Cmd {
		return Go(tb, "build", ProfileFlag(Root(tb)), "-o", path, "-ldflags", "-X github.com/serialspan/serialspan/mesh/kubespan.wireGuardKind=tun", "./cmd/serialspan")
	})
}
