package profile

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/kinds"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry/naming"
)

// Publish says which devices are published. Its values are the words used in the configuration.
type Publish string

// The publish policies. The zero value is PublishKnown.
const (
	PublishKnown  Publish = "known"  // devices that a rule or a profile matches
	PublishAll    Publish = "all"    // all ttys with hardware behind them
	PublishListed Publish = "listed" // devices that a rule matches
)

// Rule says how the devices that it matches are published. If several rules match a device, the first
// one applies. It repeats the fields of Options instead of embedding them, because users' programs can name them in a
// literal.
type Rule struct {
	// Match selects the devices. If its Path is the address of a Gateway, the rule publishes that gateway.
	Match Match
	// Name is a template that can use .Node and .Kind. Default: "{{.Node}}-{{.Kind}}".
	Name string
	// Kind is "zwave", "zigbee" and so on. Default: the profile's kind, or else "serial".
	Kind string
	// Profile names the profile that fills in the settings that the rule leaves out. If it is empty, the
	// profile that matches the device is used. "none" disables profiles.
	Profile  string
	Line     line.Settings // default: from the profile, or else 115200n81
	DTR, RTS line.Drive    // default: from the profile
	RS485    line.RS485    // default: off
	Busy     Busy          // default: from the profile, or else BusyKick
	Hold     time.Duration // default: from the profile, or else 15 s
	Protocol Protocol      // default: none
	Modbus   Modbus        // for ProtocolModbus
	// MaxStale is how old bytes may be when they are sent; older ones are dropped. If it
	// is 0, the profile's limit applies, if there is one. A negative value means no limit.
	MaxStale time.Duration
	// MaxStaleToDevice replaces MaxStale for the bytes sent to the device. If it is 0, MaxStale applies.
	// If both are 0, the profile's limits apply. A negative value means no limit.
	MaxStaleToDevice time.Duration
	// Expect is the longest silence of a working device. 0 means no limit.
	Expect time.Duration
	// WhenSilent is Replug if the device is to be replugged after a silence of Expect. If it is empty,
	// nothing is done.
	WhenSilent string
	// History is how many bytes of the history are kept in memory; 0: there is no history.
	History int
	// KeepHistory stores up to History bytes of the device's output on disk, so that they survive a restart.
	KeepHistory bool
	// CloseUnused closes the port when its last consumer leaves. Default: it stays open.
	CloseUnused bool
	// Allow lists the hosts that may open the device. Access determines the meaning of an empty list.
	Allow []identity.NodeID
	// AllowRead lists additional hosts that may only read.
	AllowRead []identity.NodeID
	// HUPCL says whether a program's last close of a PTY switches DTR and RTS off. By default, this
	// happens only for the kind "board". DriveOn also applies when an RFC 2217 client disconnects.
	// DriveOff also overrides the HUPCL flag of a program's terminal.
	HUPCL line.Drive
	// Access says in which form Allow was written. With the zero value, an empty Allow admits all members.
	Access Access
	// AllMayRead lets every member read, as if AllowRead listed them all.
	AllMayRead bool
	// Standby lets several hosts serve a gateway as a single device. They must all use the same name and
	// address for it. One host connects to the gateway, and the others stand by.
	Standby bool
	// StandbyNodes lists the hosts that are trusted for Standby. If it is empty, every member is trusted.
	StandbyNodes []identity.NodeID
	// IsDeclared says that the rule comes from a program, not from the configuration. It never selects a console.
	IsDeclared bool
	// IsWithheld keeps the devices unpublished, even if a Choice selects them.
	IsWithheld bool
	// KeyFile is the path of a file with the encryption key of an ESPHome device. Default: the key that was stored for it.
	KeyFile string
}

// ProfileNone is the Rule.Profile that turns profiles off.
const ProfileNone = "none"

// Expand returns the logical name for a device of this kind on this host.
func (r Rule) Expand(node, kind string) (string, error) {
	text := cmp.Or(r.Name, "{{.Node}}-{{.Kind}}")
	return naming.Expand(text, node, kind)
}

// Over returns the rule with its unset settings filled in from the profile. hold is used if neither has
// a hold time.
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

// StaleLimitToDevice returns the maximum age of bytes sent to the device, or 0 for no limit. Call it on
// the result of Over.
func (r Rule) StaleLimitToDevice() time.Duration {
	limit := cmp.Or(r.MaxStaleToDevice, r.MaxStale)
	if limit > 0 {
		return max(limit, time.Millisecond) // the consumer receives whole milliseconds, and 0 would mean no limit
	}
	return 0
}

// Access says how a rule's Allow is written. An empty Allow has several meanings.
type Access uint8

// The forms of Allow.
const (
	AccessByList Access = iota // the hosts in Allow; if Allow is empty, the rule has no allow key and admits all members
	AccessEmpty                // an empty list: all members, unless the list has had an item
	AccessAll                  // the word "all"
	AccessOnly                 // only the hosts in Allow, even if it is empty, as with the word "none"
)

// HasAllow reports whether the rule has the key allow, in any form.
func (r Rule) HasAllow() bool { return r.Access != AccessByList || len(r.Allow) > 0 }

// IsRestricted reports whether the rule lets only listed hosts open the device.
func (r Rule) IsRestricted() bool {
	return r.Access == AccessOnly || (r.Access != AccessAll && len(r.Allow) > 0)
}

// Allows reports whether the peer may open the device.
func (r Rule) Allows(peer identity.NodeID) bool {
	return !r.IsRestricted() || slices.Contains(r.Allow, peer)
}

// AllowsRead reports whether AllowRead or AllMayRead covers the peer. It ignores Allow, whose hosts may
// read too.
func (r Rule) AllowsRead(peer identity.NodeID) bool {
	return r.AllMayRead || slices.Contains(r.AllowRead, peer)
}

// HasSameAccess reports whether both rules say the same about who may open and read the device.
func (r Rule) HasSameAccess(o Rule) bool {
	return r.Access == o.Access && r.AllMayRead == o.AllMayRead && slices.Equal(r.Allow, o.Allow) && slices.Equal(r.AllowRead, o.AllowRead)
}

// Within returns r, restricted to the hosts that limit also admits. A host may open the device if both
// rules allow that. It may read the device if both rules allow at least reading.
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

// MayReplugUnasked reports whether Rule.WhenSilent may act on a device of this kind. It may not on a board or a printer.
func MayReplugUnasked(kind string) bool { return !kinds.Of(kind).IsHarmedByReplug }

// Policy says which devices are published, and how. It may change while devices are in use.
type Policy struct {
	Choices  []Choice // they override the rules
	Rules    []Rule   // the first matching rule applies
	Publish  Publish
	Profiles []Profile
	Labels   map[string]string // the host's labels, which all its devices get
	Asked    []string          // local device names that the configuration refers to; see publish.Config.OnlyAsked

	// DefaultAllow and DefaultAccess replace Allow and Access for each device whose rule sets neither a
	// list, nor "all", nor "none". Here an empty list (AccessEmpty) allows nobody. The zero values allow
	// all members.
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
