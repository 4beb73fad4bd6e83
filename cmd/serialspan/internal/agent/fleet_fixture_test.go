package agent_test

import (
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/meshtest"
)

const (
	fleetDelay      = 15 * time.Millisecond  // one-way delay between any two hosts
	fleetNATTimeout = 2 * time.Minute        // the Linux default for an established UDP flow
	fleetQueue      = 200 * time.Millisecond // maximum queueing delay on a rate-limited link
	fleetPatience   = 5 * time.Minute        // upper limit for any wait
)

// fleet is a cluster of complete agents in virtual time: servers with public addresses, and sites behind NAT. Only
// the test's goroutine may call its methods and those of its hosts.
//
// It does not use Network.Addr. Those addresses look public, and some test machines are on the same subnet, where
// an agent would treat every member as a LAN neighbour.
type fleet struct {
	*clusterFixture
	servers, sites []*fleetHost
}

// fleetHost is a server or a site.
type fleetHost struct {
	*node
	fleet    *fleet
	spec     hostSpec // changes to isHub, isMetered, isLeaf and configure apply at the next start or reload
	device   string   // name of the site's echo device
	link     meshtest.Line
	shape    meshtest.Shape
	programs []*fleetProgram
}

// hostSpec describes a host of a fleet.
type hostSpec struct {
	isHub, isMetered bool
	isLeaf           bool
	nat              meshtest.NATKind
	through          []*fleetHost          // servers to list in cluster.join; defaults to all existing servers
	configure        func(*configs.Config) // further settings; may be nil
	prepare          func(*node)           // called before the first start; may be nil
}

// newFleet returns a fleet without hosts.
func newFleet(t *testing.T, seed uint64) *fleet {
	return &fleet{clusterFixture: newSeededClusterFixture(t, meshtest.Link{Delay: fleetDelay}, seed)}
}

// addServer starts the host serverN, counting from 0.
func (f *fleet) addServer(spec hostSpec) *fleetHost {
	n := len(f.servers)
	h := f.addHost(fmt.Sprint("server", n), "", [4]byte{203, 0, 113, byte(1 + n)}, spec)
	f.servers = append(f.servers, h)
	return h
}

// addSite starts the host siteN with the device deviceN, counting from 0.
func (f *fleet) addSite(spec hostSpec) *fleetHost {
	n := len(f.sites)
	h := f.addHost(fmt.Sprint("site", n), fmt.Sprint("device", n), [4]byte{10, 213, byte(n / 250), byte(1 + n%250)}, spec)
	f.sites = append(f.sites, h)
	return h
}

// addSites starts count sites at a rate of five per second.
func (f *fleet) addSites(count int, spec hostSpec) (added []*fleetHost) {
	for range count {
		added = append(added, f.addSite(spec))
		time.Sleep(200 * time.Millisecond)
	}
	return added
}

func (f *fleet) addHost(name, device string, ip [4]byte, spec hostSpec) *fleetHost {
	h := &fleetHost{fleet: f, spec: spec, device: device}
	h.node = &node{
		name: name, dir: f.t.TempDir(), change: h.configure,
		addr: netip.AddrPortFrom(netip.AddrFrom4(ip), mesh.DefaultPort),
		nat:  meshtest.NAT{Kind: spec.nat, Timeout: fleetNATTimeout},
	}

	through := spec.through
	if through == nil {
		through = f.servers
	}
	for _, server := range through {
		h.join = append(h.join, server.addr.String())
	}

	if spec.prepare != nil {
		spec.prepare(h.node)
	}
	h.link = f.net.Line(h.addr)
	h.powerOn()
	return h
}

func (h *fleetHost) configure(c *configs.Config) {
	c.Mesh.Hub, c.Mesh.Metered = h.spec.isHub, h.spec.isMetered
	c.Mesh.Leaf = h.spec.isLeaf
	if h.nat.Kind == meshtest.NoNAT {
		// The agent cannot find its address on this machine's interfaces, and would assume a NAT.
		c.Mesh.Advertise = []netip.AddrPort{h.addr}
	}
	if h.device != "" {
		c.Devices.Rules = []configs.Rule{{Match: profile.Match{Path: stickPath}, Name: h.device}}
	}
	if h.spec.configure != nil {
		h.spec.configure(c)
	}
}

// powerOn starts the host's agent with its stored state, and its programs.
func (h *fleetHost) powerOn() {
	h.fleet.start(h.node)
	for _, p := range h.programs {
		p.start()
	}
}

// shutDown stops the agent, which tells the other members, and then the programs.
func (h *fleetHost) shutDown() {
	h.stop()
	h.stopPrograms()
}

// cutPower simulates a power failure: the agent and the programs stop without sending any more packets. The agent
// still saves its state.
func (h *fleetHost) cutPower() {
	h.crash()
	h.stopPrograms()
}

// limitRate limits each direction of the host's link, in bit/s; 0 removes the limit.
func (h *fleetHost) limitRate(rate int) {
	h.shape.Rate, h.shape.Queue = rate, fleetQueue
	h.link.Set(h.shape)
}

// setLoss sets the fraction of packets that the host's link drops. A value of 1 disconnects the host.
func (h *fleetHost) setLoss(share float64) {
	h.shape.Loss = share
	h.link.Set(h.shape)
}

// bytes returns the host's traffic since its first start, in both directions and with IP headers.
func (h *fleetHost) bytes() uint64 {
	sent, received := h.link.Bytes()
	return sent + received
}

// stateOf returns the state of other in h's member list, or "" if it is not listed. It causes no network traffic.
func (h *fleetHost) stateOf(other *fleetHost) client.NodeState {
	all := h.Nodes()
	if i := slices.IndexFunc(all, func(n client.Node) bool { return n.Name == other.name }); i >= 0 {
		return all[i].State
	}
	return ""
}

// meanTraffic calls during, and returns the mean number of bytes that each host sent and received in that time.
func meanTraffic(hosts []*fleetHost, during func()) float64 {
	total := func() (sum uint64) {
		for _, h := range hosts {
			sum += h.bytes()
		}
		return sum
	}
	before := total()
	during()
	return float64(total()-before) / float64(len(hosts))
}

// timeUntil polls a condition every 250 ms and returns how long it took to become true. It gives up after limit.
func timeUntil(limit time.Duration, holds func() bool) (took time.Duration, ok bool) {
	began := time.Now()
	for !holds() {
		if time.Since(began) >= limit {
			return limit, false
		}
		time.Sleep(250 * time.Millisecond)
	}
	return time.Since(began), true
}

// await is like timeUntil, but fails the test on a timeout.
func (f *fleet) await(limit time.Duration, what string, holds func() bool) time.Duration {
	f.t.Helper()
	took, ok := timeUntil(limit, holds)
	if !ok {
		f.t.Fatalf("timed out after %v waiting for %s", limit, what)
	}
	return took
}

// meet makes every pair of sites connect once by sending a ping between them.
func (f *fleet) meet() {
	for distance := 1; distance <= len(f.sites)/2; distance++ {
		var pinging sync.WaitGroup
		for i, site := range f.sites {
			other := f.sites[(i+distance)%len(f.sites)]
			pinging.Go(func() {
				var err error
				responds := func() bool {
					_, err = site.Ping(f.t.Context(), other.name)
					return err == nil
				}
				if _, ok := timeUntil(time.Minute, responds); !ok {
					f.t.Errorf("%s cannot reach %s: %v", site.name, other.name, err)
				}
			})
		}
		pinging.Wait()
	}
}
