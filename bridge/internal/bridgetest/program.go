package bridgetest

import (
	"context"
	"io"
	"net"
	"slices"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// OpenRaw opens a device as a program does. The test fails if the open fails.
func (f *Fixture) OpenRaw(n *Node, device string, take session.Take) io.ReadWriteCloser {
	f.T.Helper()
	synctest.Wait()
	r, err := n.Open(device, client.PortOptions{Take: take})
	if err != nil {
		f.T.Fatal(err)
	}
	return r
}

// Open opens a device like a program running on the node. Fixture.Close closes the port if it is still open.
func (n *Node) Open(device string, o client.PortOptions) (*client.Port, error) {
	p, err := n.Client.OpenPort(context.Background(), device, o)
	if err == nil {
		n.fixture.Set(func() { n.fixture.opened = append(n.fixture.opened, p) })
	}
	return p, err
}

// ClientOf returns a client that resolves and connects to devices like an Attacher with configuration c.
func ClientOf(c attach.Config) *client.Client {
	return client.New(client.Config{Sessions: &use.Config{
		Resolve: c.Resolve, Opened: c.Opened, Watch: c.Watch, Dial: c.Dial, Hold: c.Hold, Window: c.Window,
	}})
}

// Uses returns the consumer configuration for node n. Every device name except "nowhere" resolves to the owner.
func (f *Fixture) Uses(n byte, hold time.Duration) use.Config {
	return use.Config{
		Resolve: func(_ context.Context, query string) (use.Target, error) {
			if query == "nowhere" {
				return use.Target{}, registry.ErrNotFound
			}
			return f.target(query), nil
		},
		Opened: func(string, use.Target) {},
		Watch:  func() (<-chan struct{}, func()) { return f.changes, func() {} },
		Dial: func(ctx context.Context, _ identity.NodeID) (net.Conn, error) {
			return f.dial(ctx, identity.NodeID{n})
		},
		Hold: hold, Window: session.DefaultWindow,
	}
}

// target describes a device of the owner.
func (f *Fixture) target(name string) use.Target {
	f.mu.Lock()
	defer f.mu.Unlock()
	isModbus := slices.ContainsFunc(f.devices, func(d registry.Device) bool {
		return d.Name == name && slices.Contains(d.Capabilities, session.CapabilityModbus)
	})
	return use.Target{Owner: Owner, Device: name, Kind: f.Kind, Ticket: f.ticket, IsModbus: isModbus}
}

// HearClock gives all consumers a reading of the owner's clock, as the mesh does. It blocks while that is on its way.
func (f *Fixture) HearClock(delay time.Duration) {
	reading := f.Publisher.Ticket()
	time.Sleep(delay)
	f.Set(func() { f.ticket = use.Ticket{Ticket: reading, ArrivedAt: time.Now()} })
}
