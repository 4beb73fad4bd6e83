package lab

import (
	"net/netip"
	"os"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Delay makes the router delay each packet to and from host by half of roundTrip, until the test ends. It uses a
// TUN device, because not every kernel has netem. Call it at most once per network.
func (n *Network) Delay(tb testing.TB, host *Host, roundTrip time.Duration) {
	tb.Helper()
	var carrying sync.WaitGroup
	tb.Cleanup(carrying.Wait)
	tun := n.detour(tb, host.Addr)

	type packet struct {
		bytes []byte
		due   time.Time
	}
	held := make(chan packet, 4096)
	carrying.Go(func() {
		defer close(held)
		for {
			p := make([]byte, 1500)
			size, err := tun.Read(p)
			if err != nil {
				return
			}
			held <- packet{p[:size], time.Now().Add(roundTrip / 2)}
		}
	})

	carrying.Go(func() {
		for p := range held {
			waitUntil(p.due)
			_, _ = tun.Write(p.bytes) // fails when the test ends
		}
	})
}

// detour routes packets to and from address through a TUN device on the router. Packets written back to the device
// are forwarded normally. The device is closed when the test ends.
func (n *Network) detour(tb testing.TB, address netip.Addr) *os.File {
	tb.Helper()
	const device, table = "delay", "100"
	var tun *os.File
	err := (&Host{Name: "router", namespace: n.router}).Do(func() error {
		fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
		if err != nil {
			return err
		}
		request, _ := unix.NewIfreq(device) // fails only for a long name
		request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
		tun = os.NewFile(uintptr(fd), device)
		return err
	})
	tb.Cleanup(func() { _ = tun.Close() })
	if err != nil {
		tb.Fatalf("make a TUN device: %v", err)
	}

	ip(tb, "netns", "exec", n.router, "sysctl", "-qw", "net.ipv4.conf.all.rp_filter=0", "net.ipv4.conf."+device+".rp_filter=0")
	ip(tb, "-n", n.router, "link", "set", device, "up")
	ip(tb, "-n", n.router, "route", "add", "default", "dev", device, "table", table)
	ip(tb, "-n", n.router, "rule", "add", "priority", "10", "iif", device, "table", "main")
	for _, side := range []string{"from", "to"} {
		ip(tb, "-n", n.router, "rule", "add", "priority", "20", side, address.String(), "table", table)
	}
	return tun
}

// waitUntil sleeps until t, accurate to about 0.1 ms. Go's timers can be a full millisecond late.
func waitUntil(t time.Time) {
	for left := time.Until(t); left > 0; left = time.Until(t) {
		spec := unix.NsecToTimespec(left.Nanoseconds())
		_ = unix.Nanosleep(&spec, nil) // may be interrupted by a signal
	}
}
