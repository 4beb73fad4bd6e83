package profile

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/serialspan/serialspan/bridge/internal/kernel/ttypath"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

// Match selects devices: every field that is not empty must fit, regardless of
// case but for the serial number. It is comparable with ==. The comments of its
// fields are the text of configs/REFERENCE.md, as configs.Config says.
type Match struct {
	VID          string `json:"vid,omitempty" mapstructure:"vid"`                   // USB vendor ID, 4 hexadecimal digits
	PID          string `json:"pid,omitempty" mapstructure:"pid"`                   // USB product ID, 4 hexadecimal digits
	Product      string `json:"product,omitempty" mapstructure:"product"`           // Part of the product's name, as lsusb shows it
	Manufacturer string `json:"manufacturer,omitempty" mapstructure:"manufacturer"` // Part of the manufacturer's name
	// USB interface number, 2 hexadecimal digits; "00.2" is its third tty, if it has several
	Interface string `json:"interface,omitempty" mapstructure:"interface"`
	Driver    string `json:"driver,omitempty" mapstructure:"driver"` // Linux driver, such as cp210x

	// These distinguish devices of the same model. Profiles don't use them.

	Serial string `json:"serial,omitempty" mapstructure:"serial"` // USB serial number
	Port   string `json:"port,omitempty" mapstructure:"port"`     // USB port path, "1-1.2"
	Path   string `json:"path,omitempty" mapstructure:"path"`     // Absolute path of any tty, including a PTY
}

// Matches reports whether m selects c. A Match without any field selects nothing.
func (m Match) Matches(c Candidate) bool {
	h := c.Hardware
	return m != Match{} && fits(m.VID, h.VID) && fits(m.PID, h.PID) && fits(m.Driver, c.Driver) &&
		(fits(m.Interface, h.Interface) || fits(m.Interface, c.TTYInterface())) &&
		contains(c.Product, m.Product) && contains(c.Manufacturer, m.Manufacturer) &&
		(m.Serial == "" || m.Serial == h.Serial) && fits(m.Port, h.Port) &&
		(m.Path == "" || m.Path == c.Path || ttypath.IsSame(m.Path, c.Path))
}

// OnlyPath reports whether m has a path and nothing else. Then it can also select a tty that
// discovery does not list, such as a PTY.
func (m Match) OnlyPath() bool { return m.Path != "" && m == Match{Path: m.Path} }

func fits(want, have string) bool { return want == "" || strings.EqualFold(want, have) }

func contains(have, want string) bool {
	return want == "" || strings.Contains(strings.ToLower(have), strings.ToLower(want))
}

// String returns the fields that are not empty, as in `10c4:ea60 product
// "sonoff"`.
func (m Match) String() string {
	var parts []string
	switch {
	case m.PID != "":
		parts = append(parts, strings.ToLower(m.VID+":"+m.PID))
	case m.VID != "":
		parts = append(parts, strings.ToLower(m.VID+":*"))
	}
	fields := []struct{ name, value string }{{"product", m.Product}, {"manufacturer", m.Manufacturer}, {"interface", m.Interface}, {"driver", m.Driver}}
	for _, f := range fields {
		if f.value != "" {
			parts = append(parts, f.name+` "`+f.value+`"`)
		}
	}
	return strings.Join(parts, " ")
}

// lower returns m in lower case, except the fields that profiles don't use. Two matches
// that select the same devices are then equal.
func (m Match) lower() Match {
	for _, text := range []*string{&m.VID, &m.PID, &m.Product, &m.Manufacturer, &m.Interface, &m.Driver} {
		*text = strings.ToLower(*text)
	}
	return m
}

func (m Match) check() error {
	switch {
	case m == Match{}:
		return problem.Advise(errors.New("it is empty"), "set at least one field")
	case m.VID != "" && !hex(m.VID, 4), m.PID != "" && !hex(m.PID, 4):
		return errors.New("vid and pid must be four hexadecimal digits in quotes")
	case m.PID != "" && m.VID == "":
		return errors.New("pid requires vid")
	case m.Interface != "" && !hex(m.Interface, 2):
		return errors.New("interface must be two hexadecimal digits in quotes")
	case m.VID == "" && m.Driver == "":
		return errors.New("vid or driver is required, because other manufacturers may use the same strings")
	}
	return nil
}

func hex(text string, digits int) bool {
	return len(text) == digits && strings.Trim(strings.ToLower(text), "0123456789abcdef") == ""
}

// compare returns a number above 0 if m is more specific than o; see the package comment.
func (m Match) compare(o Match) int {
	weight := func(m Match) int {
		w := 0
		for _, field := range []string{m.Product, m.Manufacturer, m.PID, m.VID, m.Interface, m.Driver} {
			w <<= 1
			if field != "" {
				w |= 1
			}
		}
		return w
	}
	return cmp.Or(weight(m)-weight(o), len(m.Product)-len(o.Product), len(m.Manufacturer)-len(o.Manufacturer))
}

// OfKind returns the profile whose Name and Kind both equal kind, and false if there is none. The
// package comment says when it is used.
func OfKind(profiles []Profile, kind string) (Profile, bool) {
	at := slices.IndexFunc(profiles, func(p Profile) bool { return p.Name == kind && p.Kind == kind && !p.Disabled })
	if at < 0 {
		return Profile{}, false
	}
	return profiles[at], true
}

// MeantKind returns the profile kind of which kind is probably a misspelling, such as "zwave" for
// "Z-Wave". It returns "" if there is none, or if a profile has exactly this kind.
func MeantKind(profiles []Profile, kind string) (meant string) {
	plain := strings.NewReplacer("-", "", "_", "", ".", "")
	for _, p := range profiles {
		switch {
		case p.Disabled || p.Generic:
		case p.Kind == kind:
			return ""
		case strings.EqualFold(plain.Replace(p.Kind), plain.Replace(kind)):
			meant = p.Kind
		}
	}
	return meant
}

// Find returns the profile for c, and false if none matches. The package comment says which
// one wins if several match.
func Find(profiles []Profile, c Candidate) (Profile, bool) {
	var best Profile
	var bestMatch Match
	for _, p := range profiles {
		if p.Disabled {
			continue
		}
		for _, m := range p.Matches {
			if m.Matches(c) && m.compare(bestMatch) > 0 {
				best = p
				bestMatch = m
			}
		}
	}
	return best, bestMatch != Match{}
}

// Candidate is a tty that could be published. It holds the facts that are available without opening the tty.
type Candidate struct {
	Path     string            `json:"path"` // "/dev/ttyUSB0"
	Hardware registry.Hardware `json:"hardware,omitzero"`
	Product  string            `json:"product,omitempty"` // shown to users, and matched by profiles
	// Manufacturer and Driver (such as "cp210x") are matched by profiles.
	Manufacturer string `json:"maker,omitempty"`
	Driver       string `json:"driver,omitempty"`
	// Release, Class and PortNumber have the same meaning as in registry.USB. They are not saved.
	Release    uint16 `json:"-"`
	Class      uint8  `json:"-"`
	PortNumber uint8  `json:"-"`
	// Skip is the reason not to publish the tty, such as "console". It is empty if the tty may be published.
	Skip string `json:"skip,omitempty"`
}

// TTYInterface returns the USB interface with the port number, as in "00.2". It distinguishes several
// ttys on one interface. It is empty if c has no interface.
func (c Candidate) TTYInterface() string {
	number, _, _ := strings.Cut(c.Hardware.Interface, ".")
	if number == "" {
		return ""
	}
	return number + "." + strconv.Itoa(int(c.PortNumber))
}
