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

// Version is the value of the "api" key in every response.
const Version = "serialspan/v1"

// Upgrade is the protocol name in the HTTP upgrade of a session.
const Upgrade = "serialspan-session"

// DeviceHeader is the HTTP header in which the agent returns the Device that it found for a session, as
// JSON. It includes the device's name, owner, hardware, kind, profile and line settings.
const DeviceHeader = "Serialspan-Device"

// Status is the state of an agent.
type Status struct {
	Version     string          `json:"version"` // software version
	Node        string          `json:"node"`    // name of this host
	ID          identity.NodeID `json:"id"`
	MeshAddress netip.Addr      `json:"mesh_address"`
	Cluster     string          `json:"cluster"` // fingerprint of the cluster secret, the same on all members
	Epoch       uint64          `json:"epoch"`   // increases with each start of this agent
	Uptime      Seconds         `json:"uptime_s"`
	Listen      string          `json:"listen"`  // the UDP address in use, IP:PORT
	Members     int             `json:"members"` // number of online members, including this one
	// Starting is set while the agent waits to hear from the other members, for at most 10 s after it
	// starts. The lists of members, devices and problems may be incomplete during that time.
	Starting bool `json:"starting,omitempty"`
	// Key is the state of the cluster secret on this host.
	Key *Key `json:"key,omitempty"`
	// KubeSpan is nil if the host has no KubeSpan, or if mesh.kubespan is off.
	KubeSpan *KubeSpan `json:"kubespan,omitempty"`
	// Traffic is zero if the agent is too old to count it.
	Traffic WireTraffic `json:"traffic,omitzero"`
	// Counters holds totals since the agent started. The names are in snake case, such as join_rejected
	// and junk_datagrams.
	Counters map[string]uint64 `json:"counters"`
	// Modbus lists the units on this host's Modbus buses for which there has been a request.
	Modbus []ModbusUnit `json:"modbus,omitempty"`
	// Problems lists the current problems, most severe first. Each is one line with the object, the cause
	// and what to do.
	Problems []string `json:"problems"`
	// ProblemDetails lists the same problems in structured form.
	ProblemDetails []Problem `json:"problem_details,omitempty"`
	// Notes are informational. They do not indicate a fault.
	Notes []Problem `json:"notes,omitempty"`
}

// Seconds is a duration. In JSON it is a number of seconds.
type Seconds time.Duration

// MarshalJSON encodes s as a number of seconds with three decimals.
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

// NodeState is the state of a member, as this host sees it.
type NodeState string

// The states of a member.
const (
	NodeAlive   NodeState = "alive"
	NodeKnown   NodeState = "known"   // known from an earlier run, but not reached since the agent started
	NodeSilent  NodeState = "silent"  // was online a moment ago, but has just failed to respond
	NodeLeft    NodeState = "left"    // its agent was stopped
	NodeDead    NodeState = "dead"    // no longer responds
	NodeRemoved NodeState = "removed" // permanently removed from the cluster
)

// Node is a member of the cluster.
type Node struct {
	Name     string          `json:"name"`
	ID       identity.NodeID `json:"id"`
	State    NodeState       `json:"state"`
	Path     string          `json:"path,omitempty"`     // "kubespan", "direct", "websocket", "via NAME" or "self"; empty if there is no path
	Endpoint string          `json:"endpoint,omitempty"` // UDP address in use, IP:PORT, or the URL of a WebSocket
	Class    string          `json:"class,omitempty"`    // class of Endpoint: kubespan, public, private, shared, link-local or loopback
	KubeSpan netip.Addr      `json:"kubespan,omitzero"`  // KubeSpan address that the member reports
	RTT      float64         `json:"rtt_ms,omitempty"`   // round-trip time in ms; 0 if not measured
	Lost     Loss            `json:"lost,omitzero"`
	Skew     *Seconds        `json:"skew_s,omitempty"` // how far the member's clock is ahead of ours, for display only; nil if unknown
	Version  string          `json:"version,omitempty"`
	Heard    *Seconds        `json:"heard_s,omitempty"` // time since data last arrived from the member; nil if none has
	Self     bool            `json:"self,omitempty"`    // the member is this host
	// HeardBy names another member that can reach this one while this host has no path to it. It is empty
	// if no such member is known.
	HeardBy string `json:"heard_by,omitempty"`
	// Metered is set if the member's link or this host's link is metered. The agent pings such a member
	// rarely, so State may be as old as Heard.
	Metered bool `json:"metered,omitempty"`
	// Hub is set if the member has mesh.hub enabled.
	Hub bool `json:"hub,omitempty"`
	// Distant is set if the agent learns the member's state from a hub, and connects to the member only on demand.
	Distant bool `json:"distant,omitempty"`
	// Uncertain is set if no hub responds, so the member may be online or offline. State is then NodeKnown.
	Uncertain bool `json:"uncertain,omitempty"`
	// Ephemeral is set if the member has node.ephemeral enabled. Such a member is listed only while it runs.
	Ephemeral bool `json:"ephemeral,omitempty"`
	// RemovedBy names the host that removed the member. It is empty if the member was not removed.
	RemovedBy string `json:"removed_by,omitempty"`
}

// Loss is the percentage of recent datagrams that were lost on the way to and from a member. To is known
// only while a session with the member is in use.
type Loss struct {
	To   int `json:"to_percent"`
	From int `json:"from_percent"`
}

// Pong is a member's response to a ping.
type Pong struct {
	Node     string          `json:"node"` // name of the member
	ID       identity.NodeID `json:"id"`
	RTT      float64         `json:"rtt_ms"`             // round-trip time in ms
	Skew     Seconds         `json:"skew_s"`             // see Node.Skew
	Path     string          `json:"path"`               // see Node.Path
	Endpoint string          `json:"endpoint,omitempty"` // see Node.Endpoint
	Lost     Loss            `json:"lost,omitzero"`
}

// PathSize describes which datagram sizes get through on the path to a member. Sizes are bytes of UDP
// payload. On a path through a relay, they are bytes of the message that the relay forwards.
type PathSize struct {
	Node     string          `json:"node"` // name of the member
	ID       identity.NodeID `json:"id"`
	Path     string          `json:"path"`                   // see Node.Path
	Endpoint string          `json:"endpoint,omitempty"`     // see Node.Endpoint
	Data     int             `json:"data_bytes"`             // largest datagram with the agent's own traffic on such a path
	Full     int             `json:"full_bytes"`             // largest datagram that the agent sends at all, as a relay for others
	There    int             `json:"there_bytes"`            // largest datagram that reaches the member; 0 if even a small one gets no response
	Back     int             `json:"back_bytes,omitempty"`   // largest datagram that comes back; 0 if unknown
	Headers  int             `json:"header_bytes,omitempty"` // size of the IP and UDP headers; 0 on a path through a relay
	MTU      int             `json:"mtu,omitempty"`          // the kernel's path MTU, above which it fragments IP packets; 0 if unknown
	// Seen is this host's address as the member sees it, on a path without a relay. Translated is set if a
	// router along the path has replaced the address (NAT).
	Seen       netip.AddrPort `json:"seen,omitzero"`
	Translated bool           `json:"translated,omitempty"`
	// Deprecated: The agent never sets TooOld.
	TooOld bool `json:"too_old,omitempty"`
}

// The states of a device.
const (
	DeviceAvailable = registry.StateAvailable
	DeviceInUse     = registry.StateInUse
	DeviceAway      = registry.StateAway  // the device is unplugged, or its owner does not respond
	DeviceFault     = registry.StateFault // Detail says why
)

// Device is a published serial device. It combines the owner's description with what this host knows.
// While Conflict is set, other devices have the same Name, but Name@Node is always unique. Until this host
// learns the owner's name, Node is the short NodeID and the device is away.
type Device struct {
	registry.Device
	Node     string          `json:"node"` // name of the owner
	NodeID   identity.NodeID `json:"node_id"`
	User     string          `json:"user,omitempty"`     // host that is using the device
	Conflict bool            `json:"conflict,omitempty"` // another device has the same name
	// Standby lists the hosts that publish a gateway with the standby option, starting with the owner. It
	// has at most 65 entries, and is set only in lists of devices.
	Standby []registry.StandbyHost `json:"standby,omitempty"`
}

// RelayOf returns the name of the relay in a path such as Node.Path, or "" if the path has none.
func RelayOf(path string) string {
	if name, ok := strings.CutPrefix(path, "via "); ok {
		return name
	}
	return ""
}

// Resolution is the device that a name currently refers to.
type Resolution struct {
	Query  string `json:"query"`
	Device Device `json:"device"`
	// Notes is set only by Accept. Each note names settings that have become weaker, and says whether they were
	// accepted, and how to restore them.
	Notes []string `json:"notes,omitempty"`
}

// AttachmentState is the state of an attachment.
type AttachmentState string

// The states of an attachment.
const (
	AttachmentReady     AttachmentState = "ready"     // no program has the attachment open
	AttachmentWaiting   AttachmentState = "waiting"   // a program is waiting for the device; Error says why
	AttachmentConnected AttachmentState = "connected" // the program is connected to the device
	AttachmentHolding   AttachmentState = "holding"   // the path to the device is broken, but the program's port stays open
	AttachmentKicked    AttachmentState = "kicked"    // another consumer took the device
	AttachmentFailed    AttachmentState = "failed"    // Error says why
)

// Origin says where an attachment comes from.
type Origin string

// The origins of attachments.
const (
	OriginFile      Origin = "file"      // defined in the configuration file
	OriginCommand   Origin = "command"   // created by a command; survives restarts of the agent
	OriginEphemeral Origin = "ephemeral" // created by a command; removed when the agent stops
)

// Attachment is a local endpoint that programs on this host open to reach a device.
type Attachment struct {
	ID       string          `json:"id"`
	Device   string          `json:"device"` // device name as it was given: NAME or NAME@NODE
	Kind     Kind            `json:"kind"`
	Where    string          `json:"where"` // link path or IP:PORT
	State    AttachmentState `json:"state"`
	Since    Seconds         `json:"since_s"`         // time spent in State
	Error    string          `json:"error,omitempty"` // the last failure
	Origin   Origin          `json:"origin,omitempty"`
	Sent     uint64          `json:"bytes_sent"`       // bytes sent to the device
	Received uint64          `json:"bytes_received"`   // bytes received from the device
	RTT      float64         `json:"rtt_ms,omitempty"` // round-trip time to the owner in ms; 0 if not measured
	Resumed  int             `json:"resumed"`          // number of times that a session resumed after a broken connection
	Gaps     int             `json:"gaps"`             // number of times that data was lost
	Lost     uint64          `json:"bytes_lost"`       // upper bound of the bytes lost in gaps
	Line     string          `json:"line,omitempty"`   // current line settings
	Users    string          `json:"users,omitempty"`  // other users of the device, for display
	// Assist is the state of the assist, if the attachment has one: "on", "off" or "refused". The Z-Wave
	// assist is "off" until the next open if it has seen bytes that are not a Z-Wave frame. "refused"
	// means that the device's owner refused the assist.
	Assist string `json:"assist,omitempty"`

	AssistReason string `json:"assist_reason,omitempty"`    // why the Zigbee assist is "off" or "refused"
	Refusals     int    `json:"commands_refused,omitempty"` // commands that the Zigbee assist rejected because the stick did not respond in time

	Unopened       bool `json:"unopened,omitempty"`        // no program has the attachment open, even if State is "waiting"
	ReadOnly       bool `json:"read_only,omitempty"`       // the attachment discards writes and setting changes
	Clients        int  `json:"clients,omitempty"`         // number of connected clients, with busy "share"
	ClientsDropped int  `json:"clients_dropped,omitempty"` // number of clients that were disconnected because they fell behind

	Hangup Hangup          `json:"hangup,omitempty"` // empty for the default
	Modbus *ModbusRequests `json:"modbus,omitempty"` // nil if there has been no Modbus request

	Note string `json:"note,omitempty"` // a remark for the user; only in the response to Attach
}

// Session is a connection between a consumer and a device, in which this host is the owner or the consumer.
type Session struct {
	ID       string          `json:"id"`
	Device   string          `json:"device"`
	Role     string          `json:"role"` // "owner" or "consumer"
	Peer     string          `json:"peer"` // host at the other end
	PeerID   identity.NodeID `json:"peer_id"`
	Path     string          `json:"path,omitempty"`  // path to Peer; see Node.Path
	State    string          `json:"state"`           // "open" or "holding"
	Line     string          `json:"line,omitempty"`  // current line settings
	Modem    string          `json:"modem,omitempty"` // modem lines that are on, such as "dtr+cts" or "none"; empty if unknown
	Since    Seconds         `json:"since_s"`
	Sent     uint64          `json:"bytes_sent"`          // bytes sent to the peer
	Received uint64          `json:"bytes_received"`      // bytes received from the peer
	Kind     Kind            `json:"kind,omitempty"`      // kind of attachment
	User     string          `json:"user,omitempty"`      // user on the consumer's host whose program opened the session, such as "user 1000"
	ReadOnly bool            `json:"read_only,omitempty"` // the consumer only reads
	RTT      float64         `json:"rtt_ms,omitempty"`    // round-trip time in ms; 0 if not measured
	Resumed  int             `json:"resumed"`             // number of times that the session resumed after a broken connection
	Gaps     int             `json:"gaps"`                // number of times that data was lost
	Lost     uint64          `json:"bytes_lost"`          // upper bound of the bytes lost in gaps, in both directions
}

// SignalRequest changes DTR and RTS of a device, or sends a break.
type SignalRequest struct {
	Device string `json:"device"` // NAME or NAME@NODE
	// Words lists the actions, which run in order: dtr=on|off, rts=on|off and break=TIME. Alternatively,
	// it holds the single action reset=RECIPE.
	Words []string `json:"words"`
}

// Take says whether an open may take the device from another consumer. The zero value, TakeNormal, follows
// the device's busy setting. That setting defaults to "kick", so the open takes the device from its
// current user. TakePolite never takes the device. TakeForce takes it regardless of busy.
type Take = session.Take

// The values of Take.
const (
	TakeNormal = session.TakeNormal
	TakePolite = session.TakePolite
	TakeForce  = session.TakeForce
)

// Problem is a lasting fault, or a note.
type Problem struct {
	Code   problem.Code `json:"code,omitempty"`   // stable identifier
	Object string       `json:"object,omitempty"` // what has the fault, such as "device lock"
	Cause  string       `json:"cause"`
	Next   string       `json:"next,omitempty"` // what the user should do
	// Actions lists the remedies from Next that Accept, AcceptBoard or RemoveNode can carry out on this host.
	Actions []problem.Action `json:"actions,omitempty"`
	// Device is the name or query of the device concerned, if Object does not name exactly one.
	Device string `json:"device,omitempty"`
	// Summary is the object, the cause and what it affects, in one line.
	Summary string  `json:"summary"`
	Since   Seconds `json:"since_s"` // how long the problem has lasted
	// Affects lists the attachments and programs that the problems in Hides concern.
	Affects []string `json:"affects,omitempty"`
	// Hides lists the problems that this problem causes. They are not listed anywhere else.
	Hides []Problem `json:"hides,omitempty"`
}

// Details returns ProblemDetails.
//
// Deprecated: Use ProblemDetails.
func (s Status) Details() []Problem { return s.ProblemDetails }

// KubeSpan is the state of the host's KubeSpan, the WireGuard mesh between the nodes of a Talos cluster.
// The agent only reads it and changes nothing.
type KubeSpan struct {
	Present bool       `json:"present"` // the agent uses KubeSpan to reach members
	Address netip.Addr `json:"address,omitzero"`
	Link    int        `json:"link"` // interface index
	MTU     int        `json:"mtu"`  // largest IP packet, in bytes
	// Rights is "NET_ADMIN" or "address only". With "address only", the agent cannot list Peers.
	Rights string `json:"rights"`
	// Bypass says how the agent reaches members when KubeSpan is down but Talos still routes their packets
	// into it. With "mark", the agent sets Talos's mark 0x20 on its packets, which exempts them from that
	// route. With "relay", the agent is not permitted to set marks, so a member outside the KubeSpan has
	// to relay.
	Bypass string         `json:"bypass"`
	Rule   bool           `json:"rule"`             // Talos's routing rule is active
	Forced bool           `json:"forced"`           // the rule routes packets into the KubeSpan
	Detail string         `json:"detail,omitempty"` // why KubeSpan is not present, or its peers are not known
	Peers  []KubeSpanPeer `json:"peers,omitempty"`
}

// KubeSpanPeer is another node of the KubeSpan. It need not be a member of the cluster.
type KubeSpanPeer struct {
	Address  netip.Addr `json:"address,omitzero"`
	Node     string     `json:"node,omitempty"`     // the member that reports this address as its own
	Endpoint string     `json:"endpoint,omitempty"` // WireGuard endpoint, IP:PORT
	Class    string     `json:"class,omitempty"`    // class of Endpoint; see Node.Class
	State    string     `json:"state"`              // alive, silent or unknown, derived from WireGuard's counters
	Received uint64     `json:"received"`           // bytes
	Sent     uint64     `json:"sent"`               // bytes
	Tunnel   string     `json:"tunnel,omitempty"`   // network interface of the tunnel through which the endpoint is reached, if any
	// Mesh is set if the peer's allowed IPs include mesh addresses.
	Mesh bool `json:"mesh,omitempty"`
}

// WireTraffic counts the bytes that an agent has exchanged with other members, including IP and UDP headers.
type WireTraffic struct {
	Sent     uint64 `json:"sent_bytes"`     // total since the agent started
	Received uint64 `json:"received_bytes"` // total since the agent started
	// PerDay is the sum of sent and received bytes in the last day. During the first day it is extrapolated.
	PerDay uint64 `json:"bytes_per_day"`
	// Metered is the value of mesh.metered in the agent's configuration.
	Metered bool `json:"metered,omitempty"`
}
