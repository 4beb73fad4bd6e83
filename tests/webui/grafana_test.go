package webui

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// TestGrafana runs promtool on an agent's metrics, the alert rules and their tests, and the dashboard's queries.
// The agent must export every metric that the rules and queries use.
func TestGrafana(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "wget", "promtool")
	run := func(input string, args ...string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "promtool", args...)
		cmd.Dir, cmd.Stdin = "../../deploy/grafana", strings.NewReader(input)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}

	metrics := metricsOfAgent(t)
	run(metrics, "check", "metrics")
	run("", "check", "rules", "alerts.yaml")
	run("", "test", "rules", "alerts_test.yaml", "alerts_week_test.yaml")

	var queries []string
	for _, ofPanel := range dashboardPanels(t) {
		queries = append(queries, ofPanel...)
	}
	type rule struct {
		Record string `json:"record"`
		Expr   string `json:"expr"`
	}
	var rules []rule
	for i, query := range queries {
		rules = append(rules, rule{fmt.Sprint("query", i), strings.NewReplacer("$device", ".*", "$__rate_interval", "5m").Replace(query)})
	}
	file, err := json.Marshal(map[string]any{"groups": []any{map[string]any{"name": "dashboard", "rules": rules}}})
	if err != nil {
		t.Fatal(err)
	}
	run(string(file), "check", "rules", "/dev/stdin")

	alerts, err := os.ReadFile("../../deploy/grafana/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range regexp.MustCompile(`\b(serialspan|process)_[a-z_]+`).FindAllString(string(alerts)+strings.Join(queries, "\n"), -1) {
		if !strings.Contains(metrics, "\n"+name+"{") && !strings.Contains(metrics, "\n"+name+" ") {
			t.Errorf("an alert or panel uses the metric %s, which the agent does not export", name)
		}
	}
}

// metricsOfAgent returns the metrics of an agent with one device and one attachment.
func metricsOfAgent(t *testing.T) string {
	t.Helper()
	host := lab.NewNetwork(t, "garage").Host("garage")
	agent := lab.StartAgent(t, host, "garage", lab.NewSecret(t), lab.Settings{"devices": lab.Device("stick", lab.NewTTY(t).Path)})
	link := filepath.Join(agent.Dir, "stick")
	agent.WaitDevice("stick")
	agent.MustRun("attach", "stick", "--pty", link)
	agent.WaitAttachment(link, client.AttachmentReady)
	out, err := host.Command(t.Context(), "wget", "-qO-", "http://127.0.0.1:9646/metrics").Output()
	if err != nil {
		t.Fatal(err)
	}
	return string(out)
}

// dashboardPanels returns the queries of each panel, by its title.
func dashboardPanels(t *testing.T) map[string][]string {
	t.Helper()
	text, err := os.ReadFile("../../deploy/grafana/dashboard.json")
	if err != nil {
		t.Fatal(err)
	}
	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal(text, &dashboard); err != nil {
		t.Fatal(err)
	}

	queries := map[string][]string{}
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			queries[panel.Title] = append(queries[panel.Title], target.Expr)
		}
	}
	if len(queries) < 10 {
		t.Fatalf("the dashboard has %d panels, want at least 10", len(queries))
	}
	return queries
}
