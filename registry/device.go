package registry

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry/naming"
)

// State is the state of a device, as its owner sees it. The numbers are sent to other
// members, so they are append-only.
type State uint8

const (
	// StateAvailable means that the device is plugged in, and nobody has it open.
	StateAvailable State = iota
	// StateInUse means that the device is open. If a session has it open, Device.User is the consumer.
	// If a program on the owner has opened the port directly, User is zero, and Device.Detail names the
	// program.
	StateInUse
	// StateAway means that the device is unplugged, or that its owner is unreachable.
	StateAway
	// StateFault means that the device is plugged in, but cannot be opened. Device.Detail says why.
	StateFault
)

var stateTexts = [...]string{"available", "in-use", "away", "fault"}

// String returns the state as text, or as a number if this version of the software does not
// know it.
func (s State) String() string {
	if int(s) < len(stateTexts) {
		return stateTexts[s]
	}
	return "state " + strconv.Itoa(int(s))
}

// MarshalText implements encoding.TextMarshaler.
func (s State) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler. It accepts unknown texts, which newer
// versions may use; the result is an unknown state.
func (s *State) UnmarshalText(text []byte) error {
	*s = State(slices.Index(stateTexts[:], string(text)))
	return nil
}

// Device is a serial device as its owner publishes it. The registry copies the Devices that it receives
// and returns, so callers may change them.
//
// Members exchange it as CBOR, whose keys are append-only. The control API sends it as JSON.
type Device struct {
	// Name is the logical name: 1 to 63 letters, digits, '-', '_' and '.',
	// the first a letter or digit.
	Name     string            `json:"name" cbor:"4,keyasint"`
	Kind     string            `json:"kind" cbor:"6,keyasint,omitempty"` // "zwave", "zigbee", "serial", ...; at most 32 bytes
	State    State             `json:"state" cbor:"11,keyasint"`
	Line     string            `json:"line,omitempty" cbor:"9,keyasint,omitempty"`    // line settings, "115200n81"; at most 32 bytes
	Hardware Hardware          `json:"hardware" cbor:"5,keyasint,omitzero"`           // each part at most 128 bytes
	Labels   map[string]string `json:"labels,omitempty" cbor:"10,keyasint,omitempty"` // at most 16; key and value at most 63 bytes
	Detail   string            `json:"detail,omitempty" cbor:"13,keyasint,omitempty"` // a human-readable sentence; truncated to 200 bytes
	Profile  string            `json:"profile,omitempty" cbor:"7,keyasint,omitempty"` // name of the profile that matched, if any; at most 64 bytes
	// Product is the product name that the stick reports, for display. It is truncated to 48 bytes. It
	// is more informative than the USB IDs, which often belong to a common chip.
	Product string `json:"product,omitempty" cbor:"14,keyasint,omitempty"`
	// HasTwin is true if the owner knows of a twin: a second stick with the same USB IDs and serial
	// number. The owner has seen both sticks on its own ports, or the twin on a host that is still
	// reachable. See HasUniqueSerial.
	HasTwin bool `json:"has_twin,omitempty" cbor:"15,keyasint,omitempty"`
	// RuleLine holds the line settings of the device's rule or profile, in at most 32 bytes. Line holds
	// the settings in effect, which a session may have changed. RuleLine is empty if the entry has no room for it.
	RuleLine string `json:"rule_line,omitempty" cbor:"16,keyasint,omitempty"`
	// USB holds further details that a USB device reports. It is zero if this is not a USB device, or if the entry has no
	// room for it.
	USB USB `json:"usb,omitzero" cbor:"17,keyasint,omitzero"`
	// Silent explains why the device counts as silent although its port is open. It is truncated to 64
	// bytes. It is empty if the device is not silent, or if the entry
	// has no room for it.
	Silent string `json:"silent,omitempty" cbor:"18,keyasint,omitempty"`
	// LongHold is the hold of the device's rule in seconds, if that exceeds the 5 minutes for which a
	// pod's session is always held. It is 0 if the hold is not that long, or if the entry has no room for it.
	LongHold uint32 `json:"long_hold_s,omitempty" cbor:"23,keyasint,omitempty"`
	// Predecessor is set while the name may lead to the wrong adapter. It is zero if the entry has no room for it.
	Predecessor Predecessor `json:"predecessor,omitzero" cbor:"24,keyasint,omitzero"`
	// Protection lets a consumer notice that a name has become less protected. If the entry has no room for it, at most
	// IsRestricted remains.
	Protection Protection `json:"-" cbor:"25,keyasint,omitzero"`
	// IsSpare is true if no person has chosen the device's name, and no program has used the device under it. Only
	// such a device is suggested as the replacement of another.
	IsSpare bool `json:"-" cbor:"26,keyasint,omitempty"`
	// IsPortable is true if a host with default settings would publish the stick under this name by itself, and that
	// would lift no restriction.
	IsPortable bool `json:"-" cbor:"27,keyasint,omitempty"`
	// IsDeclared is true if the device's rule comes from a Kubernetes SerialDevice, not from its host's configuration.
	IsDeclared bool `json:"declared,omitempty" cbor:"28,keyasint,omitempty"`
	// Capabilities say what the device can do besides reading and writing: "modem"
	// (DTR, RTS and break), "reset:RECIPE", "history". At most 16, each at most 32
	// bytes.
	Capabilities []string `json:"capabilities,omitempty" cbor:"8,keyasint,omitempty"`
	// User is the consumer that has the device open, or zero if there is none. The control API reports
	// the consumer's name instead.
	User identity.NodeID `json:"-" cbor:"12,keyasint,omitzero"`
}

// Predecessor is an adapter that had a device's name until a rule moved the name, and that is plugged into
// the owner again. Its texts are truncated to 64 bytes.
type Predecessor struct {
	Serial string `json:"serial" cbor:"1,keyasint,omitempty"`
	// Port selects the adapter in "serialspan publish": its current name, or its tty. It is empty if only a
	// change of the rule can move the name back.
	Port string `json:"port,omitempty" cbor:"2,keyasint,omitempty"`
}

// The limits of Device's fields. A device that reaches all of them would be larger than maxEntry, so
// checkSize also checks the total.
const (
	maxName         = 63
	maxKind         = 32
	maxProfile      = 64
	maxHardware     = 128
	maxCapabilities = 16
	maxLine         = 32
	maxLabels       = 16
	maxDetail       = 200
	maxProduct      = 48
	maxSilent       = 64
	maxPredecessor  = 64
	maxMaker        = 63 // the same limit as in udev's names
)

func (d Device) clone() Device {
	d.Capabilities = slices.Clone(d.Capabilities)
	d.Labels = maps.Clone(d.Labels)
	return d
}

// sanitize returns a copy of d in which the texts from drivers and sticks are printable and within
// their limits, and the USB IDs are in lower case.
func (d Device) sanitize() Device {
	d = d.clone()
	d.Detail = sanitizeText(d.Detail, maxDetail)
	d.Product = sanitizeText(d.Product, maxProduct)
	d.USB.Maker = sanitizeText(d.USB.Maker, maxMaker)
	d.Silent = sanitizeText(d.Silent, maxSilent)
	d.Predecessor.Serial = sanitizeText(d.Predecessor.Serial, maxPredecessor)
	d.Predecessor.Port = sanitizeText(d.Predecessor.Port, maxPredecessor)
	d.Hardware.VID = strings.ToLower(d.Hardware.VID)
	d.Hardware.PID = strings.ToLower(d.Hardware.PID)
	return d
}

// check returns an error for the first limit that d exceeds.
func (d Device) check() error {
	if err := naming.Check(d.Name); err != nil {
		return err
	}

	for _, f := range []struct {
		what, text string
		limit      int
	}{
		{"kind", d.Kind, maxKind}, {"profile", d.Profile, maxProfile}, {"line settings", d.Line, maxLine}, {"line settings of the rule", d.RuleLine, maxLine},
		{"detail", d.Detail, maxDetail}, {"product", d.Product, maxProduct}, {"maker", d.USB.Maker, maxMaker}, {"silence", d.Silent, maxSilent},
		{"predecessor serial", d.Predecessor.Serial, maxPredecessor}, {"predecessor port", d.Predecessor.Port, maxPredecessor},
		{"hardware vid", d.Hardware.VID, maxHardware}, {"hardware pid", d.Hardware.PID, maxHardware},
		{"hardware serial", d.Hardware.Serial, maxHardware}, {"hardware interface", d.Hardware.Interface, maxHardware},
		{"hardware port", d.Hardware.Port, maxHardware}, {"hardware path", d.Hardware.Path, maxHardware},
	} {
		if err := checkText(f.what, f.text, f.limit); err != nil {
			return err
		}
	}

	if len(d.Capabilities) > maxCapabilities {
		return fmt.Errorf("%d capabilities, want at most %d", len(d.Capabilities), maxCapabilities)
	}
	for _, c := range d.Capabilities {
		if err := checkText("capability", c, maxKind); err != nil {
			return err
		}
	}

	if len(d.Labels) > maxLabels {
		return fmt.Errorf("%d labels, want at most %d", len(d.Labels), maxLabels)
	}
	for k, v := range d.Labels {
		if err := errors.Join(checkText("label", k, maxName), checkText("label", v, maxName)); err != nil {
			return err
		}
	}
	return d.Protection.check()
}

// checkText rejects a text that is too long, is not valid UTF-8, or contains control characters. These
// texts are printed on terminals.
func checkText(what, text string, limit int) error {
	if len(text) > limit {
		return fmt.Errorf("%s has %d bytes, want at most %d", what, len(text), limit)
	}
	if !utf8.ValidString(text) {
		return fmt.Errorf("%s is not valid UTF-8", what)
	}
	if strings.ContainsFunc(text, func(c rune) bool { return c < ' ' || (0x7f <= c && c < 0xa0) }) {
		return fmt.Errorf("%s contains a control character", what)
	}
	return nil
}

// sanitizeText replaces the control characters in text with spaces, and truncates it to limit bytes.
// Error texts may be long or contain line breaks.
func sanitizeText(text string, limit int) string {
	text = strings.Map(func(c rune) rune {
		if c < ' ' || (0x7f <= c && c < 0xa0) {
			return ' '
		}
		return c
	}, strings.ToValidUTF8(text, "?"))
	if len(text) <= limit {
		return text
	}
	const ellipsis = "…"
	cut := limit - len(ellipsis)
	for !utf8.RuneStart(text[cut]) {
		cut--
	}
	return text[:cut] + ellipsis
}
