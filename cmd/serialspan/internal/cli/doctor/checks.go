package doctor

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/problem"
)

// Finding is one result of doctor.
type Finding struct {
	What     string `json:"what"`
	Evidence string `json:"evidence"`
	Do       string `json:"do,omitempty"`
	Hint     bool   `json:"hint,omitempty"` // the finding is for information only
	// Code is the code of the matching problem or note in the agent's status. It is empty if only doctor
	// reports this finding.
	Code problem.Code `json:"code,omitempty"`

	narrowPeer string // the member whose path loses large datagrams, in either direction
}

// facts holds the information that doctor has collected. A field is zero if its information was not available.
type facts struct {
	host      hostFacts
	configErr error
	agentErr  error // error from querying the agent

	volatileDir string // the state directory, if it is on tmpfs

	// The UDP port, state directory and secret are checked only if no agent is running, because a running
	// agent uses all three.
	listenErr    error  // error from opening the agent's UDP port
	listenHolder string // description of the port's current user, if known
	stateErr     error  // error from writing to the state directory
	secretErr    error  // error from reading the cluster secret
	status       client.Status
	nodes        []client.Node
	devices      []client.Device
	ports        []client.SerialPort
	sessions     []client.Session
	paths        []client.PathSize // measurements for each online member that has a path
}

// hostFacts holds the information that doctor collects without the agent.
type hostFacts struct {
	early    time.Duration // how far the wall clock is behind the build date; 0 if it is not
	isMac    bool
	kubeSpan bool        // the host has a network interface named kubespan
	sockets  []udpSocket // all open UDP sockets
	clock    hardwareClock
	// userNamespace is true in a user namespace, where root is not the host's root.
	userNamespace bool
}

// udpSocket is a row of /proc/net/udp.
type udpSocket struct {
	port   uint16
	drops  uint64 // number of datagrams dropped because they were not read in time
	inode  uint64
	holder string // description of the socket's user; set only for kubeSpanPort
}

const (
	// kubeSpanPort is the UDP port of Talos's WireGuard.
	kubeSpanPort = 51820
	// minReportedSkew is the smallest offset between two hosts' clocks that doctor reports.
	minReportedSkew = time.Minute
)

// diagnose returns the findings, hints last. It is a pure function.
func diagnose(p facts) []Finding {
	faults, hints := []Finding{}, []Finding{}
	for _, check := range []func(facts) []Finding{
		checkConfig, checkAgent, checkProblems, checkKey, checkNodes, checkMeasuredPaths, checkPort, checkNAT, checkDevices,
		checkDrops, checkSessions, checkClock, checkHardwareClock, checkContainer, checkStateDir, checkKubeSpan, checkLocalNetwork,
	} {
		for _, f := range check(p) {
			if f.Hint {
				hints = append(hints, f)
			} else {
				faults = append(faults, f)
			}
		}
	}
	return append(faults, hints...)
}

func checkConfig(p facts) []Finding {
	if p.configErr == nil {
		return nil
	}
	var all []Finding
	for line := range strings.Lines(p.configErr.Error()) {
		f := Finding{What: "configuration", Evidence: strings.TrimSpace(line), Do: "correct it; configs/REFERENCE.md lists all keys"}
		if slices.ContainsFunc(p.status.Problems, func(text string) bool { return strings.HasPrefix(text, f.Evidence) }) {
			continue // the agent's status already reports this error
		}
		if errors.Is(p.configErr, configs.ErrNoConfig) {
			split := problem.FromError("", "", p.configErr)
			f.Evidence = split.Cause
			f.Do = split.Next
		}
		all = append(all, f)
	}
	return all
}

func checkAgent(p facts) []Finding {
	var all []Finding
	if p.agentErr != nil {
		f := Finding{What: "agent", Evidence: p.agentErr.Error(), Do: "check its log"}
		if missing, ok := errors.AsType[*client.NoAgentError](p.agentErr); ok {
			f.Evidence = "no agent at " + missing.Socket
			f.Do = missing.Next()
		} else if known := client.AsError(p.agentErr); known.Next != "" {
			f.Evidence = known.Text
			f.Do = known.Next
		}
		all = append(all, f)
	}

	if p.listenErr != nil {
		evidence := p.listenErr.Error()
		if p.listenHolder != "" {
			evidence += "; it is currently " + p.listenHolder
		}
		all = append(all, Finding{
			What:     "UDP port",
			Evidence: evidence,
			Do:       "stop the program that is using it (\"" + listUDP() + "\" shows which), or set mesh.listen to a free port",
		})
	}

	if p.secretErr != nil {
		all = append(all, Finding{
			What:     "cluster secret",
			Evidence: p.secretErr.Error(),
			Do:       "create a cluster with \"serialspan init\", join one with \"serialspan join\", or correct cluster.secret_file",
		})
	}
	if p.stateErr != nil {
		all = append(all, Finding{
			What:     "state directory",
			Evidence: p.stateErr.Error(),
			Do:       "make it writable by the agent's user, free up disk space, or set node.state_dir",
		})
	}
	return all
}

// checkKey finds members without the newest cluster secret.
func checkKey(p facts) []Finding {
	key := p.status.Key
	if key == nil {
		return nil
	}
	var all []Finding
	for _, node := range key.Behind {
		all = append(all, Finding{
			What:     "cluster secret of " + node,
			Evidence: fmt.Sprintf("its key is older than key %d, which this host uses", key.Number),
			Do:       "nothing yet: it will receive the new key automatically. If it does not, run \"serialspan status\" there",
			Hint:     true,
		})
	}
	if key.Rotation == nil {
		return all
	}
	for _, m := range key.Rotation.Missing {
		all = append(all, Finding{
			What:     "cluster secret of " + m.Node,
			Evidence: fmt.Sprintf("it has not received key %d: %s", key.Rotation.Number, m.Why),
			Do:       "bring it back soon; if it cannot rejoin, copy the secret file to it",
			Hint:     true,
		})
	}
	return all
}

// duplicateNameAdvice returns the advice for an offline member that has the same name as an online member. If
// this host may have been restored from the offline member's backup, it does not suggest removing that member,
// because a removed identity can never be used again.
func duplicateNameAdvice(p facts, old client.Node) string {
	const restore = "if you restored its backup, run there: serialspan accept --board"
	isReplacement := func(one client.Problem) bool { return one.Code == problem.IdentityReplaced }
	if old.Name == p.status.Node && slices.ContainsFunc(p.status.ProblemDetails, isReplacement) {
		return restore
	}
	return restore + ", or, only if you reinstalled it, remove the old member: serialspan nodes remove " + old.ID.String()
}

func checkNodes(p facts) []Finding {
	var all []Finding
	for _, n := range p.nodes {
		heard := "never seen"
		if n.Heard != nil {
			heard = "last seen " + output.Since(time.Duration(*n.Heard)) + " ago"
		}
		what := "host " + cmp.Or(n.Name, n.ID.Short())
		isUnused := !slices.ContainsFunc(p.devices, func(d client.Device) bool { return d.NodeID == n.ID })

		switch {
		case n.Self, n.Distant && n.State == client.NodeAlive: // a distant member gets a path only when one is needed
			continue
		case n.Path == "" && isReported(p, what), n.State == client.NodeSilent && isReported(p, what):
		case (n.State == client.NodeDead || n.State == client.NodeSilent) &&
			slices.ContainsFunc(p.nodes, func(o client.Node) bool { return o.Name == n.Name && o.State == client.NodeAlive }):
			all = append(all, Finding{
				What: what + " (" + n.ID.Short() + ")", Evidence: fmt.Sprintf("%s, %s; another member with the same name is online", n.State, heard),
				Do: duplicateNameAdvice(p, n),
			})
		case n.State == client.NodeDead || n.State == client.NodeSilent:
			all = append(all, Finding{
				What:     what,
				Evidence: fmt.Sprintf("%s, %s", n.State, heard),
				Do:       "check that the host is on, its agent is running and its network is up",
				Hint:     isUnused,
			})
		case n.State == client.NodeAlive && n.Path == "":
			all = append(all, Finding{
				What: what, Evidence: "online, but not reachable from here, " + heard,
				Do: "allow UDP between the two hosts, forward a port on a router and add it to mesh.advertise, " +
					"or run a relay that both can reach (mesh.relay)",
				Hint: isUnused,
			})
		case n.Path == "websocket":
			all = append(all, Finding{
				What: what, Evidence: "reached through a WebSocket because UDP is blocked",
				Do: "nothing; for lower latency on a lossy link, allow UDP between the two hosts", Hint: true,
			})
		case client.RelayOf(n.Path) != "":
			all = append(all, Finding{
				What: what, Evidence: "reached " + n.Path + ": another host relays the traffic, but cannot read it",
				Do: "nothing; for a direct path, allow UDP between the two hosts, or forward a port and add it to mesh.advertise", Hint: true,
			})
		}

		if n.Skew != nil && time.Duration(*n.Skew).Abs() >= minReportedSkew {
			all = append(all, Finding{
				What: "clock of " + cmp.Or(n.Name, n.ID.Short()),
				Evidence: "off by " + output.SignedSkew(time.Duration(*n.Skew)) + " as seen from here; " +
					"SerialSpan is unaffected, but other programs need the correct time for TLS and logs",
				Do: "correct whichever clock is wrong", Hint: true,
			})
		}
	}
	return all
}

// checkPort returns a finding if other members are online, but none reaches this host directly.
func checkPort(p facts) []Finding {
	others, direct := 0, 0
	for _, n := range p.nodes {
		if n.Self || n.State != client.NodeAlive {
			continue
		}
		others++
		if n.Path != "" && client.RelayOf(n.Path) == "" {
			direct++
		}
	}
	if others == 0 || direct > 0 {
		return nil
	}
	return []Finding{{
		What: "UDP port " + portOf(p.status.Listen), Evidence: fmt.Sprintf("0 of %d other members can reach this host directly", others),
		Do: "open this UDP port in this host's firewall" + talosFirewall(p) + ", or forward one on the router and add it to mesh.advertise",
	}}
}

// talosFirewall returns advice on opening a port on Talos, or "" if the agent does not use KubeSpan.
func talosFirewall(p facts) string {
	if p.status.KubeSpan == nil {
		return ""
	}
	return " (on Talos with a NetworkRuleConfig for UDP; traffic through KubeSpan needs none)"
}

func portOf(address string) string {
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return address
	}
	return port
}

func checkDevices(p facts) []Finding {
	var all []Finding
	for _, d := range p.devices {
		switch {
		case isReported(p, "device "+d.Name):
		case d.State == client.DeviceFault:
			all = append(all, Finding{
				What:     "device " + d.Name,
				Evidence: cmp.Or(d.Detail, "faulty") + ", on " + d.Node,
				Do:       "check the cable, the tty's permissions, and whether another program has it open, on " + d.Node,
			})
		case d.State == client.DeviceAway && d.NodeID == p.status.ID:
			all = append(all, Finding{What: "device " + d.Name, Evidence: cmp.Or(d.Detail, "away"), Do: "plug it in, or remove its rule", Hint: true})
		}
	}
	for _, one := range p.ports {
		isMissing := one.Skip == publish.SkipNotInDev || one.Skip == publish.SkipNoTTY
		if one.Why != "" && (one.IsUndecided() || isMissing) {
			all = append(all, Finding{What: "port " + filepath.Base(one.Path), Evidence: "not published: " + one.Why, Do: one.Next, Hint: true})
		}
	}
	return all
}

// checkDrops reports datagrams that this host's kernel or agent has dropped.
func checkDrops(p facts) []Finding {
	var all []Finding
	for _, s := range p.host.sockets {
		if s.drops > 0 && fmt.Sprint(s.port) == portOf(p.status.Listen) {
			all = append(all, Finding{
				What:     fmt.Sprintf("UDP port %d", s.port),
				Evidence: fmt.Sprintf("the kernel dropped %d datagrams since the agent opened it: its buffer was full", s.drops),
				Do:       "enlarge the buffer: sysctl net.core.rmem_max=2500000, then restart the agent; if the CPU is always busy, reduce its load",
			})
		}
	}
	for _, counter := range []struct{ name, what string }{
		{"datagrams_dropped", "streams were read too slowly"}, {"control_dropped", "probes and join messages arrived too fast"},
	} {
		if n := p.status.Counters[counter.name]; n > 0 {
			all = append(all, Finding{
				What:     "counter " + counter.name,
				Evidence: fmt.Sprintf("%d datagrams dropped by the agent: %s", n, counter.what),
				Do:       "nothing: sessions retransmit lost data. If the number grows, check this host's load",
				Hint:     true,
			})
		}
	}
	if n := p.status.Counters["send_errors"]; n > 0 {
		all = append(all, Finding{
			What:     "counter send_errors",
			Evidence: fmt.Sprintf("the kernel refused %d datagrams", n),
			Do:       "if the number grows, check the routes and the firewall's outbound rules",
			Hint:     true,
		})
	}
	return all
}

func checkSessions(p facts) []Finding {
	var all []Finding
	for _, s := range p.sessions {
		if s.Gaps > 0 {
			all = append(all, Finding{
				What:     "session of " + s.Device,
				Evidence: fmt.Sprintf("%d gaps, with %s", s.Gaps, s.Peer), // Lost would omit those of unknown size
				Do:       `for their sizes and causes, run "serialspan events" on both hosts`,
				Hint:     true,
			})
		}
	}
	return all
}

func checkClock(p facts) []Finding {
	if p.host.early <= 0 {
		return nil
	}
	return []Finding{{
		What: "clock of this host",
		Evidence: "it is " + output.Since(p.host.early) + " before this program's build date, so it is wrong; " +
			"SerialSpan still works, but TLS fails in other programs",
		Do: "set it, or use NTP; if it is wrong again after a restart, replace the clock's battery",
	}}
}

// checkProblems turns the problems and notes of the agent's status into findings. For a path that
// loses large datagrams, the finding has doctor's own measurement as its evidence.
func checkProblems(p facts) (all []Finding) {
	for _, one := range p.status.ProblemDetails {
		f := findingOf(one)
		for _, measured := range checkPaths(p) {
			if isSamePathFault(measured, one) {
				f = measured
				f.Code = one.Code
			}
		}
		all = append(all, f)
	}
	for _, note := range p.status.Notes {
		f := findingOf(note)
		f.Hint = true
		all = append(all, f)
	}
	return all
}

func findingOf(one client.Problem) Finding {
	return Finding{What: cmp.Or(one.Object, "agent"), Evidence: strings.TrimPrefix(one.Summary, one.Object+": "), Do: one.Next, Code: one.Code}
}

// checkMeasuredPaths returns the findings of checkPaths that checkProblems does not report already.
func checkMeasuredPaths(p facts) []Finding {
	return slices.DeleteFunc(checkPaths(p), func(measured Finding) bool {
		return slices.ContainsFunc(p.status.ProblemDetails, func(one client.Problem) bool { return isSamePathFault(measured, one) })
	})
}

// isSamePathFault reports whether a measured finding and a problem in the status describe the same fault.
func isSamePathFault(measured Finding, one client.Problem) bool {
	return !measured.Hint && one.Code == problem.PathNarrow && one.Object == "path to "+measured.narrowPeer
}

// isReported reports whether the agent's status has a problem about the object, even one that
// another problem hides.
func isReported(p facts, object string) bool {
	isOfObject := func(one client.Problem) bool { return one.Object == object }
	return slices.ContainsFunc(p.status.ProblemDetails, func(one client.Problem) bool {
		return isOfObject(one) || slices.ContainsFunc(one.Hides, isOfObject)
	})
}

// checkLocalNetwork explains "no route to host" on a Mac. macOS 15 returns that error if a program may not use
// the local network (Apple's TN3179).
func checkLocalNetwork(p facts) []Finding {
	cannotConnect := slices.ContainsFunc(p.status.ProblemDetails, func(one client.Problem) bool {
		return one.Code == problem.GatewayAway || one.Code == problem.JoinWebSocket
	})
	hasSymptom := cannotConnect || p.status.Counters["send_errors"] != 0
	if !p.host.isMac || !hasSymptom {
		return nil
	}
	return []Finding{{
		What:     "local network",
		Evidence: "the agent failed to send or connect; macOS may be blocking its access to the local network, as it does under a LaunchAgent",
		Do:       `run the agent with "sudo serialspan service install", or allow it in System Settings, Privacy & Security, Local Network`, Hint: true,
	}}
}
