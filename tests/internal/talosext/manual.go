package talosext

import (
	"os"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/tests/internal/manual"
)

// ManualPatch returns the manual's first patch that contains text.
func ManualPatch(t *testing.T, text string) string {
	t.Helper()
	blocks := manual.Blocks(t, "yaml talos")
	at := slices.IndexFunc(blocks, func(b manual.Block) bool { return strings.Contains(b.Text, text) })
	if at < 0 {
		t.Fatalf("the manual has no patch with %q", text)
	}
	return blocks[at].Text
}

// ManualEnvironment returns the environment that the manual's ExtensionServiceConfig gives the service.
func ManualEnvironment(t *testing.T, secretFile, join, admin string) []string {
	t.Helper()
	secret, err := os.ReadFile(secretFile)
	if err != nil {
		t.Fatal(err)
	}
	var config struct{ Environment []string }
	text := strings.NewReplacer("CLUSTER-SECRET", strings.TrimSpace(string(secret)), "192.168.1.10", join, "ADMIN-NODEID", admin,
		"serial: A1B2C3D4", "path: /dev/ttyS9").Replace(ManualPatch(t, "SERIALSPAN_SECRET="))
	if err := yaml.Unmarshal([]byte(text), &config); err != nil {
		t.Fatal(err)
	}
	return config.Environment
}

// Rule is a NetworkRuleConfig.
type Rule struct {
	Selector struct {
		Ports    []int
		Protocol string
	} `yaml:"portSelector"`
	Ingress any
}

// ManualFirewall decodes each YAML document in the manual's patches as a firewall rule. Other kinds of document
// yield a rule without ports.
func ManualFirewall(t *testing.T) (rules []Rule) {
	t.Helper()
	for _, b := range manual.Blocks(t, "yaml talos") {
		for document := range strings.SplitSeq(b.Text, "---\n") {
			var rule Rule
			if err := yaml.Unmarshal([]byte(document), &rule); err != nil {
				t.Fatalf("parse the patch at %s: %v", b.Where, err)
			}
			rules = append(rules, rule)
		}
	}
	return rules
}

// ManualUDPPorts returns the UDP ports that the manual's firewall opens.
func ManualUDPPorts(t *testing.T) (ports []int) {
	t.Helper()
	for _, rule := range ManualFirewall(t) {
		if rule.Selector.Protocol == "udp" {
			ports = append(ports, rule.Selector.Ports...)
		}
	}
	return ports
}
