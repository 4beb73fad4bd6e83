package web

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

// byIDDir holds the links that udev names after a stick's serial number.
const byIDDir = "/dev/serial/by-id"

// unpublishedPort is a serial port of this host that no member can use.
type unpublishedPort struct {
	profile.Candidate
	User string `json:"user,omitempty"`
	Why  string `json:"why"`
	Next string `json:"next,omitempty"`

	// Argument and Match select the port in a publish command and in a rule. They are already quoted, because
	// the stick supplies parts of them. Each is empty if that method would not publish the port.
	Argument string `json:"argument,omitempty"`
	Match    string `json:"match,omitempty"`
	// MayMove says that Argument is a tty number, which a different stick may get.
	MayMove bool `json:"may_move,omitempty"`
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
		canPublish := p.CanBePublished() && !isWithheld
		isUnique := hasUniqueSerial(p, ports)
		if canPublish && !l.isApp { // the app has no shell
			path := p.Path
			if isUnique {
				path = stablePath(byIDDir, p.Path)
			}
			one.Argument = naming.ShellWord(path)
			one.MayMove = p.Hardware.VID != "" && path == p.Path
		}
		if canPublish && p.By != client.ByCommand { // "serialspan unpublish" overrides rules
			one.Match = l.quoteMatch(profile.MatchOf(p.Candidate, !isUnique))
		}
		all = append(all, one)
	}
	return all
}

// hasUniqueSerial reports whether the serial number distinguishes p from every other port.
func hasUniqueSerial(p client.SerialPort, ports []client.SerialPort) bool {
	isTwin := func(o client.SerialPort) bool { return o.Path != p.Path && o.Hardware.IsSameStick(p.Hardware) }
	return p.Hardware.HasOwnSerial() && !slices.ContainsFunc(ports, isTwin)
}

// stablePath returns the link in dir that leads to tty, or tty itself if there is none.
func stablePath(dir, tty string) string {
	entries, _ := os.ReadDir(dir) // a host without udev has no such directory
	for _, entry := range entries {
		link := filepath.Join(dir, entry.Name())
		target, err := filepath.EvalSymlinks(link)
		if err == nil && target == tty {
			return link
		}
	}
	return tty
}

// quoteMatch returns the value of a rule's match key. The options of the Home Assistant app expect a string.
func (l *live) quoteMatch(match profile.Match) string {
	if l.isApp {
		return "'" + strings.ReplaceAll(match.YAML(), "'", "''") + "'"
	}
	return match.YAML()
}
