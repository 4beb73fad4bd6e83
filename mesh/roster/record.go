package roster

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/serialspan/serialspan/mesh/identity"
)

// Limits of a record.
const (
	// MaxWire bounds the wire form of a record, in bytes. Members refuse a larger one.
	MaxWire = 512
	// MaxName bounds a node name, in bytes.
	MaxName = 63
	// MaxEndpoints bounds the endpoints of a record.
	MaxEndpoints = 8
	// MaxHomeRelays bounds the home relays of a record.
	MaxHomeRelays = 3
	// MaxVersion bounds the software version, in bytes.
	MaxVersion = 24
	// MaxURL bounds the URL of a WebSocket, in bytes.
	MaxURL = 56
	// MaxCount bounds epoch and sequence, so that epoch + 1 never overflows.
	MaxCount = 1<<62 - 1
)

var (
	// ErrRecord is wrapped by the errors for a record that breaks the format
	// or its limits.
	ErrRecord = errors.New("not a node record")
	// ErrSignature is wrapped by the error for a record whose signature does
	// not verify: damaged, forged, or of another cluster.
	ErrSignature = errors.New("signature does not verify in this cluster")
)

// Level is the protocol level of this version. A later version raises it with a change that
// its members can't do without, and says so in Record.Requires.
const Level = 1

// Start identifies a process of a node: 16 random bytes, drawn once per process. The zero
// value is no process.
type Start [16]byte

// RelayHint is the first two bytes of a relay's NodeID; a record has no room for three
// whole NodeIDs. If several relays begin with these bytes, each is tried.
type RelayHint [2]byte

// HintOf returns the first two bytes of a NodeID.
func HintOf(id identity.NodeID) RelayHint { return RelayHint(id[:2]) }

// Record describes a node, in its own words. It is a plain value; Sign and Parse check it.
// For Sign, Key may be nil.
type Record struct {
	Name       string                // chosen by the node, 1 to MaxName bytes; never use it to decide about rights
	Key        ed25519.PublicKey     // identity key
	WireGuard  identity.WireGuardKey // key of this start
	Start      Start                 // the process
	Epoch      uint64                // boot counter, up to MaxCount
	Sequence   uint64                // counts the records of Epoch, up to MaxCount
	KubeSpan   netip.Addr            // unique local IPv6 address; the zero Addr: none
	Endpoints  []netip.AddrPort      // UDP addresses to try, at most MaxEndpoints, best first
	Version    string                // software version, at most MaxVersion bytes; empty: unknown
	Relay      bool                  // passes messages on for members that cannot reach each other
	HomeRelays []RelayHint           // best first, at most MaxHomeRelays; see the package comment
	Leaving    bool                  // the node is being stopped properly; its next start has a later epoch
	Requires   uint64                // the lowest Level that a member needs to speak with this one; 0: any
	WebSocket  string                // URL at which it accepts WebSockets, at most MaxURL bytes; empty: none
	Metered    bool                  // its line is paid by the byte; it is no Relay then
	Hub        bool                  // offers to be the hub of the members that join through it; it is a Relay then
	Ephemeral  bool                  // its identity is short-lived, so members do not remember it; it is no Hub then
	Claim      Claim                 // against other processes with this identity
}

// ValidName reports whether name may be a node name: 1 to MaxName bytes of
// UTF-8, only visible characters, and neither '@' (device@node), '/' (names
// become file names) nor a leading '-' (a command-line option).
func ValidName(name string) bool {
	if len(name) < 1 || len(name) > MaxName || name[0] == '-' || name == "." || name == ".." || !utf8.ValidString(name) {
		return false
	}
	return !strings.ContainsFunc(name, func(c rune) bool {
		return c == '@' || c == '/' || unicode.IsSpace(c) || !unicode.IsGraphic(c)
	})
}

// check returns the first rule of the format that r breaks, nil if none.
func (r *Record) check() error {
	isUniqueLocal := r.KubeSpan.Is6() && r.KubeSpan.IsPrivate() && r.KubeSpan.Zone() == ""
	switch {
	case !ValidName(r.Name):
		return fmt.Errorf("%w: %q is not a valid host name (1 to %d bytes, no space, '@' or '/')", ErrRecord, r.Name, MaxName)
	case len(r.Key) != ed25519.PublicKeySize:
		return fmt.Errorf("%w: identity key of %d bytes", ErrRecord, len(r.Key))
	case r.WireGuard.IsZero():
		return fmt.Errorf("%w: no WireGuard key", ErrRecord)
	case r.Start == Start{}:
		return fmt.Errorf("%w: no start", ErrRecord)
	case r.Epoch > MaxCount || r.Sequence > MaxCount:
		return fmt.Errorf("%w: epoch %d, sequence %d: too large", ErrRecord, r.Epoch, r.Sequence)
	case r.KubeSpan.IsValid() && !isUniqueLocal:
		return fmt.Errorf("%w: KubeSpan address %s is not a unique local IPv6 address", ErrRecord, r.KubeSpan)
	case len(r.Endpoints) > MaxEndpoints:
		return fmt.Errorf("%w: %d endpoints, want at most %d", ErrRecord, len(r.Endpoints), MaxEndpoints)
	case len(r.Version) > MaxVersion || !printable(r.Version):
		return fmt.Errorf("%w: %q is not a valid software version (at most %d printable ASCII bytes)", ErrRecord, r.Version, MaxVersion)
	}
	if len(r.WebSocket) > MaxURL || !printable(r.WebSocket) {
		return fmt.Errorf("%w: %q is not a valid WebSocket URL (at most %d printable ASCII bytes)", ErrRecord, r.WebSocket, MaxURL)
	}
	if len(r.HomeRelays) > MaxHomeRelays {
		return fmt.Errorf("%w: %d relays, want at most %d", ErrRecord, len(r.HomeRelays), MaxHomeRelays)
	}
	if len(r.Claim.Rivals) > MaxRivals || r.Claim.Age < 0 {
		return fmt.Errorf("%w: a claim of age %v with %d rivals, want at most %d", ErrRecord, r.Claim.Age, len(r.Claim.Rivals), MaxRivals)
	}
	for _, e := range r.Endpoints {
		if err := checkEndpoint(e); err != nil {
			return err
		}
	}
	return nil
}

// checkEndpoint refuses an address to which no datagram can be sent. Loopback is allowed:
// several agents on one machine can be a mesh too.
func checkEndpoint(e netip.AddrPort) error {
	a := e.Addr()
	if !a.IsValid() || a.Is4In6() || a.Zone() != "" || a.IsUnspecified() || a.IsMulticast() || e.Port() == 0 {
		return fmt.Errorf("%w: endpoint %s: want a unicast address without zone, and a port", ErrRecord, e)
	}
	return nil
}

// printable reports whether s has only visible ASCII characters.
func printable(s string) bool {
	return !strings.ContainsFunc(s, func(c rune) bool { return c <= ' ' || c > '~' })
}

// clone returns a copy of r that shares no memory with it.
func (r *Record) clone() Record {
	c := *r
	c.Key = slices.Clone(r.Key)
	c.Endpoints = slices.Clone(r.Endpoints)
	c.HomeRelays = slices.Clone(r.HomeRelays)
	c.Claim.Rivals = slices.Clone(r.Claim.Rivals)
	return c
}
