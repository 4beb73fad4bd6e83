package tunnel_test

import (
	"errors"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/memnet"
	"github.com/serialspan/serialspan/mesh/internal/tunnel"
)

// failing is a socket whose reads can be made to fail.
type failing struct {
	*memnet.UDP
	err atomic.Pointer[error]
}

func (f *failing) ReadFrom(b []byte) (int, netip.AddrPort, netip.Addr, int, error) {
	if err := f.err.Load(); err != nil {
		return 0, netip.AddrPort{}, netip.Addr{}, 0, *err
	}
	n, from, local, link, err := f.UDP.ReadFrom(b)
	if err := f.err.Load(); err != nil {
		return 0, netip.AddrPort{}, netip.Addr{}, 0, *err
	}
	return n, from, local, link, err
}

// Run returns an error if the socket fails permanently, but survives errors that last only a few seconds.
func TestDeadSocketEndsTheTunnel(t *testing.T) {
	for _, c := range []struct {
		name  string
		err   error
		lasts time.Duration // 0 means that the error is permanent
	}{
		{"closed", net.ErrClosed, 0},
		{"refused for ever", syscall.EACCES, 0},
		{"no memory for 5 s", syscall.ENOMEM, 5 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				private, err := identity.NewWireGuardPrivate()
				if err != nil {
					t.Fatal(err)
				}
				addr := netip.MustParseAddrPort("192.0.2.9:51821")
				socket := &failing{UDP: f.hub.UDP(addr)}
				defer socket.Close()
				var heard atomic.Int64
				tun := tunnel.New(tunnel.Config{
					Self: identity.NodeID{9}, Private: private, Socket: socket,
					Control: func([]byte, netip.AddrPort, netip.Addr, int) { heard.Add(1) },
				})
				done := make(chan error, 1)
				var running sync.WaitGroup
				running.Go(func() { done <- tun.Run(t.Context()) })
				t.Cleanup(running.Wait)
				synctest.Wait()

				other := f.hub.UDP(netip.MustParseAddrPort("192.0.2.8:51821"))
				defer other.Close()
				tell := func() {
					if err := other.WriteTo([]byte{8}, addr, netip.Addr{}); err != nil {
						t.Fatal(err)
					}
				}

				socket.err.Store(&c.err)
				tell() // wakes the blocked read
				if c.lasts > 0 {
					time.Sleep(c.lasts)
					socket.err.Store(nil)
				}
				time.Sleep(15 * time.Second)
				tell()
				time.Sleep(time.Second)

				select {
				case err := <-done:
					if c.lasts > 0 || !errors.Is(err, c.err) {
						t.Errorf("Run returned %v, want it to return only if %v is permanent", err, c.err)
					}
				default:
					if c.lasts == 0 {
						t.Error("Run is still running after its socket failed permanently")
					} else if heard.Load() == 0 {
						t.Error("no datagram was received after the socket recovered")
					}
				}
			})
		})
	}
}
