package surface

import (
	"errors"
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/modbustest"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/wait"
)

// StartAgent starts a loopback-only agent that publishes the device "stick", plus any extra rules.
func StartAgent(t *testing.T, program string, more ...lab.Settings) (*lab.Agent, *lab.TTY) {
	t.Helper()
	device := lab.NewTTY(t)
	devices := lab.Device("stick", device.Path)
	devices["rules"] = append(devices["rules"].([]lab.Settings), more...)
	agent := lab.StartAgentBy(t, program, nil, "promise", lab.NewSecretBy(t, program), lab.Settings{
		"mesh":    lab.Settings{"listen": "127.0.0.1:0", "kubespan": "off"},
		"http":    lab.Settings{"listen": "127.0.0.1:0"},
		"devices": devices,
	})
	agent.WaitDevice("stick")
	return agent, device
}

// servedMetrics returns the surface lines for the binary's metrics. declared tells it which features the binary
// supports. The process_* metrics are omitted, because they depend on the host.
func servedMetrics(t *testing.T, program string, declared []string) (lines []string) {
	t.Helper()
	hasModbus, hasCodes := slices.Contains(declared, "config .devices.rules[].protocol = modbus"), slices.Contains(declared, "package mesh/problem")
	for _, m := range regexp.MustCompile(`(?m)^# TYPE (serialspan_\w+ \w+)\n(.*)`).FindAllStringSubmatch(ScrapeMetrics(t, program, hasModbus, hasCodes), -1) {
		lines = append(lines, "metric "+m[1])
		for _, label := range regexp.MustCompile(`[{,](\w+)="`).FindAllStringSubmatch(m[2], -1) {
			lines = append(lines, "metric "+m[1]+" {"+label[1]+"}")
		}
	}
	return lines
}

// ScrapeMetrics returns the metrics of an agent with a device and an attachment and, if supported, an active
// Modbus unit and a problem.
func ScrapeMetrics(t *testing.T, program string, hasModbus, hasCodes bool) string {
	t.Helper()
	var rules []lab.Settings
	if hasCodes {
		rules = append(rules, lab.Settings{"match": lab.Settings{"path": filepath.Join(t.TempDir(), "missing")}, "name": "missing"})
	}
	if hasModbus {
		rules = append(rules, lab.Settings{"match": lab.Settings{"path": lab.NewModbusBus(t, 115200).Path}, "name": "bus", "protocol": "modbus"})
	}
	agent, _ := StartAgent(t, program, rules...)
	defer agent.Stop()

	if hasModbus {
		agent.WaitDevice("bus")
		master := modbustest.NewMaster(t, agent, "bus", "pty", 0)
		wait.For(t, "an answer of the Modbus unit", func() error { return master.Read(0, 1) })
	}
	if hasCodes {
		observe.WaitProblemCode(t, agent, "rule-path-missing", "missing")
	}
	agent.MustRun("attach", "stick", "--tcp", "127.0.0.1:0")

	var address []string
	wait.For(t, "the address of the metrics", func() error {
		if address = regexp.MustCompile(`served by HTTP.* address=(127\.0\.0\.1:\d+)`).FindStringSubmatch(agent.Log()); address == nil {
			return errors.New("the log does not have it")
		}
		return nil
	})

	web := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: wait.Limit}
	response, err := web.Get("http://" + address[1] + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("get the metrics: %s, %v", response.Status, err)
	}
	return string(text)
}
