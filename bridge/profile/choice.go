package profile

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/serialspan/serialspan/bridge/line"
)

// Choice is what the user has decided for one serial port with "serialspan publish" or "serialspan
// unpublish". It overrides the rules. Everything that a Choice cannot set still comes from the rules,
// for example who may open the device.
type Choice struct {
	Match       Match         `json:"match"`
	Name        string        `json:"name,omitempty"`
	Kind        string        `json:"kind,omitempty"`
	Line        line.Settings `json:"line,omitzero"`
	Unpublished bool          `json:"unpublished,omitempty"` // don't publish the port, even if a rule or a profile matches
	Options     Options       `json:"options,omitzero"`
}

// Over returns r with the settings of the choice applied to it.
func (o Choice) Over(r Rule) Rule {
	r.Name = cmp.Or(o.Name, r.Name)
	r.Kind = cmp.Or(o.Kind, r.Kind)
	r.Line = cmp.Or(o.Line, r.Line)
	if o.Match.Path != "" {
		r.Match = o.Match
	}
	return o.Options.over(r)
}

// Or returns o, with its unset settings filled in from other.
func (o Choice) Or(other Choice) Choice {
	o.Name = cmp.Or(o.Name, other.Name)
	o.Kind = cmp.Or(o.Kind, other.Kind)
	o.Line = cmp.Or(o.Line, other.Line)
	o.Options = o.Options.Or(other.Options)
	return o
}

// Rule returns the same choice as an item of devices.rules, in one line of YAML.
func (o Choice) Rule() string {
	return o.Over(Rule{Match: o.Match}).YAML()
}

// KeysMissingFrom returns the settings of the choice that r lacks or sets differently, each as "key: value" in YAML.
func (o Choice) KeysMissingFrom(r Rule) (fields []string) {
	ofRule := r.Settings()
	for i, s := range o.Over(r).Settings() {
		if s != ofRule[i] {
			fields = append(fields, s.Key+": "+s.yaml())
		}
	}
	return fields
}

// MatchOf returns a Match that finds this hardware again, even when its tty has a different number.
// byPort says that only the USB port distinguishes it from other sticks of its model.
func MatchOf(c Candidate, byPort bool) Match {
	h := c.Hardware
	switch {
	case h.VID == "":
		return Match{Path: c.Path}
	case byPort:
		return Match{VID: h.VID, PID: h.PID, Interface: h.Interface, Port: h.Port}
	}
	return Match{VID: h.VID, PID: h.PID, Interface: h.Interface, Serial: h.Serial}
}

// YAML returns m as it is written in a rule: {vid: "10c4", pid: "ea60"}.
func (m Match) YAML() string {
	var fields []string
	for _, f := range []struct{ key, value string }{
		{"vid", m.VID}, {"pid", m.PID}, {"product", m.Product}, {"manufacturer", m.Manufacturer}, {"interface", m.Interface},
		{"driver", m.Driver}, {"serial", m.Serial}, {"port", m.Port}, {"path", m.Path},
	} {
		if f.value != "" {
			fields = append(fields, f.key+": "+strconv.Quote(f.value))
		}
	}
	return "{" + strings.Join(fields, ", ") + "}"
}
