package web

import (
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/problem"
)

// unpublishedPort is a serial port of this host that no member can use.
type unpublishedPort struct {
	profile.Candidate
	User string `json:"user,omitempty"`
	Why  string `json:"why"`
	Next string `json:"next,omitempty"`
	Rule string `json:"rule,omitempty"` // rule that would publish the port; empty if no rule would
}

// unpublishedPorts lists this host's unpublished ports. It omits placeholders without hardware, of which a
// host may have dozens.
func (l *live) unpublishedPorts(status client.Status) []unpublishedPort {
	isWithheld := slices.ContainsFunc(status.ProblemDetails, func(p client.Problem) bool { return p.Code == problem.IdentityOtherBoard })
	ports, all := l.agent.Ports(), []unpublishedPort{}
	for _, p := range ports {
		isPlaceholder := p.Skip != "" && p.Next == ""
		if p.Device != "" || isPlaceholder {
			continue
		}
		one := unpublishedPort{Candidate: p.Candidate, User: p.User, Why: p.Why, Next: p.Next}
		// "serialspan unpublish" overrides rules, and a port without a next step is about to be published.
		lacksRule := p.By != client.ByCommand && p.Next != ""
		if lacksRule && p.Skip == "" && !isWithheld {
			one.Rule = l.ruleFor(p, ports)
		}
		all = append(all, one)
	}
	return all
}

// ruleFor returns a rule that matches p and no other port in ports.
func (l *live) ruleFor(p client.SerialPort, ports []client.SerialPort) string {
	hasTwin := slices.ContainsFunc(ports, func(o client.SerialPort) bool { return o.Path != p.Path && o.Hardware.IsSameStick(p.Hardware) })
	match := profile.MatchOf(p.Candidate, hasTwin || !p.Hardware.HasOwnSerial()).YAML()
	if l.isApp { // the options of the Home Assistant app expect the match as a string
		match = "'" + strings.ReplaceAll(match, "'", "''") + "'"
	}
	return "- {match: " + match + "}"
}
