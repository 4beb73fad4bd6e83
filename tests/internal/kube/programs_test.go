package kube

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/scope"
)

func TestMain(m *testing.M) {
	scope.Restrict(scope.None)
	m.Run()
}

// TestPrograms builds Kubernetes unless it is cached. The API server must report the version in programs/go.mod,
// because its version determines which features it enables.
func TestPrograms(t *testing.T) {
	lab.NeedRoot(t) // only root can run a cluster, so other users skip the build
	modules, err := os.ReadFile("programs/go.mod")
	if err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command(filepath.Join(programs(t), "kube-apiserver"), "--version").Output()
	said := strings.TrimPrefix(strings.TrimSpace(string(out)), "Kubernetes ")
	if err != nil || !strings.Contains(string(modules), "k8s.io/kubernetes "+said+"\n") {
		t.Errorf("kube-apiserver --version: got %q, %v; want the version in programs/go.mod", out, err)
	}
}
