package tests

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// TestGoInstall installs a tagged version from outside the checkout. Git gets the module from a local
// repository. The module cache is the test's own, so that no later build finds the invented version.
func TestGoInstall(t *testing.T) {
	t.Parallel()
	const module, version = "github.com/serialspan/serialspan", "0.99.1"
	repository, home := copySource(t), t.TempDir()
	must := func(cmd *exec.Cmd) string {
		t.Helper()
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %v\n%s", cmd.Args, err, out)
		}
		return string(out)
	}
	for _, args := range [][]string{{"init", "--quiet"}, {"add", "--all"}, {"commit", "--quiet", "--message=release"}, {"tag", "v" + version}} {
		git := exec.Command("git", append([]string{"-C", repository, "-c", "user.name=test", "-c", "user.email=test@example.net"}, args...)...)
		git.Env = append(os.Environ(), "GIT_CONFIG_GLOBAL="+os.DevNull)
		must(git)
	}
	settings := strings.Split(must(lab.Go(t, "env", "GOMODCACHE", "GOPROXY")), "\n")
	install := lab.Go(t, "install", "-modcacherw", module+"/cmd/serialspan@v"+version)
	install.Dir = home
	install.Env = append(install.Env,
		"GOBIN="+home, "GOMODCACHE="+filepath.Join(home, "modules"),
		"GOPROXY=file://"+settings[0]+"/cache/download,"+settings[1], "GONOPROXY="+module, "GOSUMDB=off",
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://"+repository+".insteadOf", "GIT_CONFIG_VALUE_0=https://"+module,
		"GIT_ALLOW_PROTOCOL=file")
	must(install)
	if out := must(exec.Command(filepath.Join(home, "serialspan"), "version")); !strings.HasPrefix(out, "serialspan version "+version+" ") {
		t.Errorf("the installed program says %q, want version %s", out, version)
	}
}
