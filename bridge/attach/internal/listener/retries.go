package listener

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh/problem"
)

const (
	// retryLimit is how long a client may try in vain until that is a problem.
	retryLimit = 20 * time.Second
	// retryQuiet is how long the attempts must pause, at least, until their problem ends.
	retryQuiet = 4 * time.Second
)

// Retries is a series of a client's attempts that have failed. Its zero value has none. It is not safe
// for concurrent use.
type Retries struct {
	since, last time.Time
	pause       time.Duration // the longest between two of them
	count       int
}

// Note counts an attempt. After a pause of more than gap a new series begins.
func (r *Retries) Note(gap time.Duration) {
	now := time.Now()
	r.pause = max(r.pause, now.Sub(r.last))
	if r.pause > gap {
		*r = Retries{since: now}
	}
	r.last = now
	r.count++
}

// Lasting returns when the series began, if it is long enough to be a problem. It is over after twice
// its longest pause, or after gap.
func (r Retries) Lasting(gap time.Duration) (since time.Time, ok bool) {
	isOver := time.Since(r.last) > min(max(2*r.pause, retryQuiet), gap)
	return r.since, !isOver && time.Since(r.since) >= retryLimit && r.last.Sub(r.since) >= retryLimit/2
}

// Refusal is a reason to close a client that a person can remove. A client that meets it again and
// again is a problem. Refusals are compared by address.
type Refusal struct{ Cause, Next string }

func (r *Refusal) Error() string { return r.Cause + "; " + r.Next }

const (
	// refusalGap is the longest pause of a client that keeps trying. Pollers often wait for a minute.
	refusalGap = 70 * time.Second
	// minRefusals is how often a client must be turned away until that is a problem.
	minRefusals = 3
	// maxRefusedClients bounds the clients that are remembered: strangers may have any number of addresses.
	maxRefusedClients = 32
)

// refusalTracker knows the clients of a Port that met a Refusal lately. Its zero value works, and it is safe
// for concurrent use.
type refusalTracker struct {
	mu      sync.Mutex
	clients map[refusedClient]Retries
}

type refusedClient struct {
	host string // without the port, which changes with each attempt; empty: of a UNIX socket
	why  *Refusal
}

func (t *refusalTracker) note(from net.Addr, why *Refusal) {
	c := refusedClient{why: why}
	if tcp, ok := from.(*net.TCPAddr); ok {
		c.host = tcp.IP.String()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.clients == nil {
		t.clients = map[refusedClient]Retries{}
	}
	maps.DeleteFunc(t.clients, func(_ refusedClient, r Retries) bool { return time.Since(r.last) > refusalGap })
	if r, isKnown := t.clients[c]; isKnown || len(t.clients) < maxRefusedClients {
		r.Note(refusalGap)
		t.clients[c] = r
	}
}

// problem returns the problem of the client that has tried for the longest time, if there is one.
func (t *refusalTracker) problem() problem.Problem {
	t.mu.Lock()
	defer t.mu.Unlock()
	lasting := slices.DeleteFunc(slices.Collect(maps.Keys(t.clients)), func(c refusedClient) bool {
		_, ok := t.clients[c].Lasting(refusalGap)
		return !ok || t.clients[c].count < minRefusals
	})
	if len(lasting) == 0 {
		return problem.Problem{}
	}
	c := slices.MinFunc(lasting, func(a, b refusedClient) int {
		return cmp.Or(t.clients[a].since.Compare(t.clients[b].since), strings.Compare(a.host, b.host))
	})
	r, who := t.clients[c], "a client"
	if c.host != "" {
		who += " at " + c.host
	}
	return problem.Problem{
		Code: problem.ClientTurnedAway, Since: r.since, Next: c.why.Next,
		Cause: fmt.Sprintf("%s has waited %v and was refused %d times: %s", who, time.Since(r.since).Round(time.Second), r.count, c.why.Cause),
	}
}
