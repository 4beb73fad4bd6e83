package demo

import (
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/serialspan/serialspan/mesh"
)

// firewall is a UDP socket that silently drops the datagrams to and from blocked addresses.
type firewall struct {
	mesh.Socket
	blocked atomic.Pointer[[]string]
}

// block replaces the list of blocked addresses, each given as IP:PORT.
func (f *firewall) block(addresses ...string) { f.blocked.Store(&addresses) }

func (f *firewall) isBlocked(address netip.AddrPort) bool {
	blocked := f.blocked.Load()
	return blocked != nil && slices.Contains(*blocked, address.String())
}

// ReadFrom implements mesh.Socket.
func (f *firewall) ReadFrom(b []byte) (n int, from netip.AddrPort, local netip.Addr, link int, err error) {
	for {
		n, from, local, link, err = f.Socket.ReadFrom(b)
		if err != nil || !f.isBlocked(from) {
			return n, from, local, link, err
		}
	}
}

// WriteTo implements mesh.Socket. WriteFrom needs no filter, because it is used only with KubeSpan.
func (f *firewall) WriteTo(b []byte, to netip.AddrPort, local netip.Addr) error {
	if f.isBlocked(to) {
		return nil
	}
	return f.Socket.WriteTo(b, to, local)
}
