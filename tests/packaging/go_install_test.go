package packaging

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/releases"
)

// TestGoInstall checks the version that `go install` produces for an untagged and a tagged commit. The module
// comes from a local Git repository. The test uses its own module cache, so that later builds do not see the fake
// versions.
func TestGoInstall(t *testing.T) {
	t.Parallel()
	const module = "github.com/serialspan/serialspan"
	repository, home, network := copySource(t), t.TempDir(), lab.NewNetwork(t, "shed")
	must := func(cmd *exec.Cmd) string {
		t.Helper()
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("run %v: %v\n%s", cmd.Args, err, out)
		}
		return string(out)
	}
	git := func(args ...string) string {
		t.Helper()
		cmd := exec.Command("git", append([]string{"-C", repository, "-c", "user.name=test", "-c", "user.email=test@example.net"}, args...)...)
		cmd.Env = append(os.Environ(), "GIT_CONFIG_GLOBAL="+os.DevNull)
		return must(cmd)
	}

	settings := strings.Split(must(lab.Go(t, "env", "GOMODCACHE", "GOPROXY")), "\n")
	program := filepath.Join(home, "serialspan")
	install := func(query string) (version string) {
		t.Helper()
		cmd := lab.Go(t, "install", "-modcacherw", module+"/cmd/serialspan@"+query)
		cmd.Dir = home
		cmd.Env = append(cmd.Env,
			"GOBIN="+home, "GOMODCACHE="+filepath.Join(home, "modules"),
			"GOPROXY=file://"+settings[0]+"/cache/download,"+settings[1], "GONOPROXY="+module, "GOSUMDB=off",
			"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://"+repository+".insteadOf", "GIT_CONFIG_VALUE_0=https://"+module,
			"GIT_ALLOW_PROTOCOL=file")
		must(cmd)
		return must(exec.Command(program, "version"))
	}

	git("init", "--quiet")
	git("add", "--all")
	git("commit", "--quiet", "--message=change")
	commit := git("rev-parse", "HEAD")[:12]
	if out := install("latest"); !strings.HasPrefix(out, "serialspan version 0.0.0-") || !strings.Contains(out, "-"+commit+" ") {
		t.Errorf("the installed program says %q, want a version with the commit %s", out, commit)
	}

	agent := lab.StartAgentBy(t, program, network.Host("shed"), "shed", lab.NewSecretBy(t, program), nil)
	if nodes := agent.MustRun("nodes"); !strings.Contains(nodes, commit) {
		t.Errorf("the agent does not name the commit %s:\n%s", commit, nodes)
	}
	agent.Stop()

	git("commit", "--quiet", "--allow-empty", "--message=release")
	git("tag", "v0.99.1")
	if out := install("v0.99.1"); !strings.HasPrefix(out, "serialspan version 0.99.1 ") {
		t.Errorf("the installed program says %q, want version 0.99.1", out)
	}
}

// TestAnyVersionText builds an agent whose version is too long for a node record and contains invalid characters.
// Members of every release must still accept its record and find its device.
func TestAnyVersionText(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	const version, shown = "0.4.0 (für die Scheune)-0.20261229192453-b87831bd5f0c", "0.4.0_(f_r..b87831bd5f0c"
	program := lab.Built(t, "serialspan-odd-version", func(path string) *exec.Cmd {
		return lab.Go(t, "build", "-o", path, "-ldflags", "-s -w -X 'main.release="+version+"'", "./cmd/serialspan")
	})
	releases.WithPrograms(t, func(t *testing.T, before, _ string) {
		network, secret := lab.NewNetwork(t, "shed", "old"), lab.NewSecretBy(t, before)
		lab.StartAgentBy(t, program, network.Host("shed"), "shed", secret, lab.Settings{"devices": lab.Device("stick", lab.NewTTY(t).Path)})
		old := lab.StartAgentBy(t, before, network.Host("old"), "old", secret, lab.Settings{
			"cluster": lab.Settings{"join": []string{network.Host("shed").Addr.String()}},
		})
		old.WaitDevice("stick")
		if nodes := old.MustRun("nodes"); !strings.Contains(nodes, shown) {
			t.Errorf("the older member does not show the version %s:\n%s", shown, nodes)
		}
	})
}
