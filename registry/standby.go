package registry

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry/naming"
)

// MaxNodes is how many members a Nodes can list.
const MaxNodes = 64

// Nodes is a set of members. The zero value is empty.
type Nodes struct {
	All bool              `json:"all,omitempty" cbor:"1,keyasint,omitempty"`
	IDs []identity.NodeID `json:"ids,omitempty" cbor:"2,keyasint,omitempty"` // at most MaxNodes
}

// Has reports whether the member is in the set.
func (n Nodes) Has(id identity.NodeID) bool { return n.All || slices.Contains(n.IDs, id) }

// IsWithin reports whether n is a subset of other.
func (n Nodes) IsWithin(other Nodes) bool {
	return other.All || (!n.All && !slices.ContainsFunc(n.IDs, func(id identity.NodeID) bool { return !other.Has(id) }))
}

func (n Nodes) clone() Nodes { return Nodes{n.All, slices.Clone(n.IDs)} }

// Role is a host's current state with respect to a gateway with standby. The numbers are sent to other
// members, so they are append-only.
type Role uint8

const (
	// RolePlain means that the host's rule has no standby, so the host connects regardless of what
	// other hosts do. No host sends this role.
	RolePlain Role = iota
	// RoleListening means that the host has just started, or is pausing. It does not try to connect.
	RoleListening
	// RoleBarred means that the host is not allowed to take over.
	RoleBarred
	// RoleWaiting means that the host is on standby while another host is connected or connecting.
	RoleWaiting
	// RoleReady means that the host has found no other host that is connected or connecting, and is
	// waiting for its turn.
	RoleReady
	// RoleTrying means that it is the host's turn to connect, and it has no connection yet.
	RoleTrying
	// RoleRedialling means that the host's connection has just ended, and no attempt to reconnect has
	// failed yet.
	RoleRedialling
	// RoleConnected means that the host is connected to the gateway.
	RoleConnected
)

var roleTexts = [...]string{"plain", "listening", "barred", "waiting", "ready", "trying", "redialling", "connected"}

// String returns the role as one word, or as a number if this version of the software does not know it.
func (r Role) String() string {
	if int(r) < len(roleTexts) {
		return roleTexts[r]
	}
	return "role " + strconv.Itoa(int(r))
}

// MarshalText implements encoding.TextMarshaler.
func (r Role) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler. An unknown text, which a newer version may use,
// results in an unknown role.
func (r *Role) UnmarshalText(text []byte) error {
	*r = Role(slices.Index(roleTexts[:], string(text)))
	return nil
}

// Dials reports whether a host with this role is connected to the gateway, or is trying to connect.
func (r Role) Dials() bool { return r == RolePlain || (RoleTrying <= r && r <= RoleConnected) }

// Standby is one host's record for a gateway that several hosts can serve. Records with the same Name
// and Address describe the same device. Only one of those hosts publishes a Device for it.
type Standby struct {
	Name    string `json:"name" cbor:"1,keyasint"`
	Address string `json:"address" cbor:"2,keyasint"` // in the same form as Hardware.Path
	Role    Role   `json:"role" cbor:"3,keyasint"`
	// Term orders the hosts' connections. When a host connects, it sets its Term above that of all
	// other hosts. It is 0 if the host has never connected.
	Term uint64 `json:"term,omitempty" cbor:"4,keyasint,omitempty"`
	// Turn orders the hosts' failed attempts. When a host gives up, it sets its Turn above that of all
	// other hosts. It is 0 if the host has never given up.
	Turn uint64 `json:"turn,omitempty" cbor:"5,keyasint,omitempty"`
	// Trusts are the hosts that may take over from this one.
	Trusts Nodes `json:"trusts" cbor:"6,keyasint"`
	// Allow lists the members that may open the device on this host. AllowRead lists all members that
	// may read it.
	Allow     Nodes `json:"allow" cbor:"7,keyasint"`
	AllowRead Nodes `json:"allow_read" cbor:"8,keyasint"`
}

// IsWithin reports whether every member that s allows to open or read the device has the same right in
// other.
func (s Standby) IsWithin(other Standby) bool {
	return s.Allow.IsWithin(other.Allow) && s.AllowRead.IsWithin(other.AllowRead)
}

func (s Standby) clone() Standby {
	s.Trusts = s.Trusts.clone()
	s.Allow = s.Allow.clone()
	s.AllowRead = s.AllowRead.clone()
	return s
}

func (s Standby) check() error {
	// AllowRead combines two lists, so it may be twice as long.
	if max(len(s.Trusts.IDs), len(s.Allow.IDs)) > MaxNodes || len(s.AllowRead.IDs) > 2*MaxNodes {
		return fmt.Errorf("a list has more than %d members", MaxNodes)
	}
	if s.Role == RolePlain {
		return errors.New("it has no role")
	}
	return errors.Join(naming.Check(s.Name), checkText("address", s.Address, maxHardware))
}

// StandbyHost is a host that has a gateway in its rules.
type StandbyHost struct {
	Standby
	Node     identity.NodeID `json:"node_id"`
	NodeName string          `json:"node"`  // empty if it is not a member
	IsAlive  bool            `json:"alive"` // according to gossip, which may be out of date
	// Publishes is true if the host has an entry for the device.
	Publishes bool    `json:"-"`
	Version   Version `json:"-"` // the version of the message that this information comes from
}

// SetStandby sets this host's records for gateways with standby, and returns the messages to broadcast.
// Before the first Publish it only stores the records. It leaves out records that exceed a limit, and
// reports them in the error.
func (r *Registry) SetStandby(all []Standby) ([]Message, error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	var kept []Standby
	var errs []error
	for _, s := range all {
		if err := s.check(); err != nil {
			errs = append(errs, fmt.Errorf("stand by for device %q: %w", s.Name, err))
		} else if !r.hasRoom(append(kept, s)) {
			errs = append(errs, fmt.Errorf("stand by for device %q: the gateways with standby and their lists of members need more than %d bytes",
				s.Name, MaxMessage))
		} else {
			kept = append(kept, s.clone())
		}
	}

	isSame := bytes.Equal(encode(kept), encode(r.own.standby))
	r.own.standby = kept
	if isSame || !r.own.listPublished {
		return nil, errors.Join(errs...)
	}

	m, err := r.putOwnList()
	if err != nil {
		return nil, fmt.Errorf("publish the gateways with standby: %w", err)
	}
	return []Message{m}, errors.Join(errs...)
}

// hasRoom reports whether this host's list has room for these gateways, even with the largest version
// numbers.
func (r *Registry) hasRoom(all []Standby) bool {
	const most = math.MaxUint64
	list := listBody{Key: r.cfg.Identity.Public(), Epoch: most, Sequence: most, Standby: all}
	for _, d := range r.own.wanted {
		list.Names = append(list.Names, listItem{Name: d.Name, Epoch: most, Sequence: most})
	}
	return len(all) <= maxDevices && 1+len(encode(list))+ed25519.SignatureSize <= MaxMessage
}

// standbyOf returns the record for a gateway in a host's newest list, or nil if there is none. The
// caller must not change the result.
func (r *Registry) standbyOf(node identity.NodeID, name string) *Standby {
	if o := r.owners[node]; o != nil && o.list != nil {
		return o.list.standby[name]
	}
	return nil
}

// StandbyHosts returns the hosts that have standby for a gateway with this name, regardless of its
// address. It also returns, with RolePlain, the hosts that publish this name without standby, unless
// their device is away. The result is ordered by NodeID.
func (r *Registry) StandbyHosts(name string) []StandbyHost {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.standbyHosts(name)
}

func (r *Registry) standbyHosts(name string) (all []StandbyHost) {
	for id, o := range r.owners {
		s, entry := r.standbyOf(id, name), o.entries[name]
		if s == nil && (entry == nil || entry.device.State == StateAway) {
			continue
		}
		h := StandbyHost{Node: id, NodeName: r.nodeName(id), IsAlive: r.isAlive(id), Publishes: entry != nil}
		if s != nil {
			h.Standby = s.clone()
			h.Version = o.list.version
		} else {
			h.Standby = Standby{Name: name, Address: entry.device.Hardware.Path}
			h.Version = entry.version
		}
		all = append(all, h)
	}
	slices.SortFunc(all, func(a, b StandbyHost) int { return a.Node.Compare(b.Node) })
	return all
}

// Messages returns a host's list and its entry for one device, in the form that Merge accepts. Either
// may be missing.
func (r *Registry) Messages(node identity.NodeID, name string) (wires [][]byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	o := r.owners[node]
	if o != nil && o.list != nil {
		wires = append(wires, bytes.Clone(o.list.wire))
	}
	if o != nil && o.entries[name] != nil {
		wires = append(wires, bytes.Clone(o.entries[name].wire))
	}
	return wires
}

// Trusts returns the hosts that may take over from the owner on which this host has opened a device. It
// uses the owner's newest messages, or Opened.Trusts if those do not mention the device. It returns nil
// if the device has no standby.
func (r *Registry) Trusts(opened Opened) *Nodes {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, trusts := r.trusts(opened); trusts != nil {
		return new(trusts.clone())
	}
	return nil
}

// trusts is like Trusts, but also returns the gateway's address. The caller must not change the result.
func (r *Registry) trusts(opened Opened) (address string, trusts *Nodes) {
	if s := r.standbyOf(opened.Owner, opened.Name); s != nil {
		return s.Address, &s.Trusts
	}
	if o := r.owners[opened.Owner]; o != nil && o.list != nil && o.entries[opened.Name] != nil {
		return "", nil
	}
	return opened.Hardware.Path, opened.Trusts
}
