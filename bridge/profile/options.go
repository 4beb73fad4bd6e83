package profile

import (
	"cmp"
	"time"

	"github.com/serialspan/serialspan/mesh/spelling"
)

// The limits of Rule.History and Rule.Expect.
const (
	// MinHistory is in bytes. Less could not keep one line of text.
	MinHistory = 4_000
	// MaxHistory is in bytes. More would be too much memory for a small host.
	MaxHistory = 64_000_000
	// MinExpect is not shorter, since each change between silent and not goes to all members.
	MinExpect = time.Second
)

// Options are the settings of a Choice besides name, kind and line. Each is as in Rule, and a zero
// value leaves the setting to the rule. Version 0.2.0 has none of them.
type Options struct {
	Profile     string        `json:"profile,omitempty"`
	Protocol    Protocol      `json:"protocol,omitempty"`
	Busy        Busy          `json:"busy,omitempty"`
	Hold        time.Duration `json:"hold_ns,omitempty"`
	History     int           `json:"history,omitempty"`
	KeepHistory bool          `json:"keep_history,omitempty"`
	Expect      time.Duration `json:"expect_ns,omitempty"`
	Standby     bool          `json:"standby,omitempty"` // a rule's StandbyNodes still count
}

// Or returns o, with the values of other where o has none.
func (o Options) Or(other Options) Options {
	return Options{
		Profile: cmp.Or(o.Profile, other.Profile), Protocol: cmp.Or(o.Protocol, other.Protocol), Busy: cmp.Or(o.Busy, other.Busy),
		Hold: cmp.Or(o.Hold, other.Hold), History: cmp.Or(o.History, other.History), KeepHistory: o.KeepHistory || other.KeepHistory,
		Expect: cmp.Or(o.Expect, other.Expect), Standby: o.Standby || other.Standby,
	}
}

// over returns the rule with these options.
func (o Options) over(r Rule) Rule {
	r.Profile = cmp.Or(o.Profile, r.Profile)
	r.Protocol = cmp.Or(o.Protocol, r.Protocol)
	r.Busy = cmp.Or(o.Busy, r.Busy)
	r.Hold = cmp.Or(o.Hold, r.Hold)
	r.Expect = cmp.Or(o.Expect, r.Expect)
	r.History = cmp.Or(o.History, r.History)
	r.KeepHistory = o.KeepHistory || r.KeepHistory
	r.Standby = o.Standby || r.Standby
	return r
}

// Setting is a key of a rule and its value, as the configuration has them. An empty Value means that the
// key is not set.
type Setting struct{ Key, Value string }

// Settings returns those keys of the rule that a Choice can set, always all of them in the same order.
func (r Rule) Settings() []Setting {
	ifSet := func(isSet bool, text string) string {
		if !isSet {
			return ""
		}
		return text
	}
	return []Setting{
		{"name", r.Name},
		{"kind", r.Kind},
		{"profile", r.Profile},
		{"line", ifSet(!r.Line.IsZero(), r.Line.String())},
		{"protocol", string(r.Protocol)},
		{"busy", string(r.Busy)},
		{"hold", ifSet(r.Hold > 0, r.Hold.String())},
		{"history", ifSet(r.History > 0, spelling.SizeText(r.History))},
		{"keep_history", ifSet(r.KeepHistory, "true")},
		{"expect", ifSet(r.Expect > 0, r.Expect.String())},
		{"standby", ifSet(r.Standby, "true")},
	}
}
