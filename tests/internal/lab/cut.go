package lab

import (
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// Cut is a kind of network outage that isolates one host.
type Cut uint8

const (
	// Drop makes the router silently drop all packets to and from the host, like an upstream link failure.
	Drop Cut = iota
	// Unplug takes down the router's end of the link, so that the host's interface loses its carrier.
	Unplug
)

// String returns "unplugged" or "dropped".
func (c Cut) String() string {
	if c == Unplug {
		return "unplugged"
	}
	return "dropped"
}

// CutOff isolates the host for length, or until the test ends. It then restores the network, and returns the time
// at which it started doing so. The outage lasts a few milliseconds longer than requested, because ending it runs
// ip or nft.
func (n *Network) CutOff(tb testing.TB, host *Host, way Cut, length time.Duration) (mending time.Time) {
	tb.Helper()
	mend := n.Cut(tb, host, way)
	Pass(tb, length)
	mending = time.Now()
	mend()
	return mending
}

// Pass sleeps for length, or until the test ends. Use it only when the duration itself is under test. To wait for
// a condition, use wait.For.
func Pass(tb testing.TB, length time.Duration) {
	timer := time.NewTimer(length)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-tb.Context().Done():
	}
}

// Cut isolates the host from the network until mend is called.
func (n *Network) Cut(tb testing.TB, host *Host, way Cut) (mend func()) {
	tb.Helper()
	if way == Unplug {
		cable := "to-" + host.Name
		ip(tb, "-n", n.router, "link", "set", cable, "down")
		return func() { ip(tb, "-n", n.router, "link", "set", cable, "up") }
	}
	_, mend = n.filter(tb, fmt.Sprintf("iifname \"to-%s\" drop", host.Name), fmt.Sprintf("oifname \"to-%s\" drop", host.Name))
	return mend
}

// BlackHole makes the router silently drop packets to the host that are longer than mtu bytes. This simulates a
// low-MTU link behind a firewall that blocks ICMP, until end is called.
func (n *Network) BlackHole(tb testing.TB, host *Host, mtu int) (end func()) {
	tb.Helper()
	_, end = n.filter(tb, fmt.Sprintf("oifname \"to-%s\" meta length > %d drop", host.Name, mtu))
	return end
}

// Lose makes the router drop each forwarded packet with probability 1/one, until end is called. lost returns the
// number of packets dropped so far.
func (n *Network) Lose(tb testing.TB, one int) (lost func() int, end func()) {
	tb.Helper()
	table, end := n.filter(tb, fmt.Sprintf("numgen random mod %d 0 counter drop", one))
	return func() (packets int) {
		tb.Helper()
		out, err := exec.Command("ip", "netns", "exec", n.router, "nft", "list table "+table).Output()
		_, after, found := strings.Cut(string(out), "counter packets ")
		if _, scanErr := fmt.Sscan(after, &packets); err != nil || !found || scanErr != nil {
			tb.Fatalf("count the lost packets: %v, %v: %s", err, scanErr, out)
		}
		return packets
	}, end
}

// LoseBursts sets up burst loss until end is called. After each call to begin, the router drops all packets to and
// from host for length. Running nft for each burst would be too slow, so begin triggers a rule by sending a
// datagram to other's discard port (9, RFC 863).
func (n *Network) LoseBursts(tb testing.TB, host, other *Host, length time.Duration) (begin func() error, end func()) {
	tb.Helper()
	NeedTools(tb, "nft")
	var conn net.Conn
	err := host.Do(func() (err error) {
		conn, err = net.Dial("udp4", netip.AddrPortFrom(other.Addr, 9).String())
		return err
	})
	if err != nil {
		tb.Fatal(err)
	}

	nft(tb, n.router, fmt.Sprintf(`
table inet bursts {
	set lost {
		type ipv4_addr
		size 8
		flags dynamic,timeout
	}
	chain through {
		type filter hook forward priority filter
		udp dport 9 add @lost { ip saddr timeout %dms } drop
		ip saddr @lost drop
		ip daddr @lost drop
	}
}
`, length.Milliseconds()))

	begin = func() error {
		_, err := conn.Write([]byte{0})
		return err
	}
	return begin, func() {
		_ = conn.Close()
		nft(tb, n.router, "delete table inet bursts\n")
	}
}
