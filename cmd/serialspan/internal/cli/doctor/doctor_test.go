package doctor

import (
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control/controltest"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

// healthy returns the facts for a cluster with two online hosts, one device and no problems.
func healthy() facts {
	return facts{
		status: client.Status{Node: "server", ID: controltest.ID(1), Listen: "0.0.0.0:51821", Counters: map[string]uint64{"join_answered": 1}},
		nodes: []client.Node{
			{Name: "garage", ID: controltest.ID(2), State: client.NodeAlive, Path: "direct", Skew: new(client.Seconds(200 * time.Millisecond)), Heard: new(client.Seconds(0))},
			{Name: "server", ID: controltest.ID(1), State: client.NodeAlive, Path: "self", Self: true},
			{Name: "attic", ID: controltest.ID(3), State: client.NodeLeft},
		},
		paths: []client.PathSize{{
			Node: "garage", ID: controltest.ID(2), Path: "direct", Endpoint: "203.0.113.5:51821",
			Data: 1296, Full: 1408, There: 1408, Back: 1408, Headers: 28, MTU: 1492,
		}},
		devices: []client.Device{{Device: registry.Device{Name: "garage-zwave"}, Node: "garage", NodeID: controltest.ID(2)}},
		host:    hostFacts{sockets: []udpSocket{{port: 51821}, {port: 68, drops: 3}}},
	}
}

func TestStandInAdvisesNoRemoval(t *testing.T) {
	var p facts
	p.status.Node, p.status.ProblemDetails = "shed", []client.Problem{{Code: problem.IdentityReplaced}}
	for name, want := range map[string]bool{"shed": false, "garage": true} {
		if advice := duplicateNameAdvice(p, client.Node{Name: name}); strings.Contains(advice, "nodes remove") != want {
			t.Errorf("the advice for %s is %q, want a removal suggested = %v", name, advice, want)
		}
	}
}

func TestDiagnose(t *testing.T) {
	for _, test := range []struct {
		name string
		sick func(*facts)
		want []string // see wantFindings
	}{
		{"nothing", func(*facts) {}, nil},
		{"configuration", func(p *facts) { p.configErr = errors.New("a.yaml:1: x: wrong\na.yaml:2: y: wrong") }, []string{
			"configuration | a.yaml:1: x: wrong | REFERENCE.md", "configuration | a.yaml:2: y: wrong | REFERENCE.md",
		}},
		{"a reinstalled host", func(p *facts) {
			p.nodes = append(p.nodes, client.Node{Name: "garage", ID: controltest.ID(4), State: client.NodeDead})
		}, []string{
			"host garage (" + controltest.ID(4).Short() + ") | another member with the same name is online | serialspan accept --board, or, only if you reinstalled it, remove the old member: serialspan nodes remove " + controltest.ID(4).String(),
		}},
		{"no configuration", func(p *facts) {
			p.configErr = problem.Advise(fmt.Errorf("%w at s.yaml", configs.ErrNoConfig), `make one with "serialspan init"`)
		}, []string{"configuration | no configuration at s.yaml | serialspan init"}},
		{"no right to ask the agent", func(p *facts) {
			p.agentErr = client.Errorf(client.Refused, "run it as root", "open control socket /s: permission denied")
		}, []string{"agent | open control socket /s: permission denied | run it as root"}},
		{"no agent", func(p *facts) {
			p.agentErr = &client.NoAgentError{Socket: "/s"}
			p.listenErr, p.stateErr, p.secretErr = errors.New("taken"), errors.New("read-only"), errors.New("not there")
		}, []string{
			"agent | no agent at /s | serialspan agent", "UDP port | taken | ss -ulpn",
			"cluster secret | not there | serialspan join", "state directory | read-only | node.state_dir",
		}},
		{"the agent's problems", func(p *facts) {
			p.status.ProblemDetails = []client.Problem{
				{Object: "device a", Summary: "device a: unplugged for 21s", Next: "plug it in"},
				{Object: "/etc/s.yaml", Summary: "/etc/s.yaml: mesh.listen: changed", Next: "restart the agent to apply it"},
				{Summary: "something else"},
			}
		}, []string{"device a | unplugged for 21s | plug it in", "/etc/s.yaml | mesh.listen: changed | restart", "agent | something else | "}},
		{"dropped fragments, which the agent has found too", func(p *facts) {
			p.status.ProblemDetails = []client.Problem{
				{Code: problem.PathNarrow, Object: "path to shed", Summary: "path to shed: large datagrams get lost", Next: "allow IP fragments"},
			}
			p.paths = []client.PathSize{{Node: "shed", Path: "direct", Data: 1296, Full: 1296, There: 1252, Headers: 28, MTU: 1280}}
		}, []string{"path to shed | up to 1252 bytes | allow IP fragments in the firewalls along the path, or use a link with an MTU of at least 1324"}},
		{"a dead member that the agent has found, and a note", func(p *facts) {
			p.nodes[0].State, p.nodes[0].Path, p.devices[0].State = client.NodeDead, "", client.DeviceAway
			p.status.ProblemDetails = []client.Problem{{Code: problem.NodeOffline, Object: "host garage", Summary: "host garage: offline (also affects attachment /a)", Next: "switch it on"}}
			p.status.Notes = []client.Problem{{Object: "rule", Summary: "rule: worth knowing"}}
		}, []string{"host garage | offline (also affects attachment /a) | switch it on", "?rule | worth knowing | "}},
		{"a dead member that nobody needs", func(p *facts) {
			p.nodes[0].State, p.nodes[0].Path, p.devices = client.NodeDead, "", nil
		}, []string{"?host garage | dead | host is on"}},
		{"a dead member", func(p *facts) {
			p.nodes[0].State, p.nodes[0].Path, p.nodes[0].Heard = client.NodeDead, "", new(client.Seconds(5*time.Minute))
		}, []string{"host garage | dead, last seen 5m ago | host is on"}},
		{"a member that left", func(p *facts) { p.nodes[0].State, p.nodes[0].Path = client.NodeLeft, "" }, nil},
		{"one that left before this agent started", func(p *facts) { p.nodes[0].State, p.nodes[0].Path = client.NodeKnown, "" }, nil},
		{"no path", func(p *facts) { p.nodes[0].Path, p.nodes[0].Heard = "", nil }, []string{
			"host garage | not reachable from here, never seen | mesh.advertise", "UDP port 51821 | 0 of 1 other members | firewall",
		}},
		{"relayed", func(p *facts) { p.nodes[0].Path = "via cloud" }, []string{
			"UDP port 51821 | 0 of 1 other members | mesh.advertise", "?host garage | reached via cloud | mesh.advertise",
		}},
		{"one relayed, one straight", func(p *facts) {
			p.nodes = append(p.nodes, client.Node{Name: "shed", State: client.NodeAlive, Path: "via garage"})
		}, []string{"?host shed | reached via garage | direct path"}},
		{"another clock", func(p *facts) { p.nodes[0].Skew = new(client.Seconds(-10 * 365 * 24 * time.Hour)) }, []string{"?clock of garage | off by -10y | correct whichever clock"}},
		{"own clock", func(p *facts) { p.host.early = 30 * time.Hour }, []string{"clock of this host | 1d06h before | battery"}},
		{"a device in fault", func(p *facts) {
			p.devices[0].State, p.devices[0].Detail = client.DeviceFault, "open /dev/ttyUSB0: permission denied"
		}, []string{"device garage-zwave | permission denied, on garage | whether another program"}},
		{"an own device away", func(p *facts) { p.devices[0].State, p.devices[0].NodeID = client.DeviceAway, p.status.ID }, []string{"?device garage-zwave | away | plug it in"}},
		{"a black hole", func(p *facts) { p.paths[0].There, p.paths[0].Back = 1252, 0 }, []string{
			"path to garage | direct 203.0.113.5:51821: datagrams of up to 1252 bytes get there, but not those of 1296 bytes, the largest that SerialSpan sends; IP packets of more than 1280 bytes | here set the MTU of the interface or route to the other host to 1280",
		}},
		{"one on the way back", func(p *facts) { p.paths[0].Back = 1252 }, []string{
			"path from garage | up to 1252 bytes come back, but not those of 1296 bytes | on garage set the MTU of the interface or route to the other host to 1280",
		}},
		{"one for what is passed on", func(p *facts) { p.paths[0].There, p.paths[0].Back = 1392, 0 }, []string{
			"?path to garage | up to 1392 bytes get there, but not those of 1408 bytes, the largest that a relay sends; IP packets of more than 1420 bytes | MTU",
		}},
		{"one behind a relay", func(p *facts) {
			p.nodes[0].Path = "via cloud"
			p.paths = append(p.paths, client.PathSize{Node: "garage", Path: "via cloud", Data: 1296, Full: 1296, There: 1279})
			p.paths = p.paths[1:]
			p.nodes = append(p.nodes, client.Node{Name: "cloud", State: client.NodeAlive, Path: "direct"})
		}, []string{
			"path to garage | via cloud: datagrams of up to 1279 bytes get there, but not those of 1296 bytes | on cloud and on garage",
			"?host garage | via cloud | mesh.advertise",
		}},
		{"one in the KubeSpan", func(p *facts) {
			p.paths[0].Path, p.paths[0].Data, p.paths[0].Full, p.paths[0].There, p.paths[0].Headers = "kubespan", 1202, 1314, 1000, 48
		}, []string{"path to garage | kubespan | kubespan mtu in Talos on both nodes to the MTU of the uplink minus 80, at most 1048"}},
		{"a path that nothing passes", func(p *facts) { p.paths[0].There, p.paths[0].Back = 0, 0 }, nil},
		{"fragments", func(p *facts) {
			p.paths[0].MTU = 1420
			for _, name := range []string{"b", "c", "d", "e", "f"} {
				s := p.paths[0]
				s.Node = name
				p.paths = append(p.paths, s)
			}
		}, []string{"?packet size | packets of up to 1436 bytes to garage, b, c, d, e and 1 more are sent in two fragments because the path MTU is 1420 | nothing"}},
		{"drops", func(p *facts) {
			p.host.sockets[0].drops = 12
			p.status.Counters = map[string]uint64{"datagrams_dropped": 1, "control_dropped": 2, "send_errors": 3}
		}, []string{
			"UDP port 51821 | dropped 12 datagrams | rmem_max", "?counter datagrams_dropped | 1 datagrams | load",
			"?counter control_dropped | 2 datagrams | load", "?counter send_errors | 3 datagrams | firewall",
		}},
		{"gaps", func(p *facts) {
			p.sessions = []client.Session{{Device: "garage-zwave", Peer: "garage", Gaps: 2, Lost: 1500}}
		}, []string{"?session of garage-zwave | 2 gaps, with garage | serialspan events"}},
		{"KubeSpan", func(p *facts) { p.host.kubeSpan = true }, []string{"?KubeSpan | agent is not using | 51821"}},
		{"its port", func(p *facts) { p.host.sockets = append(p.host.sockets, udpSocket{port: 51820}) }, []string{"?UDP port 51820 | WireGuard | never uses"}},
		{"its port, by whom", func(p *facts) {
			p.host.sockets = append(p.host.sockets, udpSocket{port: 51820, holder: "taken by process 7, wg"})
		}, []string{"?UDP port 51820 | taken by process 7, wg | never uses"}},
		{"a firewall of Talos", func(p *facts) {
			p.status.KubeSpan = &client.KubeSpan{Present: true, Rights: "NET_ADMIN", Bypass: "mark", Rule: true, Forced: true}
			p.nodes[0].Path = ""
		}, []string{"host garage | not reachable from here | mesh.advertise", "UDP port 51821 | 0 of 1 other | NetworkRuleConfig"}},
		{"one router", func(p *facts) { p.paths = seenAt("a", "198.51.100.7:4711") }, []string{"?router of this host | a sees it at 198.51.100.7:4711; detecting the NAT type | nothing"}},
		{"a cone", func(p *facts) { p.paths = seenAt("a", "198.51.100.7:4711", "b", "198.51.100.7:4711") }, []string{
			"?router of this host | same mapping for all members (endpoint-independent): a sees it at 198.51.100.7:4711, b sees | nothing",
		}},
		{"a symmetric one", func(p *facts) { p.paths = seenAt("a", "198.51.100.7:4711", "b", "198.51.100.7:4712") }, []string{
			"?router of this host | different mapping for each member (symmetric): a sees it at 198.51.100.7:4711, b sees it at 198.51.100.7:4712 | UDP port 51821",
		}},
		{"no hardware clock", func(p *facts) { p.host.clock = hardwareClock{known: true} }, []string{"?hardware clock | has none | DHCP option 42"}},
		{"none in a virtual machine", func(p *facts) { p.host.clock = hardwareClock{known: true, virtual: true} }, nil},
		{"an unreadable one", func(p *facts) { p.host.clock = hardwareClock{known: true, present: true} }, []string{"?hardware clock | cannot be read | battery"}},
		{"an early one", func(p *facts) {
			p.host.clock = hardwareClock{known: true, present: true, reading: time.Date(2016, 1, 1, 0, 0, 0, 0, time.UTC), early: time.Hour}
		}, []string{"?hardware clock | it shows 2016-01-01 | battery"}},
		{"a container", func(p *facts) {
			p.host.userNamespace = true
			p.ports = []client.SerialPort{
				{Candidate: profile.Candidate{Path: "/dev/ttyUSB0", Skip: publish.SkipNotInDev}, Why: "it is not given to this container", Next: "give it"},
				{Candidate: profile.Candidate{Path: "/dev/ttyS0", Skip: "console"}, Why: "the kernel writes there", Next: "no console"},
				{Candidate: profile.Candidate{Path: "/dev/ttyACM0"}, Device: "garage-zwave"},
			}
		}, []string{
			"?port ttyUSB0 | not published: it is not given to this container | give it", "?user namespace | hot-plug | hostUsers",
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			p := healthy()
			test.sick(&p)
			wantFindings(t, diagnose(p), test.want)
		})
	}
}

// seenAt returns paths to members that see this host through NAT. The arguments are pairs of a member's name and
// the address that it observes.
func seenAt(pairs ...string) (all []client.PathSize) {
	for i := 0; i < len(pairs); i += 2 {
		all = append(all, client.PathSize{
			Node: pairs[i], Path: "direct", Data: 1296, Full: 1296, There: 1296, Back: 1296, Headers: 28,
			Seen: netip.MustParseAddrPort(pairs[i+1]), Translated: true,
		})
	}
	return all
}

// wantFindings compares findings with patterns of the form "subject | evidence substring | advice substring". A
// leading ? marks a hint.
func wantFindings(t *testing.T, have []Finding, want []string) {
	t.Helper()
	if len(have) != len(want) {
		t.Fatalf("the findings are %+v, want %q", have, want)
	}

	for i, text := range want {
		text, hint := strings.CutPrefix(text, "?")
		part := strings.Split(text, " | ")
		if have[i].What != part[0] || have[i].Hint != hint {
			t.Errorf("finding %d is about %q with hint=%v, want %q and %v", i, have[i].What, have[i].Hint, part[0], hint)
		}
		if !strings.Contains(have[i].Evidence, part[1]) {
			t.Errorf("finding %d has the evidence %q, want it to contain %q", i, have[i].Evidence, part[1])
		}
		if !strings.Contains(have[i].Do, part[2]) {
			t.Errorf("finding %d has the advice %q, want it to contain %q", i, have[i].Do, part[2])
		}
	}
}

func TestReadSockets(t *testing.T) {
	have := readSockets(strings.NewReader("   sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode ref pointer drops\n" +
		" 1234: 00000000:CA6D 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 25353 2 0000000000000000 17\n" +
		" 1235: 00000000000000000000000000000000:0044 00000000000000000000000000000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 1 2 0 0\n\nnonsense\n"))
	if want := []udpSocket{{port: 51821, drops: 17, inode: 25353}, {port: 68, inode: 1}}; !reflect.DeepEqual(have, want) {
		t.Errorf("readSockets returned %v, want %v", have, want)
	}
}

func TestTooEarly(t *testing.T) {
	now := time.Now()
	if have := timeBeforeBuild(now, ""); have != 0 {
		t.Errorf("timeBeforeBuild(now) = %v, want 0", have)
	}
	if have := timeBeforeBuild(now.AddDate(-10, 0, 0), ""); have < 9*365*24*time.Hour {
		t.Errorf("timeBeforeBuild(ten years ago) = %v, want at least nine years", have)
	}
	if have := timeBeforeBuild(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC), "2030-01-01T01:00:00Z"); have != time.Hour {
		t.Errorf("timeBeforeBuild(an hour before the build) = %v, want 1h", have)
	}
}

func TestCheckKey(t *testing.T) {
	p := facts{status: client.Status{Key: &client.Key{Number: 5, Behind: []string{"garage"}, Rotation: &client.Rotation{Number: 5, Missing: []client.Missing{{Node: "shed", Why: "away"}}}}}}
	if all := checkKey(p); len(all) != 2 || !all[0].Hint || !strings.Contains(all[1].Evidence, "it has not received key 5: away") {
		t.Errorf("the findings are %+v, want a hint, and a finding that shed lacks key 5", all)
	}
}
