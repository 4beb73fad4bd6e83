package kubernetes

import (
	"fmt"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// TestChartModes checks that file modes reach the agent as written in the values, although Helm parses 0660 as the
// number 432.
func TestChartModes(t *testing.T) {
	t.Parallel()
	chart := chartCopy(t)
	for written, want := range map[string]string{
		"0660": "0660", "0400": "0400", "0777": "0777", "660": "0660", "400": "0400", "440": "0440", "444": "0444", `"432"`: "0432", `"0620"`: "0620",
	} {
		values := fmt.Sprintf(`agent: {config: {control: {mode: %[1]s}, attachments: [
  {device: a, pty: {link: /run/a, mode: %[1]s}}, {device: b, unix: [{link: /run/b, mode: %[1]s}]}, {device: c, pty: /run/c, line: null}]}}`, written)
		var configMap struct{ Data map[string]string }
		if err := yaml.Unmarshal([]byte(chartObjects(t, chart, "--values="+lab.WriteTemp(t, values), "--show-only=templates/agent.yaml")), &configMap); err != nil {
			t.Fatal(err)
		}

		config, err := configs.Load(lab.WriteTemp(t, configMap.Data["serialspan.yaml"]))
		if err != nil {
			t.Fatalf("load the configuration rendered with mode %s: %v", written, err)
		}
		for _, have := range []fmt.Stringer{config.Control.Mode, config.Attachments[0].PTY.Mode, config.Attachments[1].Unix.Mode} {
			if have.String() != want {
				t.Errorf("mode: %s became %s, want %s", written, have, want)
			}
		}
	}
}

// TestChartNotesNumericIDs checks that the chart's notes warn about unquoted USB IDs and serial numbers that Helm
// has parsed as numbers.
func TestChartNotesNumericIDs(t *testing.T) {
	t.Parallel()
	chart := chartWithNotes(t)
	for rules, want := range map[string]string{
		`[{match: {serial: 0001}}]`:                                      "serial: 1",
		`{match: {vid: 0403, pid: "6001"}}`:                              "vid: 259",
		`[{match: {vid: "0403", pid: 0000}}]`:                            "pid: 0",
		`[{match: {vid: 1a86, pid: "7523", serial: "0001"}, dtr: null}]`: "",
		`[{match: "{serial: 0001}"}]`:                                    "",
	} {
		values := lab.WriteTemp(t, "agent: {config: {devices: {rules: "+rules+"}}}")
		notes := printedSpecs(t, []byte(chartObjects(t, chart, "--values="+values)))["Notes/all"]
		if strings.Contains(notes, "WARNING") != (want != "") || !strings.Contains(notes, want) {
			t.Errorf("notes for rules %s: want a warning only about %q, got:\n%s", rules, want, notes)
		}
	}
}
