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
	// maxTold is how many hosts learn of a consumer's doubt. They tell the others.
	maxTold = 16

	// askPause is the pause before a request that has failed is repeated.
	askPause = 100 * time.Millisecond
	// pingTimeout bounds a ping, and the request with a consumer's doubt.
	pingTimeout = 2 * time.Second
	// doubtGap is the least time between two doubts of this node's consumers about one gateway.
	doubtGap = time.Second
)

// question is the request to one host in one round.
type question struct {
	gateway *gateway
	name    string
	host    identity.NodeID
	round   uint64
	doubt   bool
}

// ask repeats a question until the host answers, or ctx is done.
func (g *Gateways) ask(ctx context.Context, q question) {
	for !g.exchange(ctx, q.host, Request{Device: q.name, Doubt: q.doubt, Messages: g.ownMessages(q.name)}) {
		if !chans.Sleep(ctx, askPause) {
			return
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	q.gateway.machine.Answered(q.round, q.host)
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
	answer, err := g.config.Ask(ctx, host, r)
	if err == nil {
		g.merge(answer.Messages)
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
		g.doubtHere(r.Device)
	}
	answer := Answer{Messages: g.config.Registry.Messages(g.config.Self, r.Device)}
	diallers := slices.DeleteFunc(g.config.Registry.StandbyHosts(r.Device), func(h registry.StandbyHost) bool {
		return h.Node == g.config.Self || !h.IsAlive || !h.Role.Dials()
	})
	for _, h := range diallers[:min(len(diallers), maxDiallers)] {
		answer.Messages = append(answer.Messages, g.config.Registry.Messages(h.Node, r.Device)...)
	}
	return answer
}

func (g *Gateways) ping(ctx context.Context, name string, host identity.NodeID) {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	if !g.config.Ping(ctx, host) {
		g.doubtHere(name)
	}
}

// Doubt tells the hosts of a gateway that a consumer of this node waits for it. It does not block.
func (g *Gateways) Doubt(name string) {
	g.doubts.add(name)
	g.Changed()
}

// tellDoubt starts the requests of Doubt. Their answers bring the news of a takeover, also if its broadcast is lost.
func (g *Gateways) tellDoubt(ctx context.Context, running *sync.WaitGroup, name string) {
	hosts := slices.DeleteFunc(g.config.Registry.StandbyHosts(name), func(h registry.StandbyHost) bool {
		return h.Role == registry.RolePlain || !h.IsAlive
	})
	for _, h := range hosts[:min(len(hosts), maxTold)] {
		running.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, pingTimeout)
			defer cancel()
			g.exchange(ctx, h.Node, Request{Device: name, Doubt: true})
		})
	}
}

// doubts are the gateways that consumers of this node wait for. The zero value is ready.
type doubts struct {
	mu     sync.Mutex
	last   map[string]time.Time // by name
	untold []string
}

func (d *doubts) add(name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.last, func(_ string, at time.Time) bool { return time.Since(at) >= doubtGap })
	if _, isRecent := d.last[name]; isRecent {
		return
	}
	if d.last == nil {
		d.last = map[string]time.Time{}
	}
	d.last[name], d.untold = time.Now(), append(d.untold, name)
}

func (d *doubts) take() (names []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	names, d.untold = d.untold, nil
	return names
}
