package packaging

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/artifacts"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// startRegistry starts a loopback registry that requires a login, and returns its address.
func startRegistry(t *testing.T, login string) string {
	cmd := exec.CommandContext(t.Context(), artifacts.RegistryProgram(t), "127.0.0.1:0")
	cmd.Env = []string{"LOGIN=" + login}
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	address, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(address)
}

// TestPush pushes the release to a plain HTTP registry that requires a login. Helm must be able to pull the chart,
// and the chart must refer to the image in that registry.
func TestPush(t *testing.T) {
	t.Parallel()
	lab.NeedTools(t, "helm")
	address, dist, version := startRegistry(t, "ci:password"), t.TempDir(), artifacts.NewestVersion(t)
	registry := address + "/fork"
	push := func(dist, to, password string) (string, error) {
		cmd := artifacts.PushCommand(t, dist, to)
		cmd.Env = append(os.Environ(), "REGISTRY_USER=ci", "REGISTRY_PASSWORD="+password)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	if err := os.CopyFS(dist, os.DirFS(artifacts.Release(t, ""))); err != nil {
		t.Fatal(err)
	}

	for _, wrong := range []struct{ dist, to, password, want string }{
		{t.TempDir(), registry, "password", `run "make release" first`},
		{dist, address + "/Fork", "password", "in lower case"},
		{dist, registry, "guessed", "REGISTRY_PASSWORD"},
	} {
		if out, err := push(wrong.dist, wrong.to, wrong.password); err == nil || !strings.Contains(out, wrong.want) {
			t.Errorf("push to %s says %q, %v, want a failure with %q", wrong.to, out, err, wrong.want)
		}
	}

	if out, err := push(dist, "http://"+registry+"/", "password"); err != nil {
		t.Fatalf("push: %v\n%s", err, out)
	}

	digests, err := os.ReadFile(filepath.Join(dist, "DIGESTS"))
	if err != nil {
		t.Fatal(err)
	}
	for _, repository := range []string{"serialspan", "serialspan-talos", "charts/serialspan"} {
		answer, err := http.Get(fmt.Sprintf("http://ci:password@%s/v2/fork/%s/manifests/%s", address, repository, version))
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.Copy(io.Discard, answer.Body)
		answer.Body.Close()
		digest, ok := strings.CutPrefix(answer.Header.Get("Docker-Content-Digest"), "sha256:")
		if line := digest + "  " + registry + "/" + repository + "\n"; !ok || !strings.Contains(string(digests), line) {
			t.Errorf("the registry returned %s, want its digest line %q in DIGESTS:\n%s", answer.Status, line, digests)
		}
	}
	http.DefaultClient.CloseIdleConnections()

	helm := exec.Command("helm", "template", "oci://"+registry+"/charts/serialspan", "--version", version,
		"--plain-http", "--username=ci", "--password=password", "--kube-version=1.37.0")
	helm.Env = []string{"HOME=" + t.TempDir()}
	out, err := helm.CombinedOutput()
	if image := "image: " + registry + "/serialspan:" + version; err != nil || !strings.Contains(string(out), image) || strings.Contains(string(out), "ghcr.io") {
		t.Errorf("helm template: %v; want %q and no other in\n%s", err, image, out)
	}
}

// TestReleaseOfAnotherTag: the release workflow stops if the tag is not the changelog's version.
func TestReleaseOfAnotherTag(t *testing.T) {
	t.Parallel()
	out, err := exec.Command(artifacts.Tool(t), "-root", lab.Root(t), "-out", filepath.Join(t.TempDir(), "dist"), "-tag", "v99.0.0").CombinedOutput()
	if want := "or tag v" + artifacts.NewestVersion(t); err == nil || !strings.Contains(string(out), want) {
		t.Errorf("release says %q, %v, want a failure with %q", out, err, want)
	}
}
