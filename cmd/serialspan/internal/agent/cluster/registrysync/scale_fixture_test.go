package registrysync_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster/registrysync"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/seeds"
)

// devicesEach is how many devices each member of a scaleFixture has.
const devicesEach = 4

// scaleFixture is a large cluster whose members publish devices. Each member's mesh and registry are wired together as in
// the agent.
type scaleFixture struct {
	t           testing.TB
	net         *meshtest.Network
	start       time.Time
	passThrough bool
	all         []*scaleMember

	awaited atomic.Pointer[awaited]
}

// scaleMember is a member of a scaleFixture.
type scaleMember struct {
	fixture  *scaleFixture
	node     *meshtest.Node // nil if the member uses a real socket
	mesh     *mesh.Mesh
	end      func() // stops the node
	registry *registry.Registry
	engine   *registrysync.Engine
	peers    atomic.Pointer[[]identity.NodeID]
	alive    atomic.Int64 // number of online members, including this one
	devices  []registry.Device
	stop     context.CancelFunc
	running  sync.WaitGroup
}

// awaited records how long a device change took to reach each member.
type awaited struct {
	name, detail string
	since        time.Time
	mu           sync.Mutex
	seen         map[*scaleMember]time.Duration
}

func newScaleFixture(t *testing.T, link meshtest.Link, passThrough bool) *scaleFixture {
	cryptotest.SetGlobalRandom(t, seeds.One(t))
	return &scaleFixture{t: t, net: meshtest.New(t, link), start: time.Now(), passThrough: passThrough}
}

// add starts a member that joins through the first one.
func (c *scaleFixture) add() *scaleMember {
	o := &scaleMember{fixture: c}
	name := fmt.Sprintf("node%d", len(c.all))
	options := meshtest.Options{
		Protocols: protocols, PassThrough: c.passThrough,
		OnBroadcast: o.onBroadcast, Known: o.knows, Digest: o.digest, OnDiffer: o.onDiffer, Prepare: o.prepare,
	}
	if len(c.all) > 0 {
		options.Join = []*meshtest.Node{c.all[0].node}
	}
	o.node = c.net.Start(name, options)
	o.end = o.node.Crash // skip the graceful leave
	c.begin(o, name)
	return o
}

// begin starts a member's sync engine and watchers, and publishes its devices.
func (c *scaleFixture) begin(o *scaleMember, name string) {
	c.all = append(c.all, o)
	ctx, cancel := context.WithCancel(context.Background())
	o.stop = cancel
	o.running.Go(func() {
		if err := o.engine.Run(ctx); err != nil {
			c.t.Errorf("run the sync engine of %s: %v", name, err)
		}
	})
	o.running.Go(func() { o.followMembers(ctx) })
	o.running.Go(func() { o.followDevices(ctx) })

	for i := range devicesEach {
		o.devices = append(o.devices, registry.Device{
			Name: fmt.Sprintf("%s-port%d", name, i), Kind: "serial", Profile: "ftdi", Line: "115200n81",
			Hardware: registry.Hardware{VID: "0403", PID: "6001", Serial: fmt.Sprintf("A10%s%d", name, i), Interface: "00"},
			Labels:   map[string]string{"zone": "garage"},
		})
	}
	o.publish()
}

var protocols = []string{registrysync.Protocol}

func (o *scaleMember) onBroadcast(message []byte)  { o.engine.OnBroadcast(message) }
func (o *scaleMember) knows(message []byte) bool   { return o.engine.Knows(message) }
func (o *scaleMember) digest() [8]byte             { return o.engine.Digest() }
func (o *scaleMember) onDiffer(id identity.NodeID) { o.engine.OnDiffer(id) }

// prepare creates the registry and the sync engine once the node has its identity.
func (o *scaleMember) prepare(m *mesh.Mesh, id *identity.Identity, cluster identity.ClusterID) {
	o.mesh = m
	o.peers.Store(&[]identity.NodeID{})
	o.registry = registry.New(registry.Config{Identity: id, Cluster: cluster, NodeName: m.Status().Name})
	o.engine = registrysync.New(registrysync.Config{
		Registry: o.registry, Self: id.ID(), Broadcast: m.Broadcast, Interval: 5 * time.Minute,
		Peers: func() []identity.NodeID { return *o.peers.Load() },
		Dial: func(ctx context.Context, to identity.NodeID) (net.Conn, error) {
			return m.Dial(ctx, to, registrysync.Protocol)
		},
		Accept: func(ctx context.Context) (net.Conn, identity.NodeID, error) {
			return m.Accept(ctx, registrysync.Protocol)
		},
	})
	if err := o.engine.SetEpoch(m.Status().Epoch); err != nil {
		o.fixture.t.Error(err)
	}
}

func (o *scaleMember) publish() {
	if err := o.engine.Publish(o.devices); err != nil {
		o.fixture.t.Error(err)
	}
}

// followMembers does what the agent's Cluster.watchMembers does.
func (o *scaleMember) followMembers(ctx context.Context) {
	changes, stop := o.mesh.Watch()
	defer stop()
	for seen := uint64(1 << 63); ; {
		if now := o.mesh.Membership(); now != seen {
			seen = now
			o.takeMembers()
		}
		looked := time.Now()
		select {
		case <-changes:
		case <-ctx.Done():
			return
		}
		select {
		case <-time.After(max(0, max(100*time.Millisecond, time.Duration(len(*o.peers.Load()))*time.Millisecond)-time.Since(looked))):
		case <-ctx.Done():
			return
		}
	}
}

func (o *scaleMember) takeMembers() {
	views := make(map[identity.NodeID]registry.MemberView)
	var peers []identity.NodeID
	alive := int64(0)
	for _, m := range o.mesh.Members() {
		if m.State == mesh.Alive {
			alive++
		}
		views[m.ID] = registry.MemberView{Name: m.Name, Alive: m.State == mesh.Alive}
		if m.State == mesh.Alive && m.Verified && !m.Self {
			peers = append(peers, m.ID)
		}
	}
	o.peers.Store(&peers)
	o.alive.Store(alive)
	o.registry.SetMembers(views)
	o.engine.MembersChanged()
}

// followDevices records when the awaited change arrives.
func (o *scaleMember) followDevices(ctx context.Context) {
	changes, stop := o.registry.Watch()
	defer stop()
	for {
		select {
		case <-changes:
		case <-ctx.Done():
			return
		}
		if a := o.fixture.awaited.Load(); a != nil {
			if s, err := o.registry.Resolve(a.name, nil); err == nil && s.Device.Detail == a.detail {
				a.note(o)
			}
		}
	}
}

func (a *awaited) note(o *scaleMember) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, ok := a.seen[o]; !ok {
		a.seen[o] = time.Since(a.since)
	}
}

func (a *awaited) count() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.seen)
}

// expect starts recording when each member sees the named device with the given detail.
func (c *scaleFixture) expect(name, detail string) *awaited {
	a := &awaited{name: name, detail: detail, since: time.Now(), seen: make(map[*scaleMember]time.Duration)}
	c.awaited.Store(a)
	return a
}

// change updates one of the member's devices, and starts timing the propagation.
func (o *scaleMember) change(number int) *awaited {
	d := &o.devices[number%devicesEach]
	d.Detail = fmt.Sprintf("change %d", number)
	a := o.fixture.expect(d.Name, d.Detail)
	o.publish()
	return a
}

// arrival waits until all members have seen a change, and returns their delays in ascending order. A member that
// times out is counted with the delay limit.
func (c *scaleFixture) arrival(a *awaited, limit time.Duration) []time.Duration {
	for a.count() < len(c.all) && time.Since(a.since) < limit {
		time.Sleep(5 * time.Millisecond)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	var took []time.Duration
	for _, o := range c.all {
		if t, ok := a.seen[o]; ok {
			took = append(took, t)
		} else {
			took = append(took, limit)
		}
	}
	slices.Sort(took)
	return took
}

// complete reports whether the member sees the given number of members online, and all devices.
func (o *scaleMember) complete(members int) bool {
	return o.alive.Load() == int64(members) && len(o.registry.Devices()) == devicesEach*len(o.fixture.all)
}

// settle waits until all members know all others and all devices.
func (c *scaleFixture) settle(limit time.Duration) (took time.Duration) {
	return c.settleAmong(len(c.all), limit)
}

// settleAmong is like settle, but expects the given total number of members. The additional members must not
// publish devices.
func (c *scaleFixture) settleAmong(members int, limit time.Duration) (took time.Duration) {
	start := time.Now()
	// Wait for one member at a time. Polling all of them in every round would use more CPU than the members
	// themselves.
	for waiting := slices.Clone(c.all); len(waiting) > 0; {
		if waiting[0].complete(members) {
			waiting = waiting[1:]
			continue
		}
		if time.Since(start) > limit {
			c.t.Fatalf("%d of %d members may be incomplete after %v", len(waiting), len(c.all), limit)
		}
		time.Sleep(100 * time.Millisecond)
	}
	return time.Since(start)
}

// traffic returns the total traffic that the members have sent.
func (c *scaleFixture) traffic() (datagrams, bytes uint64) {
	for _, o := range c.all {
		d, b := o.node.Traffic()
		datagrams, bytes = datagrams+d, bytes+b
	}
	return datagrams, bytes
}

func (c *scaleFixture) stop() {
	for _, o := range c.all {
		o.stop()
	}
	var ended sync.WaitGroup // stop in parallel, or the remaining members would search for the stopped ones
	for _, o := range c.all {
		ended.Go(func() {
			o.running.Wait()
			o.end()
		})
	}
	ended.Wait()
}
