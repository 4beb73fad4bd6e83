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

// Protocol is the stream protocol of Request and Answer.
const Protocol = "standby/1"

// Request asks a host what it knows of a gateway.
type Request struct {
	Device string `json:"device"`
	// Doubt says that the host that dials does not answer the sender. The receiver checks that itself.
	Doubt bool `json:"doubt,omitempty"`
	// Messages are the sender's own list and entry, as the registry has them. They are left out if they are long.
	Messages [][]byte `json:"messages,omitempty"`
}

// Answer has the registry's messages of the host that answers, and of those that it knows to dial.
type Answer struct {
	Messages [][]byte `json:"messages"`
}

const (
	// maxSent bounds the bytes of Request.Messages, so that the request stays below 8 KiB.
	maxSent = 4 << 10
	// maxDiallers bounds the other hosts in an Answer, and maxMessages the messages that are taken of one.
	maxDiallers = 3
	maxMessages = 2 * (maxDiallers + 1)
	// maxAlerted is how many hosts learn of a consumer's doubt. They tell the others.
	maxAlerted = 16

	// retryPause is the pause before a request that has failed is repeated.
	retryPause = 100 * time.Millisecond
	// pingTimeout bounds a ping, and the request with a consumer's doubt.
	pingTimeout = 2 * time.Second
	// minSuspicionInterval is the least time between two doubts of this node's consumers about one gateway.
	minSuspicionInterval = time.Second
)

// roundRequest is the request to one host in one round.
type roundRequest struct {
	gateway     *gateway
	name        string
	host        identity.NodeID
	round       uint64
	isSuspicion bool
}

// ask repeats a question until the host answers, or ctx is done.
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

// exchange sends a request, and reports whether it was answered.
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

// Serve answers the request of any member. An answer has only what the registry gives to all members.
func (g *Gateways) Serve(r Request) Answer {
	g.merge(r.Messages)
	if r.Doubt {
		g.suspectDialler(r.Device)
	}
	response := Answer{Messages: g.config.Registry.Messages(g.config.Self, r.Device)}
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

// Doubt tells the hosts of a gateway that a consumer of this node waits for it. It does not block.
func (g *Gateways) Doubt(name string) {
	g.suspicions.add(name)
	g.Changed()
}

// sendSuspicion starts the requests of Doubt. Their answers bring the news of a takeover, also if its broadcast is lost.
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

// suspicions are the gateways that consumers of this node wait for. The zero value is ready.
type suspicions struct {
	mu      sync.Mutex
	last    map[string]time.Time // by name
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
