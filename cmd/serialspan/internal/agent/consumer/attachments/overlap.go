package attachments

import (
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"

	"github.com/serialspan/serialspan/mesh/system"
)

// holderOfPort returns the attachment that has made w fail with err, by listening on its port under another
// address, such as localhost for 127.0.0.1. It returns nil if there is none. mu is held.
func (s *Set) holderOfPort(w *wantedAttachment, err error) *wantedAttachment {
	if !errors.Is(err, system.AddressInUse) {
		return nil
	}
	for _, place := range slices.Sorted(maps.Keys(s.byPlace)) {
		if other := s.byPlace[place]; other != w && mayOverlap(place, w.spec.Where()) {
			return other
		}
	}
	return nil
}

// mayOverlap reports whether two listening addresses have the same port, and can mean the same IP address.
func mayOverlap(a, b string) bool {
	hostA, portA, errA := net.SplitHostPort(a)
	hostB, portB, errB := net.SplitHostPort(b)
	if errA != nil || errB != nil || portA != portB {
		return false
	}

	isSpecific := func(host string) bool {
		ip, err := netip.ParseAddr(host)
		return err == nil && !ip.IsUnspecified()
	}
	return hostA == hostB || !isSpecific(hostA) || !isSpecific(hostB)
}
