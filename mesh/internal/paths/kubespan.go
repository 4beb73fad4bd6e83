package paths

import (
	"errors"
	"net/netip"
	"os"
	"slices"
	"sync/atomic"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/quicnet"
	"github.com/serialspan/serialspan/mesh/kubespan"
	"github.com/serialspan/serialspan/mesh/peering"
	"github.com/serialspan/serialspan/mesh/roster"
)

// bypassMark is Talos's mark for packets that stay out of its KubeSpan.
// Talos sends all packets to the node addresses of its peers through the KubeSpan, dead
// or alive. Without the mark our tunnel would be lost in a dead one. Packets to addresses
// in the KubeSpan itself reach it with the mark, too: their route is in the main table.
const bypassMark = 0x20

// kubeSpanProbeSize is the size of a probe in the KubeSpan, which is that of a bare datagram with a full QUIC
// packet. If a KubeSpan's MTU is larger than its underlay carries, small packets arrive and large ones
// vanish. Probes must vanish too, so that such a route does not become the path.
const kubeSpanProbeSize = 2 + quicnet.PacketSize

// HostKubeSpan knows the KubeSpan of this host, and which addresses belong to it.
type HostKubeSpan struct {
	*base
	state   atomic.Pointer[kubespan.State] // never nil
	marking marking                        // base.mu guards it
}

// marking says whether our datagrams carry bypassMark. err is the error of the last attempt to change
// that.
type marking struct {
	on  bool
	err error
}

// isForged reports whether a datagram claims an address in our KubeSpan as its source,
// but came in by another interface, or to another address of ours.
func (k *HostKubeSpan) isForged(from, local netip.Addr, link int) bool {
	state := k.state.Load()
	claimsKubeSpan := state.Present && state.Prefix.Contains(from)
	return claimsKubeSpan && (link != state.Link || local != state.Address)
}

// classify sets r.KubeSpan if the route leads to an address in our KubeSpan that the member's record
// names. Only then does the member accept bare datagrams. mu is held.
func (k *HostKubeSpan) classify(id identity.NodeID, r *peering.Route) {
	signed, ok := k.cfg.Roster.Get(id)
	isInRecord := ok && r.Remote.IsValid() && signed.Record().KubeSpan == r.Remote.Addr()
	r.KubeSpan = isInRecord && k.contains(r.Remote.Addr())
}

// contains reports whether an address is that of another node in our KubeSpan.
func (k *HostKubeSpan) contains(a netip.Addr) bool {
	state := k.state.Load()
	return state.Present && a != state.Address && state.Prefix.Contains(a)
}

// setMarking puts bypassMark on our datagrams, or takes it away; mu is held.
func (k *HostKubeSpan) setMarking(wanted bool) {
	if wanted == k.marking.on {
		return
	}
	mark := uint32(0)
	if wanted {
		mark = bypassMark
	}
	err := k.cfg.Socket.SetMark(mark)
	if err == nil {
		k.marking.on = wanted
	} else if k.marking.err == nil && !errors.Is(err, os.ErrPermission) {
		k.log.Warn("could not mark datagrams to bypass KubeSpan when it is down", "err", err)
	}
	k.marking.err = err
}

// KubeSpanStatus is what is known of this host's KubeSpan.
type KubeSpanStatus struct {
	kubespan.State
	// Marked: our datagrams carry the mark that keeps them out of it. MarkErr is why they
	// do not.
	Marked  bool
	MarkErr error
}

// Status returns what is known of this host's KubeSpan.
func (k *HostKubeSpan) Status() KubeSpanStatus {
	if k.cfg.KubeSpan == nil {
		return KubeSpanStatus{}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	return KubeSpanStatus{State: k.cfg.KubeSpan.State(), Marked: k.marking.on, MarkErr: k.marking.err}
}

// addrsOf returns the addresses of a member in our KubeSpan, or nil if the member is not in it. The member
// may listen on another port than we do, so the result has our port and each port in its record.
func (k *HostKubeSpan) addrsOf(record roster.Record) []netip.AddrPort {
	if !record.KubeSpan.IsValid() || !k.contains(record.KubeSpan) {
		return nil
	}
	all := []netip.AddrPort{netip.AddrPortFrom(record.KubeSpan, k.cfg.Socket.LocalAddr().Port())}
	for _, e := range record.Endpoints {
		if a := netip.AddrPortFrom(record.KubeSpan, e.Port()); !slices.Contains(all, a) {
			all = append(all, a)
		}
	}
	return all
}

// AddressesOf returns the addresses at which to try a member: the endpoints in its record, and then its
// addresses in our KubeSpan.
func (k *HostKubeSpan) AddressesOf(record roster.Record) []netip.AddrPort {
	return append(slices.Clone(record.Endpoints), k.addrsOf(record)...)
}

// Peers returns the addresses of the other nodes of our KubeSpan, at our port. Some
// of them may be members.
func (k *HostKubeSpan) Peers() (all []netip.AddrPort) {
	for _, peer := range k.state.Load().Peers {
		if peer.Address.IsValid() {
			all = append(all, netip.AddrPortFrom(peer.Address, k.cfg.Socket.LocalAddr().Port()))
		}
	}
	return all
}
