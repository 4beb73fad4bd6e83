package peering_test

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/peering"
)

// directPair connects two machines. Each has an IPv4 and an IPv6 address, and each address family has its own delay.
type directPair struct {
	now      time.Duration
	side     [2]*peering.Machine
	id       [2]identity.NodeID
	addrs    [2][2]netip.AddrPort // indexed by side, then by address family
	delay    [2]time.Duration     // one-way delay, by address family
	cut      [2]bool              // whether each address family is down
	inFlight []probePacket
	probes   int
	changes  [2]int
	heard    [2]time.Duration
	path     [2]peering.Route
}

type probePacket struct {
	at     time.Duration
	to     int
	family int
	answer bool
	token  uint64
}

func newDirectPair(delay4, delay6 time.Duration) *directPair {
	p := &directPair{now: time.Second, delay: [2]time.Duration{delay4, delay6}}
	var tokens uint64
	for i := range 2 {
		p.id[i] = identity.NodeID{byte(i + 1)}
		p.addrs[i] = [2]netip.AddrPort{
			netip.MustParseAddrPort(fmt.Sprintf("192.0.2.%d:51821", i+1)),
			netip.MustParseAddrPort(fmt.Sprintf("[2001:db8::%d]:51821", i+1)),
		}
		p.side[i] = peering.New(func() uint64 { tokens++; return tokens })
	}
	for i := range 2 {
		p.side[i].SetCandidates(p.id[1-i], p.addrs[1-i][:])
	}
	return p
}

func (p *directPair) do(side int, effects []peering.Effect) {
	for _, e := range effects {
		family := 0
		if e.Route.Remote.Addr().Is6() {
			family = 1
		}
		switch e.Kind {
		case peering.SendRequest, peering.SendAnswer:
			p.probes++
			if !p.cut[family] {
				p.inFlight = append(p.inFlight, probePacket{p.now + p.delay[family], 1 - side, family, e.Kind == peering.SendAnswer, e.Token})
			}
		case peering.PathUp, peering.PathMoved, peering.PathDown:
			p.changes[side]++
			p.path[side] = e.Route
		}
	}
}

// run advances the time by d. Both sides send data continuously, which arrives unless the sender's path is down.
func (p *directPair) run(d time.Duration) {
	for end := p.now + d; p.now < end; p.now += ms {
		inFlight := p.inFlight
		p.inFlight = nil
		for _, l := range inFlight {
			if l.at > p.now {
				p.inFlight = append(p.inFlight, l)
				continue
			}
			from := peering.Route{Remote: p.addrs[1-l.to][l.family]}
			if l.answer {
				p.do(l.to, p.side[l.to].Answer(p.now, p.id[1-l.to], from, l.token))
			} else {
				p.do(l.to, p.side[l.to].Request(p.now, p.id[1-l.to], from, l.token, false))
			}
		}

		for i := range 2 {
			other := p.path[1-i]
			if !other.IsZero() && !p.cut[map[bool]int{false: 0, true: 1}[other.Remote.Addr().Is6()]] {
				p.heard[i] = p.now
			}
			effects, _ := p.side[i].Tick(p.now, func(identity.NodeID) (time.Duration, time.Duration) { return p.now, p.heard[i] })
			p.do(i, effects)
		}
	}
}

// Two members with two addresses each must not cause a probe storm, regardless of delays and outages.
func TestTwoAddressesDoNotStorm(t *testing.T) {
	for _, delays := range [][2]time.Duration{{ms, ms}, {10 * ms, 25 * ms}, {25 * ms, 10 * ms}, {100 * ms, 150 * ms}} {
		for _, inUse := range []bool{false, true} {
			t.Run(fmt.Sprintf("%v in use %v", delays, inUse), func(t *testing.T) {
				p := newDirectPair(delays[0], delays[1])
				for i := range 2 {
					p.do(i, p.side[i].Want(p.now, p.id[1-i]))
					p.do(i, p.side[i].SetInUse(p.now, p.id[1-i], inUse))
				}

				for range 5 {
					p.run(5 * time.Second)
					p.cut = [2]bool{true, true} // an 800 ms outage
					p.run(800 * ms)
					p.cut = [2]bool{}
				}
				p.run(2 * time.Second)

				before, changed := p.probes, p.changes
				p.run(10 * time.Second)
				if n := p.probes - before; n > 10*20 {
					t.Errorf("sent %d probes in 10s on a stable network, want at most 200", n)
				}
				if p.changes != changed {
					t.Errorf("the path change counts went from %v to %v on a stable network, want no change", changed, p.changes)
				}
				if p.probes > 35*60 {
					t.Errorf("sent %d probes in total, want at most %d", p.probes, 35*60)
				}
			})
		}
	}
}

// If one address family fails permanently, both sides switch to the other.
func TestOtherFamilyTakesOver(t *testing.T) {
	for family := range 2 {
		p := newDirectPair(10*ms, 15*ms)
		for i := range 2 {
			p.do(i, p.side[i].SetInUse(p.now, p.id[1-i], true))
		}
		p.run(2 * time.Second)
		p.cut[family] = true
		p.run(3 * time.Second)
		for i := range 2 {
			if is6 := p.path[i].Remote.Addr().Is6(); p.path[i].IsZero() || is6 != (family == 0) {
				t.Errorf("with family %d down, side %d uses %v, want the other family", family, i, p.path[i])
			}
		}
	}
}
