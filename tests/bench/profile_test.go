package bench

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// profileTime is how long each chain makes round trips for the profile.
const profileTime = time.Minute

// BenchmarkProfile writes cmd/serialspan/release.pgo, the CPU profile for profile-guided optimization.
func BenchmarkProfile(b *testing.B) {
	lab.NeedRoot(b)
	kinds, err := chooseChains(strings.Join([]string{chainTunnel, chainTrusted}, ","))
	if err != nil {
		b.Fatal(err)
	}

	tb, profiles := interruptible(b), b.TempDir()
	for _, kind := range kinds {
		inside := newScope(tb)
		c, reason := kind.open(inside, profiledProgram(tb, profiles, kind.link))
		if reason != "" {
			b.Fatalf("open %s: %s", kind.name, reason)
		}

		progress("profile %s", kind.name)
		for began := time.Now(); time.Since(began) < profileTime; {
			if _, err := ping(tb.Context(), c.app, 16, 1000); err != nil {
				b.Fatalf("round trips on %s: %v", kind.name, err)
			}
		}
		inside.close()
	}

	files, _ := filepath.Glob(filepath.Join(profiles, "*"))
	merge := lab.Go(tb, append([]string{"tool", "pprof", "-proto", "-output", "cmd/serialspan/release.pgo"}, files...)...)
	if out, err := merge.CombinedOutput(); err != nil {
		b.Fatalf("merge %d profiles: %v: %s", len(files), err, out)
	}
}

// profiledProgram builds a binary whose agents write CPU profiles to the directory profiles. See chainKind for the
// meaning of link.
func profiledProgram(tb testing.TB, profiles, link string) string {
	tb.Helper()
	dir, root := tb.TempDir(), lab.Root(tb)
	program, overlay := filepath.Join(dir, "serialspan"), filepath.Join(dir, "overlay.json")
	text, _ := json.Marshal(map[string]map[string]string{"Replace": {
		filepath.Join(root, "cmd/serialspan/profiled.go"): filepath.Join(root, "tests/bench/testdata/profiled.go"),
	}})
	if err := os.WriteFile(overlay, text, 0o644); err != nil {
		tb.Fatal(err)
	}

	flags := "-X main.profileFolder=" + profiles
	if link != "" {
		flags += " -X github.com/serialspan/serialspan/mesh/kubespan.wireGuardKind=" + link
	}
	build := lab.Go(tb, "build", "-overlay", overlay, "-ldflags", flags, "-o", program, "./cmd/serialspan")
	if out, err := build.CombinedOutput(); err != nil {
		tb.Fatalf("build %s: %v: %s", program, err, out)
	}
	return program
}
