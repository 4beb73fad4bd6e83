package kubernetes

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/manual"
)

// gitOpsObject has the fields of Flux, Argo CD and External Secrets that have to agree with the chart.
type gitOpsObject struct {
	Kind     string
	Metadata struct {
		Name, Namespace string
		Labels          map[string]string
	}
	Spec struct {
		Target struct{ Name string }
		Data   []struct {
			SecretKey string `yaml:"secretKey"`
		}
		URL         string
		ChartRef    struct{ Kind, Name string } `yaml:"chartRef"`
		Values      map[string]any
		Destination struct{ Namespace string }
		Source      struct {
			RepoURL string `yaml:"repoURL"`
			Chart   string
			Helm    struct {
				ValuesObject map[string]any `yaml:"valuesObject"`
			}
		}
	}
}

// TestManifestOfGitOps renders the chart with the values from the manual's Flux and Argo CD examples. The values
// must be valid, and the agents must read the Secret that the ExternalSecret creates.
func TestManifestOfGitOps(t *testing.T) {
	t.Parallel()
	lab.NeedTools(t, "helm")
	objects := map[string]gitOpsObject{}
	for _, b := range manual.Blocks(t, "yaml gitops") {
		for document := range strings.SplitSeq(b.Text, "\n---\n") {
			var o gitOpsObject
			if err := yaml.Unmarshal([]byte(document), &o); err != nil {
				t.Fatalf("parse the YAML at %s: %v", b.Where, err)
			}
			objects[o.Kind] = o
		}
	}

	namespace, secret, flux, argo := objects["Namespace"].Metadata, objects["ExternalSecret"], objects["HelmRelease"], objects["Application"].Spec
	if namespace.Labels["pod-security.kubernetes.io/enforce"] != "privileged" || secret.Metadata.Namespace != namespace.Name || len(secret.Spec.Data) != 1 {
		t.Fatalf("got Namespace %+v and ExternalSecret %+v; want a privileged namespace that contains the secret, with one key", namespace, secret)
	}
	source := objects[flux.Spec.ChartRef.Kind]
	if source.Metadata.Name != flux.Spec.ChartRef.Name || source.Metadata.Namespace != flux.Metadata.Namespace {
		t.Errorf("chart source: got %+v, want %+v in the HelmRelease's namespace", source.Metadata, flux.Spec.ChartRef)
	}

	for tool, release := range map[string]struct {
		chart, namespace string
		values           map[string]any
	}{
		"Flux":    {source.Spec.URL, flux.Metadata.Namespace, flux.Spec.Values},
		"Argo CD": {"oci://" + argo.Source.RepoURL + "/" + argo.Source.Chart, argo.Destination.Namespace, argo.Source.Helm.ValuesObject},
	} {
		if strings.Replace(release.chart, "REGISTRY", kubeRegistry, 1) != kubeChart || release.namespace != namespace.Name {
			t.Errorf("%s installs %s into %q; want the chart of make push in %q", tool, release.chart, release.namespace, namespace.Name)
		}

		values, err := yaml.Marshal(release.values)
		if err == nil {
			err = manual.CheckValues(t, manual.Block{Text: string(values)})
		}
		if err != nil {
			t.Fatalf("check the values of the %s example: %v", tool, err)
		}

		out, err := exec.Command("helm", "template", "serialspan", "../../deploy/helm/serialspan", "--namespace="+release.namespace,
			"--kube-version=1.36.0", "--api-versions=resource.k8s.io/v1", "--values="+lab.WriteTemp(t, string(values))).CombinedOutput()
		if err != nil {
			t.Fatalf("helm template with the values of the %s example: %v\n%s", tool, err, out)
		}
		specs := printedSpecs(t, out)
		want := fmt.Sprintf("secretKeyRef:map[key:%s name:%s]", secret.Spec.Data[0].SecretKey, secret.Spec.Target.Name)
		if !strings.Contains(specs["DaemonSet/agent"], want) || specs["DaemonSet/plugin"] == "" {
			t.Errorf("%s example: want a plugin, and agents with %s; got:\n%s", tool, want, out)
		}
	}
}

// chartWithNotes returns a copy of the chart that has its notes in the object Notes/all, since "helm template" omits them.
func chartWithNotes(t *testing.T) string {
	t.Helper()
	chart := chartCopy(t)
	const object = `{kind: Notes, metadata: {name: all}, spec: {{ include "serialspan/templates/NOTES.txt" . | toJson }}}`
	if err := os.WriteFile(filepath.Join(chart, "templates", "notes.yaml"), []byte(object), 0o644); err != nil {
		t.Fatal(err)
	}
	return chart
}

// TestChartNotesByVersion checks that the chart's notes recommend only the way of requesting a device that suits
// the Kubernetes version.
func TestChartNotesByVersion(t *testing.T) {
	t.Parallel()
	chart := chartWithNotes(t)
	const tcp, claim, limit = "service.enabled=true", "kind: ResourceClaimTemplate", "{limits:"
	for version, want := range map[string]string{"1.33.4+k3s1": tcp, "1.34.0": claim, "1.35.9-eks-1": claim, "1.36.0-eks-1": limit} {
		notes := printedSpecs(t, []byte(chartObjects(t, chart, "--kube-version="+version)))["Notes/all"]
		for _, advice := range []string{tcp, claim, limit} {
			if strings.Contains(notes, advice) != (advice == want) {
				t.Errorf("notes for Kubernetes %s: want only the advice %q, got:\n%s", version, want, notes)
			}
		}
	}
}

// TestManifestNotesRecommendStandby checks that the chart's notes recommend standby for each gateway that the
// agents of all nodes would connect to.
func TestManifestNotesRecommendStandby(t *testing.T) {
	t.Parallel()
	chart := chartWithNotes(t)
	const gateway = `{connect: "tcp://192.168.1.23:23", name: zwave}`
	withRules := func(rules string) string { return "agent: {config: {devices: {rules: " + rules + "}}}\n" }

	for values, want := range map[string]string{
		"{}":               "",
		withRules(gateway): "tcp://192.168.1.23:23",
		withRules(`[` + gateway + `, {match: {serial: A}}, {connect: "modbus://127.example.net"}, {connect: "tcp://shed:23", standby: true}]`): "tcp://192.168.1.23:23, modbus://127.example.net",
		withRules(`[{connect: "unix:/run/a"}, {connect: "tcp://127.0.0.1:23"}, {connect: "tcp://[::1]:23"}, {connect: "modbus://localhost"}]`): "",
		withRules(gateway) + "nodeSelector: {kubernetes.io/hostname: wyse1}":                                                                   "",
	} {
		out, err := exec.Command("helm", "template", "serialspan", chart, "--kube-version=1.36.0", "--api-versions=resource.k8s.io/v1", "--values="+lab.WriteTemp(t, values)).CombinedOutput()
		if err != nil {
			t.Fatalf("helm template with values %s: %v\n%s", values, err, out)
		}

		notes := printedSpecs(t, out)["Notes/all"]
		_, warning, _ := strings.Cut(notes, "every node's agent connects to ")
		dialled, advice, _ := strings.Cut(warning, ".\n")
		if dialled != want || strings.Contains(advice, "standby: true") != (want != "") || !strings.Contains(notes, "kubectl get serialdevices") {
			t.Errorf("notes for values %s: want the usual instructions, and a standby warning only about %q; got:\n%s", values, want, notes)
		}
	}
}
