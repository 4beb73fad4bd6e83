package artifacts

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// Release builds a release for this architecture, and returns its directory, which tests share. An empty
// version means the newest in the changelog.
func Release(tb testing.TB, version string) string {
	tb.Helper()
	return lab.Built(tb, "release"+version, func(out string) *exec.Cmd {
		if err := os.RemoveAll(out); err != nil {
			tb.Fatal(err)
		}
		return ReleaseCommand(tb, lab.Root(tb), out, version)
	})
}

// Tool returns the path of the release tool.
func Tool(tb testing.TB) string {
	return lab.Built(tb, "release-tool", func(path string) *exec.Cmd { return lab.Go(tb, "-C", "deploy/release", "build", "-o", path, ".") })
}

// NewestVersion returns the newest release in the changelog.
func NewestVersion(tb testing.TB) string {
	tb.Helper()
	text, err := os.ReadFile(filepath.Join(lab.Root(tb), "CHANGELOG.md"))
	if err != nil {
		tb.Fatal(err)
	}
	return regexp.MustCompile(`(?m)^## \[(\d\S*)\]`).FindStringSubmatch(string(text))[1]
}

// ReleaseCommand runs the release tool on the repository at root, for this machine's architecture.
func ReleaseCommand(tb testing.TB, root, out, version string) *exec.Cmd {
	return exec.Command(Tool(tb), "-root", root, "-out", out, "-version", version, "-only", DebianArch())
}

// DebianArch is what Debian calls this machine's architecture.
func DebianArch() string {
	if runtime.GOARCH == "arm" {
		return "armhf"
	}
	return runtime.GOARCH
}
