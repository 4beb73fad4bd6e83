package paths_test

import (
	"net"
	"net/netip"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/internal/memnet"
	"github.com/serialspan/serialspan/mesh/internal/paths"
	"github.com/serialspan/serialspan/tests/seeds"
)

// twoUplinks is the wildcard socket of a host with a main link and a backup link. A datagram leaves on the link of its
// source address. One without a source address follows the route.
type twoUplinks struct {
	*memnet.UDP // the main link
	backup      *memnet.UDP
	route       atomic.Pointer[memnet.UDP]
	isStrict    atomic.Bool // every datagram follows the route, whose router drops foreign source addresses
	arrivals    chan arrival
	stopped     chan struct{}
}

type arrival struct {
	data  []byte
	from  netip.AddrPort
	local netip.Addr
}

func newTwoUplinks(t *testing.T, main, backup *memnet.UDP) *twoUplinks {
	s := &twoUplinks{UDP: main, backup: backup, arrivals: make(chan arrival, 1000), stopped: make(chan struct{}, 1)}
	s.route.Store(main)
	for _, link := range []*memnet.UDP{main, backup} {
		t.Cleanup(func() { link.Close() })
		go func() {
			for buf := make([]byte, 2000); ; {
				n, from, local, _, err := link.ReadFrom(buf)
				if err != nil {
					return
				}
				s.arrivals <- arrival{slices.Clone(buf[:n]), from, local}
			}
		}()
	}
	return s
}

func (s *twoUplinks) LocalAddr() netip.AddrPort {
	return netip.AddrPortFrom(netip.IPv4Unspecified(), s.UDP.LocalAddr().Port())
}

func (s *twoUplinks) SourceFor(netip.AddrPort) (netip.Addr, error) {
	return s.route.Load().LocalAddr().Addr(), nil
}

func (s *twoUplinks) WriteTo(b []byte, to netip.AddrPort, local netip.Addr) error {
	link := s.route.Load()
	if local.IsValid() && local != link.LocalAddr().Addr() {
		if s.isStrict.Load() {
			return nil
		}
		link = map[*memnet.UDP]*memnet.UDP{s.UDP: s.backup, s.backup: s.UDP}[link]
	}
	return link.WriteTo(b, to, local)
}

func (s *twoUplinks) ReadFrom(b []byte) (int, netip.AddrPort, netip.Addr, int, error) {
	select {
	case a := <-s.arrivals:
		return copy(b, a.data), a.from, a.local, 0, nil
	case <-s.stopped:
		return 0, netip.AddrPort{}, netip.Addr{}, 0, os.ErrDeadlineExceeded
	}
}

// SetReadDeadline ends a read, because Paths sets a deadline only when it stops.
func (s *twoUplinks) SetReadDeadline(at time.Time) error {
	if !at.IsZero() {
		s.stopped <- struct{}{}
	}
	return nil
}

var serverAddr = netip.MustParseAddrPort("192.0.2.2:51821") // as start assigns it

// backupSite is a host with two uplinks, and a session with a server.
type backupSite struct {
	t            *testing.T
	hub          *memnet.Hub
	site, server *node
	links        *twoUplinks
}

// atBackupSite runs test once the site has reached the server. Each of changes may edit the site's Config.
func atBackupSite(t *testing.T, title string, test func(backupSite), changes ...func(backupSite, *paths.Config)) {
	t.Run(title, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			cryptotest.SetGlobalRandom(t, seeds.One(t))
			s := backupSite{t: t, hub: memnet.New(memnet.Config{Link: memnet.Link{Delay: delay}})}
			nodes := start(t, s.hub, 2, func(i int, c *paths.Config) {
				if i == 0 {
					s.links = newTwoUplinks(t, c.Socket.(*memnet.UDP), s.hub.UDP(netip.MustParseAddrPort("198.51.100.1:51821")))
					c.Socket = s.links
					for _, change := range changes {
						change(s, c)
					}
				}
			})
			s.site, s.server = nodes[0], nodes[1]
			defer s.site.InUse(s.server.id.ID())()
			defer s.server.InUse(s.site.id.ID())()
			if !s.site.sends(s.server, time.Second) {
				t.Fatal("no datagram arrived within 1s")
			}
			test(s)
		})
	})
}

func (s backupSite) setMainLink(works bool) {
	main, server := net.Addr(memnet.UDPAddr(s.links.UDP.LocalAddr())), memnet.UDPAddr(serverAddr)
	s.hub.SetLink(main, server, memnet.Link{Delay: delay, Down: !works})
}

// talk exchanges a datagram each way, twice a second. It returns how many were lost.
func (s backupSite) talk(length time.Duration) (lost int) {
	for end := time.Now().Add(length); time.Now().Before(end); time.Sleep(time.Second / 2) {
		for _, way := range [][2]*node{{s.site, s.server}, {s.server, s.site}} {
			way[0].Wrote(way[1].id.ID())
			if !way[0].sends(way[1], time.Millisecond) {
				lost++
			}
		}
	}
	return lost
}

func (s backupSite) failOver() {
	s.setMainLink(false)
	s.links.route.Store(s.links.backup)
	s.talk(10 * time.Second)
	s.wantOnly("after the failure", s.links.backup)
}

// wantOnly checks that both directions work, and use only this link.
func (s backupSite) wantOnly(when string, link *memnet.UDP) {
	s.t.Helper()
	other := map[*memnet.UDP]*memnet.UDP{s.links.UDP: s.links.backup, s.links.backup: s.links.UDP}[link]
	before, _ := other.Sent()
	lost := s.talk(3 * time.Second)
	after, _ := other.Sent()

	const trials = 1 // a probe from the kernel's address may fall into this time
	if endpoint := s.server.Status(s.site.id.ID()).Endpoint; lost > 0 || after-before > trials || endpoint != link.LocalAddr().String() {
		s.t.Errorf("%s, %d datagrams were lost, %d left on the other link, and the server sends to %s; want 0, 0 and %v",
			when, lost, after-before, endpoint, link.LocalAddr())
	}
}

func (s backupSite) wantNoLoss(length time.Duration) {
	s.t.Helper()
	if lost := s.talk(length); lost > 0 {
		s.t.Errorf("%d datagrams were lost in %v, want none", lost, length)
	}
}

func TestPathReturnsToTheMainLink(t *testing.T) {
	atBackupSite(t, "without a loss", func(s backupSite) {
		s.failOver()
		s.setMainLink(true)
		s.links.route.Store(s.links.UDP)
		s.wantNoLoss(20 * time.Second)
		s.wantOnly("before the route is steady", s.links.backup)
		s.wantNoLoss(27 * time.Second)
		s.wantOnly("at the end", s.links.UDP)
	})

	atBackupSite(t, "at once, if its router drops the old address", func(s backupSite) {
		s.failOver()
		s.setMainLink(true)
		s.links.isStrict.Store(true)
		s.links.route.Store(s.links.UDP)
		s.talk(2 * time.Second)
		s.wantOnly("at the end", s.links.UDP)
	})

	atBackupSite(t, "long after its route", func(s backupSite) {
		s.failOver()
		s.links.route.Store(s.links.UDP)
		before, _ := s.links.UDP.Sent()
		s.wantNoLoss(10 * time.Minute)
		s.wantOnly("while the main link is dead", s.links.backup)
		if after, _ := s.links.UDP.Sent(); after-before > 20 {
			s.t.Errorf("the dead link got %d probes in 10 minutes, want at most 20", after-before)
		}

		s.setMainLink(true)
		s.wantNoLoss(75 * time.Second)
		s.wantOnly("at the end", s.links.UDP)
	})
}

func TestPathKeepsItsUplink(t *testing.T) {
	atBackupSite(t, "on a calm day", func(s backupSite) {
		s.wantNoLoss(2 * time.Minute)
		if sent, _ := s.links.backup.Sent(); sent > 0 {
			s.t.Errorf("%d datagrams left on the backup link, want none", sent)
		}
	})

	atBackupSite(t, "while the main link comes and goes", func(s backupSite) {
		s.failOver()
		for range 8 {
			s.setMainLink(true)
			s.links.route.Store(s.links.UDP)
			s.wantNoLoss(12 * time.Second)
			s.setMainLink(false)
			s.links.route.Store(s.links.backup)
			s.wantNoLoss(12 * time.Second)
		}
		s.wantOnly("at the end", s.links.backup)
	})

	atBackupSite(t, "if the kernel has never chosen its address", func(s backupSite) {
		s.setMainLink(true)
		s.wantNoLoss(2 * time.Minute)
		s.wantOnly("at the end", s.links.backup)
	}, func(s backupSite, c *paths.Config) { // the server finds the site at a second public address
		c.Advertise = []netip.AddrPort{s.links.backup.LocalAddr()}
		s.setMainLink(false)
	})
}
