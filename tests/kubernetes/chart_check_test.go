package kubernetes

import (
	"os/exec"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// someConfig is a Helm flag that sets agent.config, so that the chart includes the config-check Job.
const someConfig = "--set=agent.config.log.level=debug"

// TestChartConfigCheck checks that the config-check Job gets the same configuration as the agents, and that its
// command reports the errors in that configuration.
func TestChartConfigCheck(t *testing.T) {
	t.Parallel()
	chart := chartCopy(t)
	for config, wantError := range map[string]string{
		`{devices: {publsh: all}}`:            "publsh",
		`{devices: {default_allow: [wyse1]}}`: "devices.default_allow[0]",
		`{devices: {profiles_dir: /var/lib/serialspan/own, rules: [{match: {vid: "0658", pid: "0200"}, name: "{{.Node}}-a", profile: own}]}}`: "",
	} {
		values := lab.WriteTemp(t, "{nodeSelector: {sticks: 'yes'}, imagePullSecrets: [{name: pull}], metrics: {secretName: token}, agent: {config: "+config+"}}")
		render := func(template string, first any) string {
			text := chartObjects(t, chart, "--values="+values, "--show-only=templates/"+template)
			if err := yaml.Unmarshal([]byte(text), first); err != nil {
				t.Fatal(err)
			}
			return text
		}

		var configMap struct{ Data map[string]string }
		var job struct {
			Spec struct {
				Template struct {
					Metadata struct{ Annotations map[string]string }
					Spec     struct{ Containers []struct{ Args []string } }
				}
			}
		}
		render("agent.yaml", &configMap)
		manifest := render("config-check.yaml", &job)

		for text, want := range map[string]bool{
			"hook: pre-install,pre-upgrade": true, "delete-policy: before-hook-creation,hook-succeeded\n": true,
			"automountServiceAccountToken: false": true, "activeDeadlineSeconds:": true, "- name: pull": true,
			"nodeSelector:": false, "hostPath": false, "secret": false, "configMap": false, "serviceAccountName": false,
		} {
			if strings.Contains(manifest, text) != want {
				t.Errorf("the Job has %q: %v, want %v", text, !want, want)
			}
		}

		pod := job.Spec.Template
		text := pod.Metadata.Annotations["serialspan.io/agent-config"]
		if want := configMap.Data["serialspan.yaml"]; text != want {
			t.Errorf("the Job checks %q, but the agents get %q", text, want)
		}

		out, err := exec.Command(lab.Program(t), append(pod.Spec.Containers[0].Args, "--config="+lab.WriteTemp(t, text))...).CombinedOutput()
		if (err != nil) != (wantError != "") || !strings.Contains(string(out), wantError) {
			t.Errorf("the Job's command with config %s: got %v, %s; want the error %q", config, err, out, wantError)
		}
	}
}

// TestChartConfigCheckOmitted checks that the chart omits the config-check Job if it is disabled or unnecessary,
// or if it could fail on valid values. In the last case, the notes must contain a warning.
func TestChartConfigCheckOmitted(t *testing.T) {
	t.Parallel()
	chart := chartWithNotes(t)
	const checks, warns, silent = "checks", "warns", "silent"
	const config = "agent: {config: {log: {level: debug}}}\n"

	for _, test := range []struct{ values, want string }{
		{"{}", silent},
		{"agent: {enabled: false, config: {log: {level: debug}}}", silent},
		{"agent: {checkConfig: false, config: {log: {level: debug}}}", silent},
		{config, checks},
		{config + "image: {tag: '0.10.0@sha256:12ab'}", checks},
		{config + "image: {tag: v0.5.0-rc.1}", checks},
		{config + "image: {tag: 0.4.0}", warns},
		{config + "image: {tag: latest}", warns},
		{config + "image: {tag: 2026.12.01}", warns},
		{"agent: {config: {devices: {rules: [" + strings.Repeat("{match: {path: /"+strings.Repeat("a", 100)+"}},", 2500) + "]}}}", warns},
	} {
		specs := printedSpecs(t, []byte(chartObjects(t, chart, "--values="+lab.WriteTemp(t, test.values))))
		hasJob, hasWarning := specs["Job/config-check"] != "", strings.Contains(specs["Notes/all"], "agent.config was not checked")
		if hasJob != (test.want == checks) || hasWarning != (test.want == warns) {
			t.Errorf("values %.100q: got Job %v and warning %v, want the outcome %q", test.values, hasJob, hasWarning, test.want)
		}
	}
}
