package client_test

import (
	"net/netip"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
)

func TestSources(t *testing.T) {
	for _, c := range []struct {
		from client.Sources
		addr string
		want bool
	}{
		{"", "203.0.113.7", true},
		{"10.0.0.7", "10.0.0.7", true},
		{"10.0.0.7", "10.0.0.8", false},
		{"10.0.0.7, 192.168.1.9/24", "::ffff:192.168.1.200", true},
		{"::ffff:10.0.0.0/104", "10.1.2.3", true},
		{"fe80::/10", "fe80::1%eth0", true},
		{"::/0", "::ffff:10.0.0.7", false},
		{"0.0.0.0/0", "2001:db8::1", false},
		{"10.0.0.7,nas", "10.0.0.7", false},
	} {
		if have := c.from.Allows(netip.MustParseAddr(c.addr)); have != c.want {
			t.Errorf("Sources(%q).Allows(%s) = %v, want %v", c.from, c.addr, have, c.want)
		}
	}
}
