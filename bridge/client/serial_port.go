package client

import (
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
)

// SerialPort is a serial port of this machine, and whether it is published.
type SerialPort struct {
	profile.Candidate
	Device string `json:"device,omitempty"` // the name under which it is published; empty: it is not
	By     string `json:"by,omitempty"`     // what decides that: ByCommand, ByProfile, ByPublish or the place of a rule; empty: nothing
	User   string `json:"user,omitempty"`   // the node that uses it, or the program of this machine, if that can be seen
	Why    string `json:"why,omitempty"`    // why it is not published, or cannot be used
	Next   string `json:"next,omitempty"`   // what to do about that
	Rule   string `json:"rule,omitempty"`   // for ByCommand: an item of devices.rules with the same effect
	Unseen string `json:"unseen,omitempty"` // without a User: why a program of the host may use it all the same

	Settings PortSettings `json:"settings,omitzero"` // of a published port
	Access   PortAccess   `json:"access,omitzero"`   // of a published port; zero: no key limits it
	Changes  PortChanges  `json:"changes,omitzero"`  // only in the answer to Publish and Unpublish
}

// PortAccess says who may use a published port. Its lists have ", " between their items.
type PortAccess struct {
	Allow     string `json:"allow"`                // "all", "none", or NodeIDs and names from cluster.nodes
	AllowRead string `json:"allow_read,omitempty"` // the further members that may read, in the same form
	By        string `json:"by"`                   // the places of the keys that decide it
}

// PortChanges says what else Publish or Unpublish has changed.
type PortChanges struct {
	OldName        string `json:"old_name,omitempty"`        // the device's name until now, if it has another one or none
	Sessions       string `json:"sessions,omitempty"`        // the hosts that had a session under OldName, with ", " between them
	Replaced       bool   `json:"replaced,omitempty"`        // the name comes from an unplugged stick, with its options and restrictions
	HistoryDeleted bool   `json:"history_deleted,omitempty"` // the history of the device, or of the replaced stick, is deleted
}

// What decides whether a port is published, besides rules.
const (
	ByCommand = "command"         // serialspan publish or unpublish
	ByProfile = "profile"         // a profile fits the stick
	ByPublish = "devices.publish" // "all" or "listed"
)

// IsUndecided reports whether a port could be published, but nothing decides about it.
func (p SerialPort) IsUndecided() bool { return p.Device == "" && p.By == "" && p.Skip == "" }

// PublishRequest publishes a serial port of this machine. Rules and profiles decide about empty
// fields.
type PublishRequest struct {
	Port string        `json:"port"` // path, name of the tty, name of its device, or address of a gateway
	Name string        `json:"name,omitempty"`
	Kind string        `json:"kind,omitempty"`
	Line line.Settings `json:"line,omitzero"`

	// These are the keys of a rule with the same names. An agent of version 0.2.0 refuses them.
	Profile     string           `json:"profile,omitempty"`
	Protocol    profile.Protocol `json:"protocol,omitempty"`
	Busy        profile.Busy     `json:"busy,omitempty"`
	Hold        Duration         `json:"hold,omitempty"`
	History     int              `json:"history,omitempty"` // bytes
	KeepHistory bool             `json:"keep_history,omitempty"`
	Expect      Duration         `json:"expect,omitempty"`
	Standby     bool             `json:"standby,omitempty"`
}

// Choice returns what r asks for, without a Match.
func (r PublishRequest) Choice() profile.Choice {
	return profile.Choice{Name: r.Name, Kind: r.Kind, Line: r.Line, Options: profile.Options{
		Profile: r.Profile, Protocol: r.Protocol, Busy: r.Busy, Hold: time.Duration(r.Hold),
		History: r.History, KeepHistory: r.KeepHistory, Expect: time.Duration(r.Expect), Standby: r.Standby,
	}}
}

// Check returns an error in r that does not depend on the machine.
func (r PublishRequest) Check() error {
	if r.Port == "" {
		return Errorf(Invalid, "\"serialspan ports\" lists them", "publish: no port given")
	}
	if all := r.Choice().Problems(); len(all) > 0 {
		return Errorf(Invalid, all[0].Next, "publish %s: --%s", r.Port, all[0].Summary())
	}
	return nil
}
