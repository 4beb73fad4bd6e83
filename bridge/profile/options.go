package profile

import (
	"cmp"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/mesh/spelling"
)

// The limits of Rule.History and Rule.Expect.
const (
	// MinHistory is the smallest history, in bytes. A smaller one might not hold a line of text.
	MinHistory = 4_000
	// MaxHistory is the largest history, in bytes. A larger one would need too much memory on a small host.
	MaxHistory = 64_000_000
	// MinExpect is the shortest Expect. It is limited because all members are notified each time a
	// device becomes silent or active.
	MinExpect = time.Second
)

// Options holds the settings of a Choice other than name, kind and line. Each field has the same meaning
// as in Rule. A zero value leaves the setting to the rule. Version 0.2.0 has none of these settings.
type Options struct {
	Profile     string        `json:"profile,omitempty"`
	Protocol    Protocol      `json:"protocol,omitempty"`
	Busy        Busy          `json:"busy,omitempty"`
	Hold        time.Duration `json:"hold_ns,omitempty"`
	History     int           `json:"history,omitempty"`
	KeepHistory bool          `json:"keep_history,omitempty"`
	Expect      time.Duration `json:"expect_ns,omitempty"`
	Standby     bool          `json:"standby,omitempty"`      // the rule's StandbyNodes still apply
	MaxStale    time.Duration `json:"max_stale_ns,omitempty"` // versions up to 0.7.0 ignore it

	MaxStaleToDevice time.Duration `json:"max_stale_to_device_ns,omitempty"` // versions up to 0.9.0 ignore it
}

// Or returns o, with its unset values filled in from other.
func (o Options) Or(other Options) Options {
	return Options{
		Profile: cmp.Or(o.Profile, other.Profile), Protocol: cmp.Or(o.Protocol, other.Protocol), Busy: cmp.Or(o.Busy, other.Busy),
		Hold: cmp.Or(o.Hold, other.Hold), History: cmp.Or(o.History, other.History), KeepHistory: o.KeepHistory || other.KeepHistory,
		Expect: cmp.Or(o.Expect, other.Expect), Standby: o.Standby || other.Standby, MaxStale: cmp.Or(o.MaxStale, other.MaxStale),
		MaxStaleToDevice: cmp.Or(o.MaxStaleToDevice, other.MaxStaleToDevice),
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
	r.MaxStale = cmp.Or(o.MaxStale, r.MaxStale)
	r.MaxStaleToDevice = cmp.Or(o.MaxStaleToDevice, r.MaxStaleToDevice)
	return r
}

// Without returns o without the setting that has a key of Rule.Settings. ok is false for any other key, and for name.
func (o Choice) Without(key string) (_ Choice, ok bool) {
	switch key {
	case "kind":
		o.Kind = ""
	case "profile":
		o.Options.Profile = ""
	case "line":
		o.Line = line.Settings{}
	case "protocol":
		o.Options.Protocol = ""
	case "busy":
		o.Options.Busy = ""
	case "hold":
		o.Options.Hold = 0
	case "history":
		o.Options.History = 0
	case "keep_history":
		o.Options.KeepHistory = false
	case "expect":
		o.Options.Expect = 0
	case "standby":
		o.Options.Standby = false
	case "max_stale":
		o.Options.MaxStale = 0
	case "max_stale_to_device":
		o.Options.MaxStaleToDevice = 0
	default:
		return o, false
	}
	return o, true
}

// Setting is a key of a rule and its value, as written in the configuration. An empty Value means that
// the key is not set.
type Setting struct{ Key, Value string }

// Settings returns the keys of the rule that a Choice can set. It always returns all of them, in the
// same order.
func (r Rule) Settings() []Setting {
	ifSet := func(isSet bool, text string) string {
		if !isSet {
			return ""
		}
		return text
	}

	ageLimit := func(limit time.Duration) string {
		if limit < 0 {
			return "off"
		}
		return ifSet(limit > 0, limit.String())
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
		{"max_stale", ageLimit(r.MaxStale)},
		{"max_stale_to_device", ageLimit(r.MaxStaleToDevice)},
	}
}
