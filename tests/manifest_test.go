package tests

import (
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/kube"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

var update = flag.Bool("update", false, "write deploy/kubernetes/serialspan.yaml again")

// manifestHead is what Helm's user does by hand.
const manifestHead = `# SerialSpan for a Kubernetes without Helm: kubectl apply -f serialspan.yaml
# Made from deploy/helm/serialspan by: go test ./tests -run TestManifest -update
apiVersion: v1
kind: Namespace
metadata:
  name: serialspan
  labels: {pod-security.kubernetes.io/enforce: privileged, pod-security.kubernetes.io/warn: privileged}
`

// TestManifest compares the manifest for people without Helm with the chart.
func TestManifest(t *testing.T) {
	t.Parallel()
	deploy := filepath.Join(lab.Root(t), "deploy")
	path := filepath.Join(deploy, "kubernetes", "serialspan.yaml")
	want := manifestHead + kube.Render(t, filepath.Join(deploy, "helm", "serialspan"), "serialspan")
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	have, err := os.ReadFile(path)
	if err != nil || string(have) != want {
		t.Errorf("%s is not what the chart says (%v); run: go test ./tests -run TestManifest -update", path, err)
	}
}
