package view_test

import (
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
	"github.com/serialspan/serialspan/registry"
)

// TestPortsShowSerialNumber lists an unpublished adapter on a narrow terminal. Its whole serial number must appear.
func TestPortsShowSerialNumber(t *testing.T) {
	const serial = "9e0b1c7a54d3ec11a2f86b5f25bfaa52"
	adapter := profile.Candidate{Path: "/dev/ttyUSB0", Hardware: registry.Hardware{VID: "10c4", PID: "ea60", Serial: serial}}
	page := &output.Page{}
	page.Columns = 40

	view.Ports(page, client.PortsAnswer{Ports: []client.SerialPort{{Candidate: adapter}}})
	if got, want := page.Out.String(), "ttyUSB0: "+serial; !strings.Contains(got, want) {
		t.Errorf("ports shows\n%s\nwant %q in it", got, want)
	}
}

// For a port that matches a rule and was also published by command, the output names the rule and the keys to add
// to it.
func TestPortsShowRuleEdit(t *testing.T) {
	edit := client.RuleEdit{Rule: "devices.rules[0]", Keys: "max_stale: 1s"}
	page := &output.Page{}

	view.Ports(page, client.PortsAnswer{Ports: []client.SerialPort{{Device: "lock", RuleEdit: edit}}})
	if got := page.Out.String(); !strings.Contains(got, edit.Rule) || !strings.Contains(got, edit.Keys) {
		t.Errorf("ports shows\n%s\nwant %v in it", got, edit)
	}
}

// The rule for a port is shown once, with its place, and only while the configuration lacks the port's options.
func TestPortsShowRule(t *testing.T) {
	const rule, shared = "- {match: {serial: A53X7K}, max_stale: 1s}", "devices.rules[3]"
	for title, test := range map[string]struct {
		port  client.SerialPort
		count int
		also  string
	}{
		"a shared rule": {client.SerialPort{RuleBefore: shared}, 1, shared},
		"an own rule":   {client.SerialPort{RuleBefore: shared, RuleEdit: client.RuleEdit{Rule: shared, Keys: "hold: 1m"}}, 0, "hold: 1m"},
		"configured":    {client.SerialPort{RuleBefore: shared, IsConfigured: true}, 0, "lock"},
		"unplugged":     {client.SerialPort{IsUnplugged: true}, 1, "(unplugged)"},
	} {
		test.port.Device, test.port.Rule = "lock", rule
		page := &output.Page{}

		view.Ports(page, client.PortsAnswer{Ports: []client.SerialPort{test.port}})
		if got := page.Out.String(); strings.Count(got, rule) != test.count || !strings.Contains(got, test.also) {
			t.Errorf("%s: ports shows\n%s\nwant the rule %d times, and %q", title, got, test.count, test.also)
		}
	}
}
