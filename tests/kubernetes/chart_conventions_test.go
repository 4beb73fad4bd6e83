package kubernetes

import (
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/tests/internal/artifacts"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/wait"
)

// allObjects is a Helm flag that enables all of the chart's optional objects.
const allObjects = someConfig + ",service.enabled=true,metrics.secretName=token,metrics.podMonitor=true," +
	"websocket.node=cloud,websocket.host=hub.example.net,websocket.httpRoute.parentRefs[0].name=external"

type renderedMetadata struct {
	Name                string
	Labels, Annotations map[string]string
}

type renderedPod struct {
	Metadata renderedMetadata
	Spec     struct {
		PriorityClassName string `yaml:"priorityClassName"`
		Containers        []struct {
			ReadinessProbe struct{ Exec struct{ Command []string } } `yaml:"readinessProbe"`
		}
	}
}

type renderedObject struct {
	Kind     string
	Metadata renderedMetadata
	Spec     struct {
		Selector                 any
		PodSelector              any  `yaml:"podSelector"`
		PublishNotReadyAddresses bool `yaml:"publishNotReadyAddresses"`
		Template                 *renderedPod
	}
}

// releasedChart returns the directory of a release's chart.
func releasedChart(t *testing.T, revision string) string {
	t.Helper()
	return filepath.Join(releases.Source(t, revision), "deploy", "helm", "serialspan")
}

// renderAll returns all objects that a chart can create, by KIND/NAME.
func renderAll(t *testing.T, chart string, flags ...string) map[string]renderedObject {
	t.Helper()
	objects := map[string]renderedObject{}
	decoder := yaml.NewDecoder(strings.NewReader(chartObjects(t, chart, append(flags, allObjects)...)))
	for {
		var object renderedObject
		err := decoder.Decode(&object)
		if err == io.EOF {
			return objects
		}
		if err != nil {
			t.Fatalf("decode the rendered chart: %v", err)
		}
		objects[object.Kind+"/"+object.Metadata.Name] = object
	}
}

// TestChartLabels renders all objects. Each must have the recommended labels, and keep the labels and selectors
// that it had in the latest release.
func TestChartLabels(t *testing.T) {
	t.Parallel()
	objects := renderAll(t, chartInCluster(t), "--set=podLabels.team=home")
	for name, object := range objects {
		labels := object.Metadata.Labels
		want := map[string]string{"app.kubernetes.io/name": "serialspan", "app.kubernetes.io/instance": "serialspan"}
		want["app.kubernetes.io/component"] = labels["app.kubernetes.io/component"] // any value, but the pods must have the same one
		if pod := object.Spec.Template; pod != nil {
			wantLabels(t, "the pods of "+name, pod.Metadata.Labels, want)
		}

		want["app.kubernetes.io/version"] = artifacts.NewestVersion(t)
		want["app.kubernetes.io/managed-by"] = "Helm"
		wantLabels(t, name, labels, want)
	}

	for name, old := range renderAll(t, releasedChart(t, releases.Newest().Revision)) {
		now := objects[name]
		got, want := []any{now.Spec.Selector, now.Spec.PodSelector}, []any{old.Spec.Selector, old.Spec.PodSelector}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("selectors of %s: got %v, want %v", name, got, want)
		}

		delete(old.Metadata.Labels, "app.kubernetes.io/version")
		wantLabels(t, name, now.Metadata.Labels, old.Metadata.Labels)
		if old.Spec.Template != nil {
			wantLabels(t, "the pods of "+name, now.Spec.Template.Metadata.Labels, old.Spec.Template.Metadata.Labels)
		}
	}
}

// wantLabels checks that got has each label in want, and that none of those is empty.
func wantLabels(t *testing.T, object string, got, want map[string]string) {
	t.Helper()
	for key, value := range want {
		if got[key] == "" || got[key] != value {
			t.Errorf("label %s of %s: got %q, want %q and not empty", key, object, got[key], value)
		}
	}
}

// TestChartPodValues sets podLabels, podAnnotations and priorityClassName on top of the released values, as
// --reuse-values does. Each pod must get them, except for keys that belong to the chart.
func TestChartPodValues(t *testing.T) {
	t.Parallel()
	chart := chartInCluster(t)
	defaults := renderAll(t, chart)
	oldValues, err := os.ReadFile(filepath.Join(releasedChart(t, releases.Newest().Revision), "values.yaml"))
	if err == nil {
		err = os.WriteFile(filepath.Join(chart, "values.yaml"), oldValues, 0o644)
	}
	if err != nil {
		t.Fatalf("copy the released values: %v", err)
	}
	values := lab.WriteTemp(t, `
podLabels: {team: "007", empty: "", app.kubernetes.io/name: x, serialspan.io/part: x, serialspan.io/websocket: "true"}
podAnnotations: {text: "a: b\nc\n", serialspan.io/configuration: x, serialspan.io/agent-config: x}
priorityClassName: home`)

	pods := 0
	for name, object := range renderAll(t, chart, "--values="+values) {
		pod, plain := object.Spec.Template, defaults[name].Spec.Template
		if pod == nil {
			continue
		}
		pods++

		want := renderedMetadata{Labels: map[string]string{"team": "007", "empty": ""}, Annotations: map[string]string{"text": "a: b\nc\n"}}
		maps.Copy(want.Labels, plain.Metadata.Labels)
		maps.Copy(want.Annotations, plain.Metadata.Annotations)
		if !reflect.DeepEqual(pod.Metadata, want) {
			t.Errorf("metadata of the pods of %s: got %q, want %q", name, pod.Metadata, want)
		}
		if got := pod.Spec.PriorityClassName; got != "home" {
			t.Errorf("priority class of %s: got %q, want home", name, got)
		}

		defaultClass := ""
		if object.Kind == "DaemonSet" {
			defaultClass = "system-node-critical"
		}
		if got := plain.Spec.PriorityClassName; got != defaultClass {
			t.Errorf("default priority class of %s: got %q, want %q", name, got, defaultClass)
		}
	}
	if pods != 6 {
		t.Errorf("objects with pods: got %d, want 6", pods)
	}
}

// TestChartProbe runs the command of the readiness probe against an agent that has a problem, no peers and no HTTP
// listener. It must succeed only while that agent runs. The agents' Services must not depend on it.
func TestChartProbe(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	objects := renderAll(t, chartCopy(t))
	for _, name := range []string{"Service/serialspan-agents", "Service/serialspan-websocket"} {
		if !objects[name].Spec.PublishNotReadyAddresses {
			t.Errorf("publishNotReadyAddresses of %s: got false, want true", name)
		}
	}

	agent := lab.StartAgent(t, lab.NewNetwork(t, "node").Host("node"), "node", lab.NewSecret(t), lab.Settings{
		"http":        lab.Settings{"listen": "off"},
		"attachments": []lab.Settings{{"device": "missing", "pty": filepath.Join(lab.WriteTemp(t, ""), "below-a-file")}},
	})
	wait.For(t, "a problem", func() error {
		status, err := agent.Client().StatusAnswer(t.Context())
		if err == nil && len(status.Problems) == 0 {
			return errors.New("the status has none")
		}
		return err
	})

	checkProbes := func(state string, wantReady bool) {
		for _, name := range []string{"DaemonSet/agent", "DaemonSet/agent-websocket"} {
			command := objects[name].Spec.Template.Spec.Containers[0].ReadinessProbe.Exec.Command
			if len(command) < 2 {
				t.Fatalf("probe of %s: got %q, want a command with arguments", name, command)
			}
			_, err := agent.Run(command[1:]...) // Run overrides --socket
			if isReady := err == nil; isReady != wantReady {
				t.Errorf("readiness of a %s agent of %s: got %v (%v), want %v", state, name, isReady, err, wantReady)
			}
		}
	}

	checkProbes("running", true)
	agent.Kill()
	checkProbes("killed", false)
}
