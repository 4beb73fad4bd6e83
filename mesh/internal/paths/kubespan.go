package paths

import (
	"errors"
	"net/netip"
	"os"
	"slices"
	"sync/atomic"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/peering"
	"github.com/serialspan/serialspan/mesh/internal/quicnet"
	"github.com/serialspan/serialspan/mesh/kubespan"
	"github.com/serialspan/serialspan/mesh/roster"
)

// bypassMark is the firewall mark that makes Talos route a packet outside its KubeSpan. Talos sends all
// unmarked packets for the node addresses of its peers through the KubeSpan, even when the KubeSpan is
// down. Without the mark, our tunnel would fail together with the KubeSpan.
//
// Marked packets for addresses inside the KubeSpan still go through it, because their route is in the
// main routing table.
const bypassMark = 0x20

// kubeSpanProbeSize is the size of a probe on a KubeSpan route. It equals the size of a bare datagram
// with a full QUIC packet. If a KubeSpan's MTU is too large for the underlying network, small packets
// arrive and large ones are lost. Probes must be lost too in that case, so that the route does not
// become the path.
const kubeSpanProbeSize = 2 + quicnet.PacketSize

// HostKubeSpan holds the state of this host's KubeSpan, and decides which addresses belong to it.
type HostKubeSpan struct {
	*base
	state   atomic.Pointer[kubespan.State] // never nil
	marking marking                        // guarded by base.mu
}

// marking records whether our datagrams carry bypassMark. err is the result of the last attempt to set
// or clear the mark.
type marking struct {
	on  bool
	err error
}

// isForged reports whether a datagram has a forged KubeSpan source address. That is the case if the
// source is in our KubeSpan, but the datagram did not arrive on our KubeSpan interface and address.
func (k *HostKubeSpan) isForged(from, local netip.Addr, link int) bool {
	state := k.state.Load()
	claimsKubeSpan := state.Present && state.Prefix.Contains(from)
	return claimsKubeSpan && (link != state.Link || local != state.Address)
}

// classify sets r.KubeSpan if the route leads to an address that is both in our KubeSpan and in the
// member's record. The member accepts bare datagrams only on such a route. The caller holds mu.
func (k *HostKubeSpan) classify(id identity.NodeID, r *peering.Route) {
	signed, ok := k.cfg.Roster.Get(id)
	isInRecord := ok && r.Remote.IsValid() && signed.Record().KubeSpan == r.Remote.Addr()
	r.KubeSpan = isInRecord && k.contains(r.Remote.Addr())
}

// contains reports whether an address is in our KubeSpan and is not our own.
func (k *HostKubeSpan) contains(a netip.Addr) bool {
	state := k.state.Load()
	return state.Present && a != state.Address && state.Prefix.Contains(a)
}

// setMarking sets or clears bypassMark on our datagrams. The caller holds mu.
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

// KubeSpanStatus describes this host's KubeSpan.
type KubeSpanStatus struct {
	kubespan.State
	// Marked is true if our datagrams carry the firewall mark that makes them bypass the KubeSpan.
	Marked bool
	// MarkErr is the error of the last attempt to set or clear the mark.
	MarkErr error
}

// Status returns the current state of this host's KubeSpan.
func (k *HostKubeSpan) Status() KubeSpanStatus {
	if k.cfg.KubeSpan == nil {
		return KubeSpanStatus{}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	return KubeSpanStatus{State: k.cfg.KubeSpan.State(), Marked: k.marking.on, MarkErr: k.marking.err}
}

// addrsOf returns a member's addresses in our KubeSpan, or nil if the member is not in it. The member
// may listen on a different port than we do, so the result has one entry for our port and one for each
// other port in the record.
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

// Peers returns the addresses of the other nodes in our KubeSpan, combined with our own port. Some of
// these nodes may be members.
func (k *HostKubeSpan) Peers() (all []netip.AddrPort) {
	for _, peer := range k.state.Load().Peers {
		if peer.Address.IsValid() {
			all = append(all, netip.AddrPortFrom(peer.Address, k.cfg.Socket.LocalAddr().Port()))
		}
	}
	return all
}
