package kubernetes

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/kube"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

var update = flag.Bool("update", false, "write deploy/kubernetes/serialspan.yaml again")

// manifestHead is the start of the plain manifest. It creates the namespace, which Helm users set up themselves.
const manifestHead = `# SerialSpan for a Kubernetes without Helm: kubectl apply -f serialspan.yaml
# Made from deploy/helm/serialspan by: go test ./tests/kubernetes -run TestManifest -update
apiVersion: v1
kind: Namespace
metadata:
  name: serialspan
  labels: {pod-security.kubernetes.io/enforce: privileged, pod-security.kubernetes.io/warn: privileged}
`

// TestManifest checks that deploy/kubernetes/serialspan.yaml, the manifest for installing without Helm, matches
// the rendered chart.
func TestManifest(t *testing.T) {
	t.Parallel()
	deploy := filepath.Join(lab.Root(t), "deploy")
	path := filepath.Join(deploy, "kubernetes", "serialspan.yaml")
	want := manifestHead + kube.Render(t, filepath.Join(deploy, "helm", "serialspan"), "serialspan")
	want = strings.ReplaceAll(want, "    app.kubernetes.io/managed-by: Helm\n", "")
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	have, err := os.ReadFile(path)
	if err != nil || string(have) != want {
		t.Errorf("%s differs from the rendered chart (read error: %v); run: go test ./tests/kubernetes -run TestManifest -update", path, err)
	}
}

// TestManifestExamplesMinimumVersion checks that each example states the minimum Kubernetes version for the
// features that it uses. The test cluster is newer, so it would not reveal a wrong version.
func TestManifestExamplesMinimumVersion(t *testing.T) {
	t.Parallel()
	examples, _ := filepath.Glob("../../deploy/kubernetes/examples/*.yaml")
	if len(examples) == 0 {
		t.Fatal("found no YAML files in deploy/kubernetes/examples, want at least one")
	}

	for _, path := range examples {
		text, err := os.ReadFile(path)
		has := func(part string) bool { return strings.Contains(string(text), part) }
		hasLimit, evicts, want := has("{serialspan.io/"), has("evict: true"), "1.30"
		switch {
		case hasLimit && evicts:
			want = "1.37.2"
		case hasLimit || evicts:
			want = "1.36"
		case has("resourceClaims:"):
			want = "1.34"
		}

		if !has("\n# Needs Kubernetes " + want + " or newer") {
			t.Errorf("%s does not say that it needs Kubernetes %s (%v)", path, want, err)
		}
	}
}

// TestManifestOfOlderKubernetes checks that the chart includes the plugin only for Kubernetes 1.34 and later.
// Without a cluster, Helm reports the resource.k8s.io API as available for every version.
func TestManifestOfOlderKubernetes(t *testing.T) {
	t.Parallel()
	lab.NeedTools(t, "helm")
	chart := filepath.Join(lab.Root(t), "deploy", "helm", "serialspan")
	for version, want := range map[string]bool{"1.31.0": false, "1.33.4+k3s1": false, "1.34.0": true, "v1.36.1-eks-1": true} {
		out, err := exec.Command("helm", "template", "serialspan", chart, "--kube-version="+version, "--api-versions=resource.k8s.io/v1").CombinedOutput()
		if has := strings.Contains(string(out), "/serialspan-kube, plugin"); err != nil || has != want {
			t.Errorf("chart for Kubernetes %s has the plugin: got %v (error: %v), want %v", version, has, err, want)
		}
	}
}
