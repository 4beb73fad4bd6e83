package profile

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry/naming"
)

// Publish says which devices are published; its texts are those of the configuration.
type Publish string

// The publish policies. The zero value is PublishKnown.
const (
	PublishKnown  Publish = "known"  // devices that a rule or a profile matches
	PublishAll    Publish = "all"    // all ttys with hardware behind them
	PublishListed Publish = "listed" // devices that a rule matches
)

// Rule says how the devices that it matches are published. If several rules match a device, the
// first counts.
type Rule struct {
	// Match with the address of a Gateway as its Path publishes that gateway.
	Match Match
	// Name is a template over .Node and .Kind; empty: "{{.Node}}-{{.Kind}}".
	Name string
	// Kind is "zwave", "zigbee", ...; empty: from the profile, else "serial".
	Kind string
	// Profile names the profile that fills in the settings that the rule leaves out. Empty: the
	// profile that matches the device. "none": no profile.
	Profile  string
	Line     line.Settings // zero: from the profile, else 115200n81
	DTR, RTS line.Drive    // unchanged: from the profile
	RS485    line.RS485    // zero: off
	Busy     Busy          // empty: from the profile, else BusyKick
	Hold     time.Duration // 0: from the profile, else 15 s
	Protocol Protocol      // empty: none
	Modbus   Modbus        // for ProtocolModbus
	// MaxStale is how old bytes may be when they are sent after an outage; older ones are
	// dropped. 0: from the profile, else any age. Negative: any age.
	MaxStale time.Duration
	// MaxStaleToDevice replaces MaxStale for the bytes to the device. 0: from the profile if
	// MaxStale is 0 too, else as MaxStale.
	MaxStaleToDevice time.Duration
	// Expect is the longest time for which the device sends nothing while it works; 0: no limit.
	Expect time.Duration
	// WhenSilent is Replug for a device that is replugged after Expect; empty: nothing is done.
	WhenSilent string
	// History is how many bytes of the history are kept in memory; 0: there is no history.
	History int
	// KeepHistory stores what the device sent, within History, for the next process.
	KeepHistory bool
	// CloseUnused closes the port when its last consumer leaves. Default: it stays open.
	CloseUnused bool
	// Allow lists the nodes that may open the device. Access says what it means if it is empty.
	Allow []identity.NodeID
	// AllowRead lists more nodes, which may only read.
	AllowRead []identity.NodeID
	// HUPCL says whether a program's last close of a PTY switches DTR and RTS off. Unchanged: on
	// for the kind "board" only. DriveOn also holds for the close of an RFC 2217 client. DriveOff also
	// overrides the flag HUPCL of a program's terminal.
	HUPCL line.Drive
	// Access is the form of Allow. Zero: an empty Allow means all members.
	Access Access
	// AllMayRead stands for an AllowRead with all members.
	AllMayRead bool
	// Standby makes one device of a gateway with the other hosts that have the same name and address for it.
	// One of them dials, and the others stand by.
	Standby bool
	// StandbyNodes are the hosts that Standby trusts; empty: every member.
	StandbyNodes []identity.NodeID
}

// ProfileNone is the Rule.Profile that turns profiles off.
const ProfileNone = "none"

// Expand returns the logical name for a device of this kind on this node.
func (r Rule) Expand(node, kind string) (string, error) {
	text := cmp.Or(r.Name, "{{.Node}}-{{.Kind}}")
	return naming.Expand(text, node, kind)
}

// Over returns the rule completed from the profile. hold is used if neither has a hold time.
func (r Rule) Over(p Profile, hold time.Duration) Rule {
	r.Line = cmp.Or(r.Line, p.Line)
	r.DTR = cmp.Or(r.DTR, p.DTR)
	r.RTS = cmp.Or(r.RTS, p.RTS)
	r.Busy = cmp.Or(r.Busy, p.Busy, BusyKick)
	if IsModbusTCP(r.Match.Path) {
		r.Protocol = ProtocolModbus
		r.Line = line.Settings{}
	}
	if r.Protocol == ProtocolModbus {
		r.Busy = BusyShare
	}
	r.Hold = cmp.Or(max(r.Hold, 0), p.Hold, hold)
	if r.Standby {
		r.Hold = max(r.Hold, StandbyHold)
	}
	switch {
	case r.MaxStale < 0:
		r.MaxStale = 0
	case r.MaxStale == 0:
		r.MaxStale = p.MaxStale
		r.MaxStaleToDevice = cmp.Or(r.MaxStaleToDevice, p.MaxStaleToDevice)
	}
	return r
}

// StaleLimitToDevice returns how old the bytes for the device may be under a rule that Over has
// completed. 0: any age.
func (r Rule) StaleLimitToDevice() time.Duration { return cmp.Or(r.MaxStaleToDevice, r.MaxStale) }

// Access says how a rule's Allow is written. An empty Allow has several meanings.
type Access uint8

// The forms of Allow.
const (
	AccessByList Access = iota // the nodes of Allow; without any, the rule has no such key, and all members may
	AccessEmpty                // an empty list: all members, unless the list has had an item; see package publish
	AccessAll                  // the word "all"
	AccessOnly                 // only the nodes of Allow, even if there is none, as with the word "none"
)

// HasAllow reports whether the rule has the key allow, in any form.
func (r Rule) HasAllow() bool { return r.Access != AccessByList || len(r.Allow) > 0 }

// IsRestricted reports whether the rule lets only listed nodes open the device.
func (r Rule) IsRestricted() bool {
	return r.Access == AccessOnly || (r.Access != AccessAll && len(r.Allow) > 0)
}

// Allows reports whether the peer may open the device.
func (r Rule) Allows(peer identity.NodeID) bool {
	return !r.IsRestricted() || slices.Contains(r.Allow, peer)
}

// AllowsRead reports whether AllowRead or AllMayRead covers the peer. It ignores Allow, whose nodes may read too.
func (r Rule) AllowsRead(peer identity.NodeID) bool {
	return r.AllMayRead || slices.Contains(r.AllowRead, peer)
}

// HasSameAccess reports whether both rules say the same about who may open and read the device.
func (r Rule) HasSameAccess(o Rule) bool {
	return r.Access == o.Access && r.AllMayRead == o.AllMayRead && slices.Equal(r.Allow, o.Allow) && slices.Equal(r.AllowRead, o.AllowRead)
}

// Within returns r, restricted to the nodes that limit also admits. A node may open the device if both rules allow
// that. It may read the device if both rules allow at least reading.
func (r Rule) Within(limit Rule) Rule {
	if !limit.IsRestricted() {
		return r
	}
	mayRead := func(by Rule, node identity.NodeID) bool { return by.Allows(node) || by.AllowsRead(node) }
	both := r
	both.Access = AccessOnly
	both.Allow = nil
	both.AllowRead = nil
	both.AllMayRead = limit.AllMayRead && (r.AllMayRead || !r.IsRestricted())
	listed := slices.Concat(r.Allow, r.AllowRead, limit.Allow, limit.AllowRead)
	slices.SortFunc(listed, identity.NodeID.Compare)
	for _, node := range slices.Compact(listed) {
		switch {
		case r.Allows(node) && limit.Allows(node):
			both.Allow = append(both.Allow, node)
		case mayRead(r, node) && mayRead(limit, node):
			both.AllowRead = append(both.AllowRead, node)
		}
	}
	return both
}

// MayReplugUnasked reports whether Rule.WhenSilent may act on a device of this kind. A board may be
// silent by design or in its bootloader, and a printer would lose its job.
func MayReplugUnasked(kind string) bool { return kind != "board" && kind != "printer" }

// Policy says which devices are published, and how. It may change while devices are in use.
type Policy struct {
	Choices  []Choice // they override the rules
	Rules    []Rule   // the first that matches counts
	Publish  Publish
	Profiles []Profile
	Labels   map[string]string // of the node; all its devices have them
	Asked    []string          // names of the node's own devices that its configuration uses; see publish.Config.OnlyAsked

	// DefaultAllow and DefaultAccess replace Allow and Access for each device whose rule has no list, "all" or
	// "none". An empty list, AccessEmpty, allows nobody. The zero values allow all members.
	DefaultAllow  []identity.NodeID
	DefaultAccess Access

	// RulesLost says that rules are missing by accident. A stored history is then kept even if no rule asks for it.
	RulesLost bool
}

// Clone returns a copy that shares no slice or map with p.
func (p Policy) Clone() Policy {
	p.Choices = slices.Clone(p.Choices)
	p.Rules = slices.Clone(p.Rules)
	p.Profiles = slices.Clone(p.Profiles)
	p.Labels = maps.Clone(p.Labels)
	p.Asked = slices.Clone(p.Asked)
	p.DefaultAllow = slices.Clone(p.DefaultAllow)
	return p
}
