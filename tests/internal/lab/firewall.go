package lab

import (
	"fmt"
	"testing"
)

// PassOnlyHTTPS makes the router block all of a host's traffic except its connections to TCP port 443, until end
// is called.
func (n *Network) PassOnlyHTTPS(tb testing.TB, host *Host) (end func()) {
	tb.Helper()
	_, end = n.filter(tb,
		fmt.Sprintf("ip saddr %s tcp dport 443 accept", host.Addr), fmt.Sprintf("ip daddr %s tcp sport 443 accept", host.Addr),
		fmt.Sprintf("ip saddr %s drop", host.Addr), fmt.Sprintf("ip daddr %s drop", host.Addr))
	return end
}

// BlockUDP makes the router drop all datagrams to a port.
func (n *Network) BlockUDP(tb testing.TB, port int) {
	tb.Helper()
	n.filter(tb, fmt.Sprintf("udp dport %d drop", port))
}
