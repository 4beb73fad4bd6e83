package registry

import (
	"cmp"
	"errors"
	"time"
)

// Protection holds the settings that keep late, garbled or unwanted commands away from a device. The zero
// value means that they are unknown.
type Protection struct {
	// Record identifies the owner's stored record of its names, and is never 0. It changes when the owner
	// loses that record, and so can no longer tell whether the protection has become weaker.
	Record uint32 `json:"record,omitempty" cbor:"1,keyasint,omitempty"`
	// MaxStale and MaxStaleToDevice are the age limits for data from and to the device. 0 means no limit.
	MaxStale         time.Duration `json:"max_stale_ns,omitempty" cbor:"2,keyasint,omitempty"`
	MaxStaleToDevice time.Duration `json:"max_stale_to_device_ns,omitempty" cbor:"3,keyasint,omitempty"`
	// Protocol is "modbus", or empty if bytes pass unchanged. It has at most 32 bytes.
	Protocol string `json:"protocol,omitempty" cbor:"4,keyasint,omitempty"`
	// Line holds the initial line settings, in at most 32 bytes. It is empty if they have no effect, as on
	// a raw gateway.
	Line string `json:"line,omitempty" cbor:"5,keyasint,omitempty"`
	// IsRestricted is true if only listed hosts may open the device.
	IsRestricted bool `json:"restricted,omitempty" cbor:"6,keyasint,omitempty"`
	// Revision increases with each change of the settings under one Record. If it goes back, the owner has been
	// restored from a backup, and does not know what it has lost.
	Revision uint32 `json:"revision,omitempty" cbor:"7,keyasint,omitempty"`

	// The remaining fields say where the settings come from. They do not affect Revision, and are zero in a record that
	// 0.9.0 has stored.

	// MaxStaleRadio and LineRadio are the kind, such as "zigbee", of the built-in radio profile that sets the
	// age limits or Line. They are empty for any other source, and have at most 32 bytes.
	MaxStaleRadio string `json:"max_stale_radio,omitempty" cbor:"8,keyasint,omitempty"`
	LineRadio     string `json:"line_radio,omitempty" cbor:"9,keyasint,omitempty"`
	// IsLineForAnyModel is true if Line comes from a rule, a command or the default, and not from a profile.
	IsLineForAnyModel bool `json:"line_for_any_model,omitempty" cbor:"10,keyasint,omitempty"`
}

// IsKnown reports whether the owner has published its protection.
func (p Protection) IsKnown() bool { return p.Record != 0 }

// Loss is a setting that has become weaker. Key is its key in a rule. Was and Now are for display.
type Loss struct{ Key, Was, Now string }

// String returns the loss in the form "max_stale is off instead of 1s".
func (l Loss) String() string { return l.Key + " is " + l.Now + " instead of " + l.Was }

// LossesSince returns the settings in which p is weaker than was. Any change of the line settings counts,
// because the equipment understands only one. However, a built-in radio profile may replace the values of
// another of the same kind, since each model needs its own. LossesSince ignores Record and Revision.
func (p Protection) LossesSince(was Protection) (all []Loss) {
	if !isSameRadio(p.MaxStaleRadio, was.MaxStaleRadio) {
		all = p.ageLossesSince(was)
	}

	if was.Protocol != "" && p.Protocol != was.Protocol {
		all = append(all, Loss{"protocol", was.Protocol, cmp.Or(p.Protocol, "off")})
	}
	hasOtherLine := was.Line != "" && p.Line != "" && p.Line != was.Line
	if hasOtherLine && !isSameRadio(p.LineRadio, was.LineRadio) {
		all = append(all, Loss{"line", was.Line, p.Line})
	}
	if was.IsRestricted && !p.IsRestricted {
		all = append(all, Loss{"allow", "a list", "all"})
	}
	return all
}

// ageLossesSince returns the age limits that have become longer. If max_stale stands for both, it is the only loss.
func (p Protection) ageLossesSince(was Protection) (all []Loss) {
	if isLonger(p.MaxStale, was.MaxStale) {
		all = append(all, Loss{"max_stale", limitText(was.MaxStale), limitText(p.MaxStale)})
	}

	isOneLimit := was.MaxStaleToDevice == was.MaxStale && p.MaxStaleToDevice == p.MaxStale
	if isLonger(p.MaxStaleToDevice, was.MaxStaleToDevice) && !isOneLimit {
		all = append(all, Loss{"max_stale_to_device", limitText(was.MaxStaleToDevice), limitText(p.MaxStaleToDevice)})
	}
	return all
}

func isSameRadio(now, was string) bool { return was != "" && now == was }

// isLonger reports whether the age limit now lets older data pass than the limit was.
func isLonger(now, was time.Duration) bool { return was > 0 && (now <= 0 || now > was) }

func limitText(limit time.Duration) string {
	if limit <= 0 {
		return "off"
	}
	return limit.String()
}

func (p Protection) check() error {
	return errors.Join(
		checkText("protocol", p.Protocol, maxKind), checkText("protected line settings", p.Line, maxLine),
		checkText("source of max_stale", p.MaxStaleRadio, maxKind), checkText("source of the line settings", p.LineRadio, maxKind),
	)
}
