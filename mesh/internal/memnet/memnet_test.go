package memnet_test

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/memnet"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var (
	a, b = memnet.AddrOf(identity.NodeID{1}), memnet.AddrOf(identity.NodeID{2})
)

func TestDelayAndOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hub := memnet.New(memnet.Config{Link: memnet.Link{Delay: 10 * time.Millisecond}})
		from, to := hub.Conn(a), hub.Conn(b)
		defer from.Close()
		defer to.Close()

		begin := time.Now()
		p := []byte{0}
		for i := range 100 {
			p[0] = byte(i)
			if n, err := from.WriteTo(p, b); n != 1 || err != nil {
				t.Fatalf("WriteTo = %d, %v; want 1, nil", n, err)
			}
		}

		buf := make([]byte, 10)
		for i := range 100 {
			n, sender, err := to.ReadFrom(buf)
			if err != nil {
				t.Fatalf("read datagram %d: %v", i, err)
			}
			if n != 1 || sender != a || buf[0] != byte(i) {
				t.Fatalf("read %v from %v, want [%d] from %v", buf[:n], sender, i, a)
			}
		}
		if d := time.Since(begin); d != 10*time.Millisecond {
			t.Errorf("the datagrams arrived after %v, want 10ms", d)
		}
	})
}

func TestLossCutAndLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hub := memnet.New(memnet.Config{Queue: 1000, MTU: 100})
		from, to := hub.Conn(a), hub.Conn(b)
		defer from.Close()
		defer to.Close()
		send := func(count, size int) {
			for range count {
				_, _ = from.WriteTo(make([]byte, size), b)
			}
		}

		hub.SetDirection(a, b, memnet.Link{Loss: 0.5})
		send(200, 10)
		s := hub.Stats()
		if s.Sent != 200 || s.Lost+s.Delivered != 200 {
			t.Errorf("stats = %+v, want 200 sent, each lost or delivered", s)
		}
		if s.Lost < 60 || s.Lost > 140 {
			t.Errorf("lost %d of 200 datagrams, want 60 to 140", s.Lost)
		}

		hub.SetLink(a, b, memnet.Link{})
		hub.Cut([]net.Addr{a}, []net.Addr{b})
		send(10, 10)
		hub.Heal([]net.Addr{a}, []net.Addr{b})
		send(5, 101)
		send(2000, 100)
		_, _ = from.WriteTo([]byte{1}, memnet.AddrOf(identity.NodeID{9}))

		got := hub.Stats()
		want := memnet.Stats{
			Sent: 2216, Delivered: 1000, Lost: s.Lost + 10, NoReceiver: 1,
			Overflow: 2000 - (1000 - s.Delivered), Oversize: 5, Largest: 101,
		}
		if got != want {
			t.Errorf("stats %+v, want %+v", got, want)
		}
	})
}

func TestDeadlineAndClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hub := memnet.New(memnet.Config{})
		c := hub.Conn(a)
		buf := make([]byte, 1)

		begin := time.Now()
		_ = c.SetReadDeadline(begin.Add(time.Second))
		_, _, err := c.ReadFrom(buf)
		var ne net.Error
		if !errors.Is(err, os.ErrDeadlineExceeded) || !errors.As(err, &ne) || !ne.Timeout() {
			t.Errorf("ReadFrom = %v, want os.ErrDeadlineExceeded as a net.Error timeout", err)
		}
		if took := time.Since(begin); took != time.Second {
			t.Errorf("ReadFrom returned after %v, want 1s", took)
		}

		_ = c.SetReadDeadline(time.Time{})
		go func() {
			time.Sleep(time.Second)
			_ = c.SetReadDeadline(time.Now())
		}()
		if _, _, err := c.ReadFrom(buf); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("ReadFrom with a deadline set while blocked = %v, want os.ErrDeadlineExceeded", err)
		}

		_ = c.SetDeadline(time.Time{})
		go func() {
			time.Sleep(time.Second)
			_ = c.Close()
		}()
		if _, _, err := c.ReadFrom(buf); !errors.Is(err, net.ErrClosed) {
			t.Errorf("ReadFrom closed while blocked = %v, want net.ErrClosed", err)
		}

		if _, err := c.WriteTo(buf, b); !errors.Is(err, net.ErrClosed) {
			t.Errorf("WriteTo after Close = %v, want net.ErrClosed", err)
		}
		if err := c.Close(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("second Close = %v, want net.ErrClosed", err)
		}
	})
}

func TestRestartBehindTheSameAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hub := memnet.New(memnet.Config{})
		udp := func(port int) net.Addr { return &net.UDPAddr{IP: net.IPv4(192, 0, 2, 1), Port: port} }
		first, other := hub.Conn(udp(1)), hub.Conn(udp(2))
		second := hub.Conn(udp(1)) // the same address, but a different pointer
		if _, _, err := first.ReadFrom(make([]byte, 1)); !errors.Is(err, net.ErrClosed) {
			t.Errorf("ReadFrom on the replaced endpoint = %v, want net.ErrClosed", err)
		}
		_ = first.Close() // must not remove the second endpoint from the hub
		_, _ = other.WriteTo([]byte("x"), udp(1))
		if n, from, err := second.ReadFrom(make([]byte, 9)); n != 1 || err != nil || from.String() != "192.0.2.1:2" {
			t.Errorf("the new endpoint read %d bytes from %v, %v; want 1 byte from 192.0.2.1:2", n, from, err)
		}
		_ = second.Close()
		_ = other.Close()
	})
}

// A NAT forwards responses to a mapped port until the mapping expires. The private address is never reachable
// directly.
func TestNAT(t *testing.T) {
	inside, outside := netip.MustParseAddrPort("192.168.1.2:51821"), netip.MustParseAddr("198.18.1.2")
	one, other := netip.MustParseAddrPort("192.0.2.1:51821"), netip.MustParseAddrPort("192.0.2.2:51821")
	for _, symmetric := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			hub := memnet.New(memnet.Config{})
			in := hub.UDPBehind(inside, memnet.NAT{Public: outside, Symmetric: symmetric, Timeout: 10 * time.Second})
			a, b := hub.UDP(one), hub.UDP(other)
			for _, u := range []*memnet.UDP{in, a, b} {
				defer u.Close()
			}

			got := func(u *memnet.UDP) netip.AddrPort {
				_ = u.SetReadDeadline(time.Now().Add(time.Millisecond))
				_, from, _, _, _ := u.ReadFrom(make([]byte, 10))
				return from
			}
			send := func(from *memnet.UDP, to netip.AddrPort) {
				if err := from.WriteTo([]byte{1}, to, netip.Addr{}); err != nil {
					t.Fatal(err)
				}
			}

			send(in, one)
			seen := got(a)
			send(in, other)
			if same := got(b) == seen; seen.Addr() != outside || same == symmetric {
				t.Errorf("symmetric %v: mapped to %v, same mapping for both destinations %v; want address %v and %v", symmetric, seen, same, outside, !symmetric)
			}

			send(a, seen)
			if got(in) != one {
				t.Error("the NAT did not forward a response")
			}

			send(a, inside)
			if got(in).IsValid() {
				t.Error("a datagram reached the address behind the router")
			}
			if symmetric {
				send(b, seen)
				if got(in).IsValid() {
					t.Error("the NAT forwarded a datagram from a host that the mapping is not for")
				}
			}

			time.Sleep(10 * time.Second)
			send(a, seen)
			if got(in).IsValid() {
				t.Error("the NAT forwarded a datagram after the mapping expired")
			}
		})
	}
}
