package kubernetes

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/releases"
)

// chartCopy returns a copy of the chart, for a test that changes it.
func chartCopy(t *testing.T) string {
	t.Helper()
	lab.NeedTools(t, "helm")
	dir := filepath.Join(t.TempDir(), "serialspan")
	if err := os.CopyFS(dir, os.DirFS(filepath.Join(lab.Root(t), "deploy", "helm", "serialspan"))); err != nil {
		t.Fatal(err)
	}
	return dir
}

// chartInCluster returns a copy of the chart that renders as if Helm were connected to a cluster. Its lookup calls
// are stubbed, and take the nodes from the value global.items.
func chartInCluster(t *testing.T) string {
	t.Helper()
	chart := chartCopy(t)
	lookups := strings.NewReplacer(`lookup "v1" "Node" "" ""`, "$.Values.global", `lookup "v1" "Namespace" "" "kube-system"`, `dict "kind" "Namespace"`)
	for _, name := range []string{"_helpers.tpl", "uninstall.yaml"} {
		file := filepath.Join(chart, "templates", name)
		text, err := os.ReadFile(file)
		if err := errors.Join(err, os.WriteFile(file, []byte(lookups.Replace(string(text))), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	return chart
}

// chartObjects returns what helm template prints.
func chartObjects(t *testing.T, chart string, args ...string) string {
	t.Helper()
	out, err := exec.Command("helm", append([]string{"template", "serialspan", chart}, args...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("helm template %v: %v\n%s", args, err, out)
	}
	return string(out)
}

// TestChartReusedValues renders the current templates with each release's values.yaml, as "helm upgrade
// --reuse-values" does. The output must be the same as with the current values.yaml.
func TestChartReusedValues(t *testing.T) {
	t.Parallel()
	today := chartCopy(t)
	releases.ForEach(t, "0.1.0", func(t *testing.T, r releases.Release) {
		reused := chartCopy(t)
		values, err := os.ReadFile(filepath.Join(releases.Source(t, r.Revision), "deploy/helm/serialspan/values.yaml"))
		if err := errors.Join(err, os.WriteFile(filepath.Join(reused, "values.yaml"), values, 0o644)); err != nil {
			t.Fatal(err)
		}

		for _, set := range []string{
			"failover.after=", "agent.config.log.level=debug", "agent.enabled=false", "websocket.node=cloud,websocket.host=hub.example.net",
			"service.enabled=true,failover.after=2m,agent.secretName=mesh,metrics.secretName=token,metrics.podMonitor=true,webAdmin.secretName=admin",
			"agent.identitySecretName=identities",
		} {
			have, want := strings.Split(chartObjects(t, reused, "--set", set), "\n"), strings.Split(chartObjects(t, today, "--set", set), "\n")
			for i := range min(len(have), len(want)) {
				if have[i] != want[i] || i == min(len(have), len(want))-1 && len(have) != len(want) {
					t.Errorf("values of %s with %s: line %d of %d is %q, want %q of %d", r.Version, set, i+1, len(have), have[i], want[i], len(want))
					break
				}
			}
		}
	})
}

// TestChartCapabilities renders the chart for various versions of Helm and Kubernetes. It must include the plugin
// and the admission policy, or mark the plugin as absent, or fail and ask for --kube-version. The test stubs
// .Capabilities with values.
func TestChartCapabilities(t *testing.T) {
	t.Parallel()
	chart := chartCopy(t)
	files, _ := filepath.Glob(filepath.Join(chart, "templates", "*"))
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err := errors.Join(err, os.WriteFile(file, bytes.ReplaceAll(text, []byte(".Capabilities"), []byte(".Values.global")), 0o644)); err != nil {
			t.Fatal(err)
		}
	}

	const complete, partial, refused = "complete", "partial", "refused"
	const cluster, claims = "apps/v1,apps/v1/Deployment", ",resource.k8s.io/v1"
	for _, test := range []struct{ helm, kubernetes, apis, want string }{
		{"v3.18.5", "v1.33.0", "apps/v1", refused}, // Helm's default without --kube-version
		{"v3.16.4+g7877b45", "v1.31.0", "apps/v1", refused},
		{"v3.18.5", "v1.36.0", "apps/v1", complete},
		{"v3.18.5", "v1.33.1", "apps/v1", partial},
		{"v3.18.5", "v1.31.0", "apps/v1", partial},
		{"v3.19.0", "v1.34.0", "apps/v1" + claims, complete},
		{"v4.2.0", "v1.33.0", "apps/v1" + claims, partial},
		{"v3.18.5", "v1.33.0", cluster, partial},
		{"v3.18.5", "v1.36.2", cluster + claims, complete},
		{"v3.18.5", "v1.34.1", cluster, partial}, // the resource.k8s.io API is disabled
	} {
		out, err := exec.Command("helm", "template", "serialspan", chart, "--set", "global.HelmVersion.Version="+test.helm+
			",global.KubeVersion.Version="+test.kubernetes+",global.APIVersions={"+test.apis+"}").CombinedOutput()
		has := func(text string) bool { return bytes.Contains(out, []byte(text)) }
		if test.want == refused {
			if err == nil || !has("pass your cluster's version with --kube-version") {
				t.Errorf("helm template for %+v: got %v, %.300s; want an error that asks for --kube-version", test, err, out)
			}
			continue
		}

		if err != nil {
			t.Errorf("helm template for %+v failed: %v: %.300s", test, err, out)
		}
		wantPlugin := test.want == complete
		if got := has("/serialspan-kube, plugin"); got != wantPlugin {
			t.Errorf("%+v: chart has the plugin: got %v, want %v", test, got, wantPlugin)
		}
		if got := has("kind: ValidatingAdmissionPolicy"); got != wantPlugin {
			t.Errorf("%+v: chart has the admission policy: got %v, want %v", test, got, wantPlugin)
		}
		if got := has("SERIALSPAN_KUBE_PLUGIN, value: absent"); got == wantPlugin {
			t.Errorf("%+v: chart marks the plugin as absent: got %v, want %v", test, got, !wantPlugin)
		}
	}
}

// TestChartUninstallHook checks that the chart has a pre-delete hook only when Helm is connected to a cluster.
// Argo CD, which runs "helm template", must not get the hook.
func TestChartUninstallHook(t *testing.T) {
	t.Parallel()
	if strings.Contains(chartObjects(t, chartCopy(t)), "pre-delete") {
		t.Error("the chart has a pre-delete hook without a cluster")
	}
	if !strings.Contains(chartObjects(t, chartInCluster(t)), "pre-delete") {
		t.Error("the chart has no pre-delete hook in a cluster")
	}
}

// TestChartTolerations checks that the controller and the Jobs tolerate control plane taints, and taints named in
// the values. They must never tolerate the NoSchedule taints of a failed or drained node.
func TestChartTolerations(t *testing.T) {
	t.Parallel()
	type toleration struct{ Key, Effect string }
	manifest := chartObjects(t, chartInCluster(t), someConfig, `--set-json=tolerations=[{"operator": "Exists"}, {"key": "edge"}, {"key": "node.kubernetes.io/unschedulable"}]`)

	found := 0
	for d := yaml.NewDecoder(strings.NewReader(manifest)); ; {
		var object struct {
			Kind string
			Spec struct {
				Template struct {
					Spec struct{ Tolerations []toleration }
				}
			}
		}
		if err := d.Decode(&object); err == io.EOF {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		if object.Kind != "Deployment" && object.Kind != "Job" {
			continue
		}
		found++

		for taint, want := range map[string]bool{
			"node-role.kubernetes.io/control-plane": true, "node-role.kubernetes.io/master": true, "edge": true,
			"node.kubernetes.io/unreachable": false, "node.kubernetes.io/not-ready": false, "node.kubernetes.io/unschedulable": false,
			"node.kubernetes.io/out-of-service": false, "ToBeDeletedByClusterAutoscaler": false,
		} {
			if have := slices.ContainsFunc(object.Spec.Template.Spec.Tolerations, func(o toleration) bool {
				return (o.Key == "" || o.Key == taint) && (o.Effect == "" || o.Effect == "NoSchedule")
			}); have != want {
				t.Errorf("the %s tolerates %s:NoSchedule: %v, want %v", object.Kind, taint, have, want)
			}
		}
	}

	if found != 3 {
		t.Errorf("%d Deployments and Jobs, want 3", found)
	}
}

// TestChartCustomTaints checks that the controller and the Jobs tolerate a custom taint automatically if all nodes
// that match nodeSelector have it. The taints of drained or failed nodes must not be tolerated.
func TestChartCustomTaints(t *testing.T) {
	t.Parallel()
	chart := chartInCluster(t)
	const nodes = `global.items=[
		{"metadata": {"labels": {"os": "linux", "sticks": ""}}, "spec": {"taints": [
			{"key": "edge", "effect": "NoSchedule"}, {"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"}]}},
		{"metadata": {"labels": {"os": "linux", "site": "shed"}}, "spec": {"taints": [
			{"key": "edge", "effect": "NoExecute"}, {"key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"}]}},
		{"metadata": {"labels": {"os": "linux"}}, "spec": {"taints": [{"key": "edge", "effect": "PreferNoSchedule"}]}}]`

	for selector, want := range map[string]map[string]int{"sticks=": {"NoSchedule": 3}, "site=shed": {"NoExecute": 3}, "os=linux": nil} {
		manifest := chartObjects(t, chart, someConfig, "--set-json", nodes, "--set", "nodeSelector."+selector)
		for _, effect := range []string{"NoSchedule", "NoExecute"} {
			if have := strings.Count(manifest, `{key: "edge", operator: Exists, effect: `+effect+`}`); have != want[effect] {
				t.Errorf("nodeSelector %s: %d pods tolerate the taint edge:%s, want %d", selector, have, effect, want[effect])
			}
		}
		if strings.Contains(manifest, "unschedulable") || strings.Contains(manifest, "out-of-service") {
			t.Errorf("nodeSelector %s: a pod tolerates a drained or dead node", selector)
		}
	}
}

// TestChartValueMistakes covers two likely mistakes in the values. An empty "config:" must behave like the default. A
// misspelt sectionName must be rejected, because the API server may drop the field, which would attach the route
// to all of the Gateway's listeners.
func TestChartValueMistakes(t *testing.T) {
	t.Parallel()
	chart := chartCopy(t)
	if chartObjects(t, chart, "--set=agent.config=null") != chartObjects(t, chart) {
		t.Error("the output with agent.config: null differs from the default output, want them equal")
	}
	out, err := exec.Command("helm", "template", "serialspan", chart, "--set=websocket.node=cloud,websocket.host=hub.example.net",
		`--set-json=websocket.httpRoute.parentRefs=[{"name": "external", "sectioname": "https"}]`).CombinedOutput()
	if err == nil || !bytes.Contains(out, []byte("sectioname")) {
		t.Errorf("helm template with a misspelt key: got %v, %.300s; want an error that names sectioname", err, out)
	}
}

// TestChartLeave checks that agents may leave their cluster only if agent.secretName is set. That Secret must be
// marked as external, so that the controller never creates it.
func TestChartLeave(t *testing.T) {
	t.Parallel()
	chart := chartCopy(t)
	for name, want := range map[string]bool{"": false, "mesh": true} {
		manifest := chartObjects(t, chart, "--set=agent.secretName="+name)
		if have := strings.Contains(manifest, "{name: SERIALSPAN_KUBE_SECRET, value: external}"); have != want {
			t.Errorf("with agent.secretName %q the Secret is external: %v, want %v", name, have, want)
		}
		if have := strings.Contains(manifest, `{name: SERIALSPAN_LEAVE, value: "true"}`); have != want {
			t.Errorf("with agent.secretName %q the agents may leave: %v, want %v", name, have, want)
		}
	}
}

// TestChartAdminToken checks that the agents get the admin token only if webAdmin.secretName is set, and that
// setting it does not expose their HTTP port.
func TestChartAdminToken(t *testing.T) {
	t.Parallel()
	chart := chartCopy(t)
	off, on := chartObjects(t, chart), chartObjects(t, chart, "--set=webAdmin.secretName=sign-in")
	for _, text := range []string{"admin_token_file: /etc/serialspan-admin/token", "{name: admin, mountPath: /etc/serialspan-admin,", `{name: admin, secret: {secretName: "sign-in"`} {
		if strings.Contains(off, text) || !strings.Contains(on, text) {
			t.Errorf("chart contains %q: got %v by default and %v with webAdmin.secretName, want false and true", text, strings.Contains(off, text), strings.Contains(on, text))
		}
	}
	if strings.Contains(on, "9646") {
		t.Error("webAdmin.secretName exposes the HTTP port")
	}
}

// TestChartIdentities checks that only the agents mount the nodes' identities, and only if the Secret is named.
func TestChartIdentities(t *testing.T) {
	t.Parallel()
	chart := chartCopy(t)
	off, on := chartObjects(t, chart), chartObjects(t, chart, "--set=agent.identitySecretName=node-keys")
	for _, text := range []string{
		"{name: SERIALSPAN_NODE_IDENTITY_FILE, value: /etc/serialspan-identities}",
		"{name: identities, mountPath: /etc/serialspan-identities, readOnly: true}",
		`{name: identities, secret: {secretName: "node-keys", defaultMode: 256}}`,
	} {
		if without, with := strings.Count(off, text), strings.Count(on, text); without != 0 || with != 1 {
			t.Errorf("chart contains %q: got %d times by default and %d times with agent.identitySecretName, want 0 and 1", text, without, with)
		}
	}
}
