package client

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/spelling"
)

// Limits of the options of an AttachmentSpec.
const (
	// DefaultMaxClients is the default of AttachmentSpec.MaxClients.
	DefaultMaxClients = 16
	// MaxGather is the longest time for which AttachmentSpec.Gather delays a byte.
	MaxGather = 100 * time.Millisecond

	greatestMaxClients = 256
)

// Duration is a positive time.Duration that is written as text, such as 5ms. Zero means that the
// key is not set.
type Duration time.Duration

// String returns the text, "" for zero.
func (d Duration) String() string {
	if d == 0 {
		return ""
	}
	return time.Duration(d).String()
}

// MarshalText implements encoding.TextMarshaler.
func (d Duration) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Duration) UnmarshalText(text []byte) error {
	parsed, ok := spelling.Duration(string(text))
	if len(text) > 0 && (!ok || parsed <= 0) {
		return fmt.Errorf("%q is no duration above 0; %s", text, spelling.DurationAdvice(string(text), "50ms"))
	}
	*d = Duration(parsed)
	return nil
}

// Sources lists IP addresses and prefixes, with commas between them: "192.168.1.0/24,10.0.0.7".
// The empty list allows every address. It is a string so that AttachmentSpec is comparable.
type Sources string

// Allows reports whether the list contains addr. A list with a mistake allows no address.
func (s Sources) Allows(addr netip.Addr) bool {
	prefixes, _ := s.prefixes()
	addr = addr.Unmap().WithZone("") // a dual-stack socket shows IPv4 clients as ::ffff:a.b.c.d
	return s == "" || slices.ContainsFunc(prefixes, func(p netip.Prefix) bool { return p.Contains(addr) })
}

// prefixes parses a list that is not empty.
func (s Sources) prefixes() ([]netip.Prefix, error) {
	var all []netip.Prefix
	for word := range strings.SplitSeq(string(s), ",") {
		word = strings.TrimSpace(word)
		p, err := netip.ParsePrefix(word)
		if addr, notAddr := netip.ParseAddr(word); notAddr == nil && addr.Zone() == "" {
			p, err = addr.Prefix(addr.BitLen())
		}
		if err != nil {
			return nil, fmt.Errorf("%q is no IP address or prefix", word)
		}
		if mapped := p.Bits() - 96; p.Addr().Is4In6() && mapped >= 0 {
			p = netip.PrefixFrom(p.Addr().Unmap(), mapped)
		}
		all = append(all, p)
	}
	return all, nil
}

// checkClients checks the options that say who may connect, and what clients may do and get.
func (s AttachmentSpec) checkClients(kind AttachmentKind, wrong func(code Code, key, next, format string, args ...any)) {
	switch {
	case s.MaxClients == 0:
	case s.MaxClients < 0 || s.MaxClients > greatestMaxClients:
		wrong(Invalid, "max_clients", fmt.Sprintf("write a number from 1 to %d", greatestMaxClients), "%d is not supported", s.MaxClients)
	case !s.hasManyClients():
		wrong(Invalid, "max_clients", "remove it, or use a port or socket with busy: share (--busy share)", "it needs an attachment that takes many clients")
	}
	switch _, err := s.From.prefixes(); {
	case s.From == "":
	case kind.address == nil:
		wrong(Invalid, "from", "remove it; mode and group say who may open a path", "it needs a network port")
	case err != nil:
		wrong(Invalid, "from", "write addresses such as 192.168.1.7 or prefixes such as 192.168.1.0/24", "%v", err)
	}
	if s.Gather < 0 || time.Duration(s.Gather) > MaxGather {
		wrong(Invalid, "gather", fmt.Sprintf("write up to %v, such as 5ms", MaxGather), "%v is not supported", s.Gather)
	}
	if s.Assist != "" && s.Busy == profile.BusyShare {
		wrong(Invalid, "assist", "remove assist or busy", "it works for one program, and busy is share")
	}
	switch {
	case !s.ReadOnly:
	case s.Assist != "":
		wrong(Invalid, "read_only", "remove assist or read_only", "assist would confirm commands that are discarded")
	case !s.Line.IsZero():
		wrong(Invalid, "read_only", "write line in the device's rule instead", "the attachment cannot set the line to %v", s.Line)
	case s.Take == TakeForce:
		wrong(Invalid, "read_only", "remove --take", "the attachment reads along, and takes the device from nobody")
	}
}

// hasManyClients reports whether several clients use the attachment at the same time.
func (s AttachmentSpec) hasManyClients() bool {
	return s.Busy == profile.BusyShare || s.Kind() == KindModbus
}
