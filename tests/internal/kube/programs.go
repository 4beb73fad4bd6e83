package kube

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/cache"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// version must match k8s.io/kubernetes in programs/go.mod. It is linked into the programs, because kubectl needs
// it.
const version = "v1.38.0"

// programs returns the cache directory that holds the Kubernetes programs, and builds them if necessary. A build
// takes about eight minutes on two cores.
func programs(tb testing.TB) string {
	tb.Helper()
	source := filepath.Join(lab.Root(tb), "tests", "internal", "kube", "programs")
	hash := sha256.New()
	for _, name := range []string{"go.mod", "main.go", "policies.go", "pause/main.go"} {
		text, err := os.ReadFile(filepath.Join(source, name))
		if err != nil {
			tb.Fatal(err)
		}
		_, _ = hash.Write(text)
	}

	dir, err := cache.Dir(fmt.Sprintf("kubernetes-%x", hash.Sum(nil)[:6]), func(dir string) error {
		// Build at the lowest priority, to avoid slowing down concurrent tests.
		cmd := exec.Command("nice", "-n", "19", "go", "build", "-trimpath", "-ldflags", "-s -w -X k8s.io/component-base/version.gitVersion="+version, "-o", dir+"/", ".", "./pause", "tool")
		cmd.Dir, cmd.Env = source, append(os.Environ(), "CGO_ENABLED=0", "GOGC=400") // GOGC=400 makes the compiler about 20% faster
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("build Kubernetes: %w: %s", err, out[max(0, len(out)-4096):])
		}

		for _, name := range []string{"etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "coredns",
			"kubelet", "kube-proxy", "kube-network-policies", "kubectl"} {
			if err := os.Symlink("programs", filepath.Join(dir, name)); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		lab.Skip(tb, fmt.Sprintf("needs the Go modules of Kubernetes: %v", err))
	}
	return dir
}
