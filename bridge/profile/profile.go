package profile

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/mesh/problem"
)

// ErrProfile is wrapped by the errors that report an invalid profile, recipe or signal.
var ErrProfile = errors.New("not valid")

// KindSerial is the kind of a device that is only known to be a serial port.
const KindSerial = "serial"

// Busy says what happens when a consumer opens a device that another consumer is using. The zero value
// means that the rule, the profile or the default decides, in this order.
type Busy string

// The busy policies. Their values are the words used in the configuration.
const (
	BusyKick   Busy = "kick"   // the newest consumer wins
	BusyRefuse Busy = "refuse" // the holder keeps the device
	BusyWait   Busy = "wait"   // the newest consumer waits for the holder
	BusyShare  Busy = "share"  // all use the device together
)

func (b Busy) isValid() bool {
	return slices.Contains([]Busy{"", BusyKick, BusyRefuse, BusyWait, BusyShare}, b)
}

// Radios are the protocols of Zigbee coordinators, as Home Assistant's ZHA calls them.
func Radios() []string { return []string{"ezsp", "znp", "deconz", "zigate", "xbee"} }

// Limits of the fields of a profile.
const (
	maxName  = 64  // bytes
	maxKind  = 32  // bytes
	maxTitle = 100 // bytes
	maxAge   = 24 * time.Hour
)

// Profile is what is known about a kind of device. The zero value is not valid. Copies share
// their slices, so don't change these in place.
type Profile struct {
	// Name is unique: lower-case letters, digits and '-'.
	Name string
	// Title is the product name that is shown to users. It may be empty.
	Title string
	// Disabled profiles are not used. To switch off a wrong built-in profile, a user can define a
	// disabled profile with the same name.
	Disabled bool
	// IsBuiltIn is true if the profile comes with SerialSpan, and false for a user's profile of any name.
	IsBuiltIn bool
	// Matches select the devices. The list may be empty only if the profile is disabled, or if its name
	// equals its kind.
	Matches []Match
	// Bootloaders match the device while its bootloader is running. Each Match must have a PID.
	Bootloaders []Match
	// Kind is "zwave", "zigbee", "thread", "board", "modem", "serial".
	Kind string
	// Generic profiles match a bridge chip or a manufacturer, not one device. They give
	// settings for the port, but `publish: known` does not publish the device because
	// of them.
	Generic bool
	// Radio is the protocol of a Zigbee coordinator, one of Radios; empty: unknown.
	Radio string
	// Line holds the line settings, or zero if they are unknown.
	Line line.Settings
	// DTR and RTS are set after the open, both at the same moment.
	DTR, RTS line.Drive
	// Pulse describes for users what the device does when the port is opened. Linux always raises DTR
	// and RTS at that moment. Pulse is empty if the device does not react.
	Pulse string
	// MaxStale is how old bytes may be when they are sent; older ones are
	// dropped. 0: any age.
	MaxStale time.Duration
	// MaxStaleToDevice replaces MaxStale for the bytes sent to the device. If it is 0, MaxStale applies.
	MaxStaleToDevice time.Duration
	Busy             Busy
	// Hold is how long a session outlives its stream; 0: the default.
	Hold time.Duration
	// AlwaysAnswers says that the device responds to every command, so that silence after several
	// commands is a fault.
	AlwaysAnswers bool
	// Recipes are the ways to reset the device.
	Recipes []Recipe
	// Sources say where the facts come from: addresses or titles. Each built-in profile has one.
	Sources []string
	// Notes is free text for users.
	Notes string
}

// Recipe returns the recipe with this name, and false if there is none.
func (p Profile) Recipe(name string) (Recipe, bool) {
	i := slices.IndexFunc(p.Recipes, func(r Recipe) bool { return r.Name == name })
	if i < 0 {
		return Recipe{}, false
	}
	return p.Recipes[i], true
}

// Check returns all errors of p, joined.
func (p Profile) Check() error {
	var all []error
	wrong := func(format string, args ...any) {
		all = append(all, fmt.Errorf("check profile %.70q: %w: %w", p.Name, ErrProfile, fmt.Errorf(format, args...)))
	}

	if !validName(p.Name, maxName) {
		wrong("the name must be 1 to %d lower-case letters, digits and '-'", maxName)
	}
	if p.Disabled {
		return errors.Join(all...)
	}

	if !validName(p.Kind, maxKind) {
		wrong("the kind must be 1 to %d lower-case letters, digits and '-', such as zwave, zigbee, thread, board or serial", maxKind)
	}
	if p.Generic && p.Kind != KindSerial {
		wrong("a generic profile must have kind serial, not %q", p.Kind)
	}
	if len(p.Title) > maxTitle {
		wrong("the title must be at most %d bytes", maxTitle)
	}

	if len(p.Matches) == 0 && p.Name != p.Kind {
		wrong("%w", problem.Advise(errors.New("it has no match"), "add at least one, or make its name the same as its kind"))
	}
	for i, m := range p.Matches {
		if err := m.check(); err != nil {
			wrong("match %d: %w", i+1, err)
		}
	}
	for i, m := range p.Bootloaders {
		if m.check() != nil || m.PID == "" {
			wrong("bootloader %d: set its vid and pid, each as four hexadecimal digits in quotes", i+1)
		}
	}

	if !p.Line.IsZero() {
		if err := p.Line.Check(); err != nil {
			wrong("line: %w", err)
		}
	}
	if p.DTR > line.DriveOff || p.RTS > line.DriveOff {
		wrong("dtr and rts must be on, off or unchanged")
	}
	if min(p.MaxStale, p.Hold) < 0 || max(p.MaxStale, p.Hold) > maxAge {
		wrong("max_stale and hold must be between 0 and %v", maxAge)
	}
	if p.MaxStaleToDevice < 0 || p.MaxStaleToDevice > maxAge {
		wrong("max_stale_to_device must be between 0 and %v", maxAge)
	}
	if !p.Busy.isValid() {
		wrong("busy must be kick, refuse, wait or share, not %q", p.Busy)
	}

	for i, r := range p.Recipes {
		if err := r.Check(); err != nil {
			wrong("%w", err)
		}
		if slices.ContainsFunc(p.Recipes[:i], func(other Recipe) bool { return other.Name == r.Name }) {
			wrong("two recipes are named %q", r.Name)
		}
	}

	if p.Radio != "" && !slices.Contains(Radios(), p.Radio) {
		wrong("radio must be one of %s, not %q", strings.Join(Radios(), ", "), p.Radio)
	}
	if slices.Contains(p.Sources, "") {
		wrong("%w", problem.Advise(errors.New("a source is empty"), "say where the facts come from, or remove it"))
	}
	return errors.Join(all...)
}

// validName reports whether name has only lower-case letters and digits, and '-' between them.
func validName(name string, limit int) bool {
	return name != "" && len(name) <= limit && name[0] != '-' && name[len(name)-1] != '-' &&
		strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-") == ""
}

// CheckSet checks each of the profiles. It also reports two profiles with the same name or the same
// match, because only their order would decide between them.
func CheckSet(profiles []Profile) error {
	var all []error
	names := map[string]bool{}
	owners := map[Match]string{}
	for _, p := range profiles {
		all = append(all, p.Check())
		if names[p.Name] {
			all = append(all, fmt.Errorf("check profile %q: %w: another profile has the same name", p.Name, ErrProfile))
		}
		names[p.Name] = true
		for _, m := range p.Matches {
			if owner, taken := owners[m.lower()]; taken {
				all = append(all, fmt.Errorf("check profile %q: %w: %s also has the match %s", p.Name, ErrProfile, owner, m))
			}
			owners[m.lower()] = p.Name
		}
	}
	return errors.Join(all...)
}

// Overlay returns the profiles of over, followed by those of base whose names are not in over.
func Overlay(base, over []Profile) []Profile {
	all := slices.Clone(over)
	for _, p := range base {
		if !slices.ContainsFunc(over, func(o Profile) bool { return o.Name == p.Name }) {
			all = append(all, p)
		}
	}
	return all
}

// Protocol is a protocol that the owner of a device speaks on its line. The zero value means
// none: bytes pass unchanged.
type Protocol string

// ProtocolModbus is Modbus RTU. The owner queues the requests of all consumers, and each consumer gets
// only its own responses. ProtocolModbus implies BusyShare. The address of a Modbus TCP server implies
// ProtocolModbus.
const ProtocolModbus Protocol = "modbus"

// Modbus are the settings of a Modbus RTU bus. The zero value is the default.
type Modbus struct {
	Timeout time.Duration // from the end of a request to the start of its response; 0: 1 s, or 10 s for Modbus TCP
	Pause   time.Duration // silence before a request; never less than the standard's 3.5 characters
	Echo    bool          // the adapter receives what it sends
	// UnitZero is UnitZeroAnswers if unit 0 is an ordinary unit. Otherwise unit 0 is the broadcast address.
	UnitZero string
	// ConnectPause is the delay between connecting to a Modbus TCP server and sending the first request.
	ConnectPause time.Duration
}

// UnitZeroAnswers is a value of Modbus.UnitZero.
const UnitZeroAnswers = "answers"
