package paths

import (
	"net/netip"
	"slices"
	"testing"
	"time"
)

// Each row tries to send once a second, and lists the seconds at which pauses begin and end.
func TestPauses(t *testing.T) {
	public := netip.MustParseAddrPort("203.0.113.1:51821")
	for name, c := range map[string]struct {
		to                netip.AddrPort
		heard, renumbered int // when a packet arrives, and when our address changes, in seconds
		idleUntil         int // nothing is sent after the first datagram until this time, in seconds
		want              []int
	}{
		"silent":             {to: public, want: []int{600, 675, 1275, 1350}},
		"private":            {to: netip.MustParseAddrPort("192.168.1.1:51821")},
		"heard before":       {to: public, heard: 500, want: []int{1100, 1175}},
		"heard in the pause": {to: public, heard: 610, want: []int{600, 610, 1210, 1285}},
		"new own address":    {to: public, renumbered: 620, want: []int{600, 620, 1220, 1295}},
		"rarely used":        {to: public, idleUntil: 630, want: []int{1230, 1305}},
	} {
		var p pauses
		var edges []int
		own := netip.MustParseAddr("10.0.0.1")
		for second := range 1400 {
			now := time.Duration(second) * time.Second
			if second == c.heard {
				p.reset(c.to)
			}
			if second == c.renumbered {
				own = own.Next()
			}
			p.update(now, []netip.Addr{own})
			if second > 0 && second < c.idleUntil {
				continue
			}

			wasPaused := len(edges)%2 == 1
			if p.allow(now, c.to) == wasPaused {
				edges = append(edges, second)
			}
		}

		if !slices.Equal(edges, c.want) {
			t.Errorf("%s: pauses begin and end at %v, want %v", name, edges, c.want)
		}
	}
}
