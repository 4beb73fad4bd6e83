// Package view formats the agent's responses for people: the status, the listings, and the events of a
// monitor. It sends no requests to the agent. It also decodes a device's terminal output to plain text
// (TextDecoder), and parses the --since flag (SinceFlag).
package view

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

// discoveryTime is how long a newly started agent may need to find the other members.
const discoveryTime = 10 * time.Second

// startingNote is shown with a list if the agent has not heard from all members yet.
const startingNote = "the agent has just started and has not heard from all members yet, so this may be incomplete; try again in a few seconds"

// Status shows each host with its devices, starting with this host, and then the problems.
func Status(p *output.Page, s client.StatusAnswer) {
	devices := map[string][]client.Device{}
	width := 0
	for _, d := range s.Devices {
		devices[d.NodeID.String()] = append(devices[d.NodeID.String()], d)
		width = max(width, len(d.Name)+len("  "))
	}
	unpublished := slices.DeleteFunc(slices.Clone(s.Ports), func(p client.SerialPort) bool { return !p.IsUndecided() })
	for _, one := range unpublished {
		width = max(width, len(one.ShortPath())+len("  "))
	}
	nodes := slices.DeleteFunc(slices.Clone(s.Nodes), func(n client.Node) bool { return n.State == client.NodeRemoved })
	for _, n := range nodes {
		width = max(width, len(n.Name))
	}

	slices.SortStableFunc(nodes, func(x, y client.Node) int {
		switch {
		case x.Self:
			return -1
		case y.Self:
			return 1
		}
		return 0
	})

	for _, n := range nodes {
		if s.Starting && isNotSeenYet(n) {
			p.Entry(width, n.Name, string(n.State), "not seen yet")
			continue
		}
		p.Entry(width, n.Name, string(n.State), nodeText(n, time.Duration(s.Uptime))+meteredText(n)+hubText(n))
		for _, d := range devices[n.ID.String()] {
			p.Entry(width, "  "+d.Name, d.State.String(), deviceText(d, n, s.Node))
			if text := standbyText(d); text != "" {
				p.Entry(width, "", "", text)
			}
		}
		for _, one := range unpublished {
			if n.Self {
				p.Entry(width, "  "+one.ShortPath(), "", "not published; see \"serialspan ports\" for details")
			}
		}
	}

	if k := s.Key; k != nil && isRotationIncomplete(*k) {
		fmt.Fprintln(&p.Out)
		p.Entry(width, "cluster secret", "", "key "+keyText(*k))
	}

	fmt.Fprintln(&p.Out)
	if len(s.ProblemDetails) == 0 {
		printNoProblem(p, s.Devices)
	}
	printProblems(p, s.Status)

	if s.Starting {
		p.Note(startingNote)
	} else if len(s.Devices) == 0 && slices.ContainsFunc(nodes, func(n client.Node) bool { return n.State == client.NodeKnown }) {
		p.Note("no serial devices are known, but the hosts that have not responded yet may have some")
	} else if len(s.Devices) == 0 {
		p.Note("no serial devices are published; run \"serialspan ports\" on a host that has one")
	}

	isCloneOrRemoved := slices.ContainsFunc(s.ProblemDetails, func(f client.Problem) bool {
		return f.Code == problem.IdentityIsCopy || f.Code == problem.IdentityRemoved
	})
	if len(nodes) == 1 && !isCloneOrRemoved && time.Duration(s.Uptime) > discoveryTime {
		p.Note("no other hosts yet; add one with \"serialspan invite\"")
	}
}

// isNotSeenYet reports whether n is another member that this agent knows of, but has not heard from.
func isNotSeenYet(n client.Node) bool {
	if n.Self || n.Heard != nil {
		return false
	}
	return n.State == client.NodeKnown || (n.State == client.NodeAlive && n.Path == "")
}

// isRotationIncomplete reports whether a new key is being distributed, some members lack the newest key, or
// they have kept the older keys from being dropped.
func isRotationIncomplete(k client.Key) bool {
	hasMissingMembers := k.Rotation != nil && len(k.Rotation.Missing)+len(k.Rotation.Unconfirmed) > 0
	return k.Next > 0 || len(k.Behind) > 0 || hasMissingMembers
}

// printNoProblem prints the summary for a host without problems. Only its owner and its consumers report a
// silent device as a problem. On other hosts, the summary therefore refers the user to the owner.
func printNoProblem(p *output.Page, devices []client.Device) {
	i := slices.IndexFunc(devices, func(d client.Device) bool { return d.Silent != "" && d.State != client.DeviceAway })
	if i < 0 {
		fmt.Fprintln(&p.Out, "nothing is wrong")
		return
	}
	p.Say("this host has no problems, but %s is silent; run \"serialspan status\" on %s", devices[i].Name, devices[i].Node)
}

// nodeText describes whether a host is online, or how long it has been offline.
func nodeText(n client.Node, up time.Duration) string {
	switch {
	case n.Self:
		return "this host"
	case n.Uncertain:
		return "unknown while the hub is unreachable"
	case n.Distant && n.State == client.NodeAlive:
		return "online, according to the hub"
	case n.Distant:
		return "offline, according to the hub"
	case n.HeardBy != "":
		return "online, but this host has no path to it"
	case n.State == client.NodeAlive && n.Path == "" && n.Heard == nil:
		return "online, but this host cannot reach it"
	case n.State == client.NodeAlive && n.Path == "":
		return "unreachable for " + output.Since(time.Duration(*n.Heard))
	case n.State == client.NodeAlive && client.RelayOf(n.Path) != "":
		return "online, relayed by " + client.RelayOf(n.Path)
	case n.State == client.NodeAlive && n.Path == "websocket":
		return "online, reached through a WebSocket"
	case n.State == client.NodeAlive && n.Path == "kubespan":
		return "online, reached through KubeSpan"
	case n.State == client.NodeAlive && n.Path == "direct":
		return "online, reached directly"
	case n.State == client.NodeAlive:
		return "online"
	case n.Heard == nil:
		return "offline for more than " + output.Since(up)
	case n.State == client.NodeSilent:
		return "has not responded for " + output.Since(time.Duration(*n.Heard))
	}
	return "offline for " + output.Since(time.Duration(*n.Heard))
}

func hubText(n client.Node) string {
	if n.Hub {
		return "; hub"
	}
	return ""
}

// meteredText describes when an online host on a metered link was last seen. Such a host is pinged rarely, so
// its state may be out of date. meteredText returns "" for other hosts.
func meteredText(n client.Node) string {
	if !n.Metered || n.Distant || n.State != client.NodeAlive || n.Path == "" {
		return ""
	}
	if n.Heard == nil {
		return "; metered, not seen recently"
	}
	if time.Duration(*n.Heard) < time.Minute {
		return "; metered, seen in the last minute"
	}
	return "; metered, seen " + output.Since(time.Duration(*n.Heard).Truncate(time.Minute)) + " ago"
}

// deviceText describes who is using a device, or why it is unavailable. here is the name of this host.
func deviceText(d client.Device, owner client.Node, here string) string {
	note := ""
	isGatewayNote := profile.IsGateway(d.Hardware.Path) && d.Detail != "" // for example, that line settings are not passed on
	if isGatewayNote || d.Detail == registry.DetailLineWaits {
		note = "; " + d.Detail
	}
	if why := d.Silent; why != "" && d.State != client.DeviceAway {
		d.Silent = ""
		return deviceText(d, owner, here) + ", but silent: " + why
	}

	switch {
	case d.State == client.DeviceInUse && d.User == here:
		return "used by this host" + note
	case d.State == client.DeviceInUse && d.User != "":
		return "used by " + d.User + note
	case d.State == client.DeviceInUse:
		return "used by " + cmp.Or(registry.Detail(d.Detail).Program(), "another program") + " there"
	case d.State == client.DeviceAway && owner.HeardBy != "":
		return "unreachable"
	case d.State == client.DeviceAway && owner.State != client.NodeAlive:
		return "its host is offline"
	}
	return cmp.Or(d.Detail, d.State.String())
}

// Agent shows the state of the agent itself.
func Agent(p *output.Page, s client.Status) {
	p.Line("host", "%s", s.Node)
	p.Line("id", "%s", s.ID)
	p.Line("mesh address", "%s", s.MeshAddress)
	p.Line("cluster", "%s", output.Dash(s.Cluster))
	if s.Key != nil {
		p.Line("key", "%s", keyText(*s.Key))
	}
	p.Line("listen", "%s", output.Dash(s.Listen))
	if k := s.KubeSpan; k != nil {
		printKubeSpan(p, k)
	}

	p.Line("members", "%d alive", s.Members)
	p.Line("up", "%s, start %d", output.Since(time.Duration(s.Uptime)), s.Epoch)
	if t := s.Traffic; t != (client.WireTraffic{}) {
		metered := ""
		if t.Metered {
			metered = ", metered"
		}
		p.Line("traffic", "%s a day%s; %s sent and %s received since startup", output.Size(t.PerDay), metered, output.Size(t.Sent), output.Size(t.Received))
	}
	p.Line("version", "%s", s.Version)

	printModbus(p, s.Modbus)
	for _, name := range slices.Sorted(maps.Keys(s.Counters)) {
		if s.Counters[name] > 0 {
			p.Line("counter", "%s %d", name, s.Counters[name])
		}
	}
}

// keyText describes the state of the cluster secret in one line.
func keyText(k client.Key) string {
	text := fmt.Sprintf("%d in use", k.Number)
	if k.Oldest < k.Number && k.Oldest > 0 {
		text += fmt.Sprintf(", %d or newer accepted", k.Oldest)
	}
	if k.Next > 0 {
		text += fmt.Sprintf(", distributing %d", k.Next)
	}
	if len(k.Behind) > 0 {
		text += ", behind: " + strings.Join(k.Behind, ", ")
	}
	if r := k.Rotation; r != nil && len(r.Missing) > 0 {
		text += ", not yet received by: " + missingNames(r.Missing)
	}
	if r := k.Rotation; r != nil && len(r.Unconfirmed) > 0 {
		text += "; --drop-old failed, not confirmed by: " + missingNames(r.Unconfirmed)
	}
	return text
}

func missingNames(members []client.Missing) string {
	var names []string
	for _, m := range members {
		names = append(names, m.Node)
	}
	return strings.Join(names, ", ")
}

// printKubeSpan prints the state of this host's KubeSpan, for status.
func printKubeSpan(p *output.Page, k *client.KubeSpan) {
	if !k.Present {
		p.Line("kubespan", "not used: %s", k.Detail)
		return
	}

	p.Line("kubespan", "%s, link %d, MTU %d", k.Address, k.Link, k.MTU)
	if k.Rights != AddressOnly {
		alive := 0
		for _, peer := range k.Peers {
			if peer.State == "alive" {
				alive++
			}
		}
		p.Line("span rights", "%s: %d of %d peers are up", k.Rights, alive, len(k.Peers))
	} else {
		p.Line("span rights", "%s: %s", k.Rights, cmp.Or(k.Detail, "its peers are not known"))
	}

	p.Line("span bypass", "%s", map[string]string{
		"mark":  "mark 0x20: if KubeSpan fails, the tunnel goes around it",
		"relay": "no permission to mark packets: if KubeSpan fails, a relay outside it is used",
	}[k.Bypass])
}

// AddressOnly is the value of KubeSpan.Rights for an agent that may not read the peers.
const AddressOnly = "address only"

// printProblems prints the problems, and then the notes.
func printProblems(p *output.Page, s client.Status) {
	const width = len("problem")
	for _, f := range s.ProblemDetails {
		p.Entry(width, "problem", string(client.NodeDead), f.Summary)
		if f.Next != "" {
			p.Entry(width, "  to do", "", f.Next)
		}
		if f.Code != "" {
			p.Entry(width, "  code", "", string(f.Code)+", for "+output.Since(time.Duration(f.Since)))
		}
	}
	for _, f := range s.Notes {
		p.Entry(width, "note", "", f.Summary)
		if f.Next != "" {
			p.Entry(width, "  to do", "", f.Next)
		}
	}
}

// printModbus prints a line for each unit on this host's Modbus buses.
func printModbus(p *output.Page, units []client.ModbusUnit) {
	for _, u := range units {
		text := fmt.Sprintf("%s unit %d: requests %d, timeouts %d, CRC errors %d, expired %d",
			u.Device, u.Unit, u.Requests, u.Timeouts, u.CRCErrors, u.Expired)
		text += unlessZero("cancelled", u.Cancelled) + unlessZero("refused", u.Refused) + unlessZero("late responses", u.Late)
		if u.Answers > 0 {
			text += fmt.Sprintf(", responds in %.1f ms", 1000*time.Duration(u.AnswerTime).Seconds()/float64(u.Answers))
		}
		p.Line("modbus", "%s", text)
	}
}

// unlessZero returns ", NAME N" to append to a list, or "" if n is 0.
func unlessZero(name string, n uint64) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf(", %s %d", name, n)
}
