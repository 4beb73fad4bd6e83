package client

import (
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

// Version is the "api" of every answer.
const Version = "serialspan/v1"

// Upgrade is the protocol name in the HTTP upgrade of a session.
const Upgrade = "serialspan-session"

// DeviceHeader is the HTTP header with the Device that was found for a session, as JSON: its
// name, node, hardware, kind, profile and line settings.
const DeviceHeader = "Serialspan-Device"

// Status is the state of an agent.
type Status struct {
	Version     string          `json:"version"`      // of the software
	Node        string          `json:"node"`         // name
	ID          identity.NodeID `json:"id"`           //
	MeshAddress netip.Addr      `json:"mesh_address"` //
	Cluster     string          `json:"cluster"`      // fingerprint of the secret: equal on all members
	Epoch       uint64          `json:"epoch"`        // counts the starts of this node
	Uptime      Seconds         `json:"uptime_s"`     //
	Listen      string          `json:"listen"`       // the UDP address in use, IP:PORT
	Members     int             `json:"members"`      // alive, this node included
	// Starting says that the agent has not heard its members yet, for at most 10 s after its start.
	// Members, devices and problems may be lacking.
	Starting bool `json:"starting,omitempty"`
	// Key is the state of the cluster secret here.
	Key *Key `json:"key,omitempty"`
	// KubeSpan is nil if the machine has none, or if mesh.kubespan is off.
	KubeSpan *KubeSpan `json:"kubespan,omitempty"`
	// Traffic is zero if the agent is too old to count it.
	Traffic WireTraffic `json:"traffic,omitzero"`
	// Counters count since the agent's start. Their names are in snake case: join_rejected,
	// junk_datagrams and so on.
	Counters map[string]uint64 `json:"counters"`
	// Modbus has the units on this node's Modbus buses that had a request.
	Modbus []ModbusUnit `json:"modbus,omitempty"`
	// Problems are the present ones, the worst first. Each is one line with the object, the
	// cause and what to do.
	Problems []string `json:"problems"`
	// ProblemDetails has the same problems in their parts. An agent of 0.2.0 or older leaves it empty.
	ProblemDetails []Problem `json:"problem_details,omitempty"`
	// Notes are worth knowing, although nothing is wrong.
	Notes []Problem `json:"notes,omitempty"`
	// Devices is the number of devices that this node publishes. Client fills it in.
	//
	// Deprecated: Count the devices of StatusAnswer whose NodeID is ID.
	Devices int `json:"-"`
}

// Seconds is a duration. In JSON it is a number of seconds.
type Seconds time.Duration

// MarshalJSON writes seconds with milliseconds.
func (s Seconds) MarshalJSON() ([]byte, error) {
	return fmt.Appendf(nil, "%.3f", time.Duration(s).Seconds()), nil
}

// UnmarshalJSON reads a number of seconds.
func (s *Seconds) UnmarshalJSON(text []byte) error {
	var number float64
	if _, err := fmt.Sscanf(string(text), "%g", &number); err != nil {
		return fmt.Errorf("parse seconds %q: %w", text, err)
	}
	*s = Seconds(number * float64(time.Second))
	return nil
}

// NodeState is the state of a member, as this node sees it.
type NodeState string

// The states of a member.
const (
	NodeAlive   NodeState = "alive"
	NodeKnown   NodeState = "known"   // from earlier; not reached since the agent started
	NodeSilent  NodeState = "silent"  // was alive a moment ago, but did not answer just now
	NodeLeft    NodeState = "left"    // its agent was stopped
	NodeDead    NodeState = "dead"    // does not answer any more
	NodeRemoved NodeState = "removed" // removed from the cluster, for good
)

// Node is a member of the cluster.
type Node struct {
	Name     string          `json:"name"`
	ID       identity.NodeID `json:"id"`
	State    NodeState       `json:"state"`
	Path     string          `json:"path,omitempty"`     // "kubespan", "direct", "websocket", "via NAME", "self"; "": no path now
	Endpoint string          `json:"endpoint,omitempty"` // UDP address in use, IP:PORT, or the URL of a WebSocket
	Class    string          `json:"class,omitempty"`    // of that address: kubespan, public, private, shared, link-local, loopback
	KubeSpan netip.Addr      `json:"kubespan,omitzero"`  // its address in a KubeSpan, as it reports it
	RTT      float64         `json:"rtt_ms,omitempty"`   // round trip in ms; 0: not measured
	Lost     Loss            `json:"lost,omitzero"`
	Skew     *Seconds        `json:"skew_s,omitempty"` // how far its wall clock is ahead of ours, for people only; nil: not known
	Version  string          `json:"version,omitempty"`
	Heard    *Seconds        `json:"heard_s,omitempty"` // time since the last data from it; nil: none yet
	Self     bool            `json:"self,omitempty"`    // it is this node
	// HeardBy is a member that hears it, while this node has no path to it; empty: none is known to.
	HeardBy string `json:"heard_by,omitempty"`
	// Metered: its line or this node's is paid by the byte. It is pinged rarely, so State may be as old as Heard.
	Metered bool `json:"metered,omitempty"`
	// Hub: it has mesh.hub set.
	Hub bool `json:"hub,omitempty"`
	// Distant: the agent learns its state from a hub, and connects to it only on demand.
	Distant bool `json:"distant,omitempty"`
	// Uncertain: no hub responds, so it may be online or offline. State is NodeKnown.
	Uncertain bool `json:"uncertain,omitempty"`
	// Ephemeral: it has node.ephemeral set, and is listed only while it runs.
	Ephemeral bool `json:"ephemeral,omitempty"`
	// RemovedBy is the node that removed it; empty: it was not removed.
	RemovedBy string `json:"removed_by,omitempty"`
}

// Loss is the percentage of the latest datagrams that were lost, to a member and from it. To is
// only known while a session with the member is in use.
type Loss struct {
	To   int `json:"to_percent"`
	From int `json:"from_percent"`
}

// Pong is the answer of a member to a ping.
type Pong struct {
	Node     string          `json:"node"` // its name
	ID       identity.NodeID `json:"id"`
	RTT      float64         `json:"rtt_ms"`             // round trip in ms
	Skew     Seconds         `json:"skew_s"`             // as in Node
	Path     string          `json:"path"`               // as in Node
	Endpoint string          `json:"endpoint,omitempty"` // as in Node
	Lost     Loss            `json:"lost,omitzero"`
}

// PathSize says which sizes of datagrams get through on the path to a member. Sizes are bytes of
// UDP payload; on a path through a relay, of the message that the relay passes on.
type PathSize struct {
	Node     string          `json:"node"` // its name
	ID       identity.NodeID `json:"id"`
	Path     string          `json:"path"`                   // as in Node
	Endpoint string          `json:"endpoint,omitempty"`     // as in Node
	Data     int             `json:"data_bytes"`             // the largest that the agent sends for itself on such a path
	Full     int             `json:"full_bytes"`             // the largest that it sends at all, as a relay for others
	There    int             `json:"there_bytes"`            // the largest that reaches the member; 0: not even a small one is answered
	Back     int             `json:"back_bytes,omitempty"`   // the largest that comes back; 0: not known
	Headers  int             `json:"header_bytes,omitempty"` // of IP and UDP, before the payload; 0: through a relay
	MTU      int             `json:"mtu,omitempty"`          // of the path, from the kernel, which splits larger IP packets; 0: not known
	// Seen is this node's address as the member sees it, on a path without a relay.
	// Translated: a router on the way has replaced the address.
	Seen       netip.AddrPort `json:"seen,omitzero"`
	Translated bool           `json:"translated,omitempty"`
	// TooOld: the member's version can't join halves of long datagrams, so it needs a wider path.
	TooOld bool `json:"too_old,omitempty"`
}

// The states of a device.
const (
	DeviceAvailable = registry.StateAvailable
	DeviceInUse     = registry.StateInUse
	DeviceAway      = registry.StateAway  // unplugged, or its node does not answer
	DeviceFault     = registry.StateFault // Detail says why
)

// Device is a published serial device, as its owner describes it, with what this machine knows.
// While Conflict is set, other devices have the same Name; Name@Node is always unique.
// Until this machine knows the owner's name, Node is the short NodeID and the device is away.
type Device struct {
	registry.Device
	Node     string          `json:"node"` // the owner
	NodeID   identity.NodeID `json:"node_id"`
	User     string          `json:"user,omitempty"`     // the node that uses it
	Conflict bool            `json:"conflict,omitempty"` // another device has the same name
	// Standby has the hosts of a gateway with standby, the owner first; at most 65. Only lists of devices have it.
	Standby []registry.StandbyHost `json:"standby,omitempty"`
}

// RelayOf returns the name of the relay in a path such as Node.Path, or "" if the path has none.
func RelayOf(path string) string {
	if name, ok := strings.CutPrefix(path, "via "); ok {
		return name
	}
	return ""
}

// Resolution is the device that a name means now.
type Resolution struct {
	Query  string `json:"query"`
	Device Device `json:"device"`
}

// AttachmentState is the state of an attachment.
type AttachmentState string

// The states of an attachment.
const (
	AttachmentReady     AttachmentState = "ready"     // no application has it open
	AttachmentWaiting   AttachmentState = "waiting"   // an application waits for the device; Error says why
	AttachmentConnected AttachmentState = "connected" // bytes flow
	AttachmentHolding   AttachmentState = "holding"   // the path to the device broke; the application does not notice yet
	AttachmentKicked    AttachmentState = "kicked"    // another consumer took the device
	AttachmentFailed    AttachmentState = "failed"    // Error says why
)

// Origin says where an attachment comes from.
type Origin string

// The origins of attachments.
const (
	OriginFile      Origin = "file"      // the configuration
	OriginCommand   Origin = "command"   // a command; it survives restarts of the agent
	OriginEphemeral Origin = "ephemeral" // a command; it ends with the agent
)

// Attachment is a device that applications of this machine can open.
type Attachment struct {
	ID       string          `json:"id"`
	Device   string          `json:"device"` // as asked for: NAME or NAME@NODE
	Kind     Kind            `json:"kind"`
	Where    string          `json:"where"` // link path or IP:PORT
	State    AttachmentState `json:"state"`
	Since    Seconds         `json:"since_s"`         // how long in this state
	Error    string          `json:"error,omitempty"` // the last failure
	Origin   Origin          `json:"origin,omitempty"`
	Sent     uint64          `json:"bytes_sent"`       // to the device
	Received uint64          `json:"bytes_received"`   // from the device
	RTT      float64         `json:"rtt_ms,omitempty"` // round trip to the device's node in ms; 0: not measured
	Resumed  int             `json:"resumed"`          // how often sessions went on after a break
	Gaps     int             `json:"gaps"`             // how often bytes were lost
	Lost     uint64          `json:"bytes_lost"`       // in the gaps, at most
	Line     string          `json:"line,omitempty"`   // line settings in force
	Users    string          `json:"users,omitempty"`  // other users of the device, for people
	Assist   string          `json:"assist,omitempty"` // with assist: "on"; "off" until the next open, because of bytes that are no Z-Wave frame; "refused" by the device's node

	AssistReason string `json:"assist_reason,omitempty"`    // why assist "zigbee" is "off" or "refused"
	Refusals     int    `json:"commands_refused,omitempty"` // by assist "zigbee", since the stick did not answer in time

	Unopened       bool `json:"unopened,omitempty"`        // no application has it open, even if State is "waiting"
	ReadOnly       bool `json:"read_only,omitempty"`       // it discards what applications write and set
	Clients        int  `json:"clients,omitempty"`         // with busy "share": how many are connected
	ClientsDropped int  `json:"clients_dropped,omitempty"` // how many it has closed because they fell behind

	Hangup Hangup          `json:"hangup,omitempty"` // empty: the default
	Modbus *ModbusRequests `json:"modbus,omitempty"` // nil: it had no Modbus request
}

// Session is a consumer's use of a device of this node, or this node's use of a device.
type Session struct {
	ID       string          `json:"id"`
	Device   string          `json:"device"`
	Role     string          `json:"role"` // "owner" or "consumer"
	Peer     string          `json:"peer"` // node at the other end
	PeerID   identity.NodeID `json:"peer_id"`
	Path     string          `json:"path,omitempty"`  // to Peer, as in Node
	State    string          `json:"state"`           // "open" or "holding"
	Line     string          `json:"line,omitempty"`  // line settings in force
	Modem    string          `json:"modem,omitempty"` // modem lines that are on, "dtr+cts" or "none"; empty: not known
	Since    Seconds         `json:"since_s"`
	Sent     uint64          `json:"bytes_sent"`          // to the peer
	Received uint64          `json:"bytes_received"`      // from the peer
	Kind     Kind            `json:"kind,omitempty"`      // of the attachment
	User     string          `json:"user,omitempty"`      // user of the consumer's machine whose program opened it: "user 1000"
	ReadOnly bool            `json:"read_only,omitempty"` // it reads along
	RTT      float64         `json:"rtt_ms,omitempty"`    // round trip in ms; 0: not measured
	Resumed  int             `json:"resumed"`             // how often it went on after a break
	Gaps     int             `json:"gaps"`                // how often bytes were lost
	Lost     uint64          `json:"bytes_lost"`          // in the gaps, at most, in both directions
}

// SignalRequest changes DTR and RTS of a device, or sends a break.
type SignalRequest struct {
	Device string `json:"device"` // NAME or NAME@NODE
	// Words are carried out in their order: dtr=on|off, rts=on|off, break=TIME. Or there is a
	// single one, reset=RECIPE.
	Words []string `json:"words"`
}

// Take says whether an open may take the device from another consumer. The zero value is
// TakeNormal, which follows the device's busy setting. By default that is "kick", so the open takes the
// device from its holder. TakePolite never does, and TakeForce does regardless of busy.
type Take = session.Take

// The values of Take.
const (
	TakeNormal = session.TakeNormal
	TakePolite = session.TakePolite
	TakeForce  = session.TakeForce
)

// Problem is a lasting fault, or a note.
type Problem struct {
	Code   problem.Code `json:"code,omitempty"`   // stable; empty: the agent is of 0.2.0 or older
	Object string       `json:"object,omitempty"` // what has the fault, such as "device lock"
	Cause  string       `json:"cause"`            //
	Next   string       `json:"next,omitempty"`   // what a person should do
	// Actions has the remedies in Next that Accept, AcceptBoard or RemoveNode carry out on this host.
	Actions []problem.Action `json:"actions,omitempty"`
	// Device is the name or query of the device concerned, if Object does not name exactly one.
	Device string `json:"device,omitempty"`
	// Summary is the object, the cause and what it affects, in one line.
	Summary string  `json:"summary"`
	Since   Seconds `json:"since_s"` // for how long it has lasted
	// Affects has the attachments and programs that the hidden problems are about.
	Affects []string `json:"affects,omitempty"`
	// Hides has the problems that have this one as their cause. They are listed nowhere else.
	Hides []Problem `json:"hides,omitempty"`
}

// Details returns ProblemDetails. For an agent that has none it splits the lines of Problems, and
// the codes stay empty.
func (s Status) Details() (all []Problem) {
	if len(s.ProblemDetails) > 0 {
		return s.ProblemDetails
	}
	for _, line := range s.Problems {
		p := problem.Parse("", line)
		all = append(all, Problem{Object: p.Object, Cause: p.Cause, Next: p.Next, Summary: p.Summary()})
	}
	return all
}

// KubeSpan is the state of the machine's KubeSpan, the WireGuard mesh between the nodes of a Talos
// cluster. The agent only reads it and changes nothing.
type KubeSpan struct {
	Present bool       `json:"present"` // the agent reaches members by it
	Address netip.Addr `json:"address,omitzero"`
	Link    int        `json:"link"` // interface index
	MTU     int        `json:"mtu"`  // bytes of an IP packet
	// Rights is "NET_ADMIN" or "address only". With the latter, Peers are not known.
	Rights string `json:"rights"`
	// Bypass says how to reach members on nodes of a dead KubeSpan, although Talos still routes
	// packets for these nodes into it. "mark": the agent's packets have Talos's mark 0x20, so they
	// are not routed into it. "relay": the agent may not set marks, so a member outside the
	// KubeSpan has to relay.
	Bypass string         `json:"bypass"`
	Rule   bool           `json:"rule"`             // Talos's routing rule is in force
	Forced bool           `json:"forced"`           // the rule routes packets into the KubeSpan
	Detail string         `json:"detail,omitempty"` // why KubeSpan is not present, or its peers are not known
	Peers  []KubeSpanPeer `json:"peers,omitempty"`
}

// KubeSpanPeer is another node of the KubeSpan, a member or not.
type KubeSpanPeer struct {
	Address  netip.Addr `json:"address,omitzero"`
	Node     string     `json:"node,omitempty"`     // the member that reports this address as its own
	Endpoint string     `json:"endpoint,omitempty"` // where WireGuard sends to, IP:PORT
	Class    string     `json:"class,omitempty"`    // of the endpoint, as in Node
	State    string     `json:"state"`              // alive, silent or unknown, from changes of WireGuard's counters
	Received uint64     `json:"received"`           // bytes
	Sent     uint64     `json:"sent"`               // bytes
	Tunnel   string     `json:"tunnel,omitempty"`   // network interface of the tunnel through which the endpoint is reached, if any
	// Mesh: the peer's allowed IPs include mesh addresses.
	Mesh bool `json:"mesh,omitempty"`
}

// WireTraffic is what an agent has sent to other members and received, in bytes with their IP and UDP
// headers.
type WireTraffic struct {
	Sent     uint64 `json:"sent_bytes"`     // since the agent's start
	Received uint64 `json:"received_bytes"` // since the agent's start
	// PerDay is the sum of sent and received bytes in the last day. During the first day it is extrapolated.
	PerDay uint64 `json:"bytes_per_day"`
	// Metered is the value of mesh.metered in the agent's configuration.
	Metered bool `json:"metered,omitempty"`
}
