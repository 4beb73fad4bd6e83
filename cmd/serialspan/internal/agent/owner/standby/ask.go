package standby

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// Protocol is the stream protocol of Request and Response.
const Protocol = "standby/1"

// Request asks a host for its information about a gateway.
type Request struct {
	Device string `json:"device"`
	// Doubt is true if the host that dials the gateway is not responding to the sender. The receiver then checks
	// that host itself.
	Doubt bool `json:"doubt,omitempty"`
	// Messages are the sender's own device list and device entry, as signed registry messages. They are omitted
	// if they exceed maxSent.
	Messages [][]byte `json:"messages,omitempty"`
}

// Response is the response to a Request. It holds the registry messages of the responding host, and of the hosts
// that it knows to be dialling the gateway.
type Response struct {
	Messages [][]byte `json:"messages"`
}

const (
	// maxSent is the maximum size of Request.Messages in bytes. It keeps the request below 8 KiB.
	maxSent = 4 << 10
	// maxDiallers is the maximum number of other hosts in a Response. maxMessages is the maximum number of
	// messages that are merged from one request or response.
	maxDiallers = 3
	maxMessages = 2 * (maxDiallers + 1)
	// maxAlerted is how many hosts are alerted when a consumer gets no response from a gateway's host. Those
	// hosts inform the others.
	maxAlerted = 16

	// retryPause is the pause before a failed request is repeated.
	retryPause = 100 * time.Millisecond
	// pingTimeout is the timeout of a ping, and of the requests that sendSuspicion sends.
	pingTimeout = 2 * time.Second
	// minSuspicionInterval is the minimum time between two alerts from this host's consumers about one gateway.
	minSuspicionInterval = time.Second
)

// roundRequest identifies the request to one host in one round.
type roundRequest struct {
	gateway     *gateway
	name        string
	host        identity.NodeID
	round       uint64
	isSuspicion bool
}

// ask repeats a request until the host responds, or ctx is done.
func (g *Gateways) ask(ctx context.Context, q roundRequest) {
	for !g.exchange(ctx, q.host, Request{Device: q.name, Doubt: q.isSuspicion, Messages: g.ownMessages(q.name)}) {
		if !chans.Sleep(ctx, retryPause) {
			return
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	q.gateway.machine.Responded(q.round, q.host)
	g.Changed()
}

func (g *Gateways) ownMessages(name string) [][]byte {
	own := g.config.Registry.Messages(g.config.Self, name)
	if len(slices.Concat(own...)) > maxSent {
		return nil
	}
	return own
}

// exchange sends a request and merges the response into the registry. It reports whether the host responded.
func (g *Gateways) exchange(ctx context.Context, host identity.NodeID, r Request) bool {
	response, err := g.config.Ask(ctx, host, r)
	if err == nil {
		g.merge(response.Messages)
	}
	return err == nil
}

func (g *Gateways) merge(messages [][]byte) {
	for _, m := range messages[:min(len(messages), maxMessages)] {
		g.config.Merge(m)
	}
}

// Serve responds to a request from any member. It needs no access check, because the response contains only what
// the registry shares with all members.
func (g *Gateways) Serve(r Request) Response {
	g.merge(r.Messages)
	if r.Doubt {
		g.suspectDialler(r.Device)
	}
	response := Response{Messages: g.config.Registry.Messages(g.config.Self, r.Device)}
	diallers := slices.DeleteFunc(g.config.Registry.StandbyHosts(r.Device), func(h registry.StandbyHost) bool {
		return h.Node == g.config.Self || !h.IsAlive || !h.Role.Dials()
	})
	for _, h := range diallers[:min(len(diallers), maxDiallers)] {
		response.Messages = append(response.Messages, g.config.Registry.Messages(h.Node, r.Device)...)
	}
	return response
}

func (g *Gateways) ping(ctx context.Context, name string, host identity.NodeID) {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	if !g.config.Ping(ctx, host) {
		g.suspectDialler(name)
	}
}

// Doubt alerts the hosts of a gateway that a consumer on this host is waiting for it. It does not block.
func (g *Gateways) Doubt(name string) {
	g.suspicions.add(name)
	g.Changed()
}

// sendSuspicion starts the requests for a call of Doubt. The responses report any takeover, even if its
// broadcast was lost.
func (g *Gateways) sendSuspicion(ctx context.Context, running *sync.WaitGroup, name string) {
	hosts := slices.DeleteFunc(g.config.Registry.StandbyHosts(name), func(h registry.StandbyHost) bool {
		return h.Role == registry.RolePlain || !h.IsAlive
	})
	for _, h := range hosts[:min(len(hosts), maxAlerted)] {
		running.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, pingTimeout)
			defer cancel()
			g.exchange(ctx, h.Node, Request{Device: name, Doubt: true})
		})
	}
}

// suspicions holds the gateways for which consumers on this host are waiting. The zero value is ready to use.
type suspicions struct {
	mu      sync.Mutex
	last    map[string]time.Time // when each gateway was last added, by name
	pending []string
}

func (d *suspicions) add(name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.last, func(_ string, at time.Time) bool { return time.Since(at) >= minSuspicionInterval })
	if _, isRecent := d.last[name]; isRecent {
		return
	}
	if d.last == nil {
		d.last = map[string]time.Time{}
	}
	d.last[name] = time.Now()
	d.pending = append(d.pending, name)
}

func (d *suspicions) drain() (names []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	names = d.pending
	d.pending = nil
	return names
}
