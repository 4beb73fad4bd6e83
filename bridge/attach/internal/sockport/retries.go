package sockport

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
	// retryLimit is how long a client's attempts must keep failing before they are reported as a problem.
	retryLimit = 20 * time.Second
	// retryQuiet is the minimum time without attempts after which the problem is cleared.
	retryQuiet = 4 * time.Second
)

// Retries tracks a series of failed attempts by a client. The zero value is an empty series. It is not
// safe for concurrent use.
type Retries struct {
	since, last time.Time
	pause       time.Duration // the longest interval between two attempts of the series
	count       int
}

// Note records an attempt. It starts a new series if the previous attempt was more than gap ago.
func (r *Retries) Note(gap time.Duration) {
	now := time.Now()
	r.pause = max(r.pause, now.Sub(r.last))
	if r.pause > gap {
		*r = Retries{since: now}
	}
	r.last = now
	r.count++
}

// Lasting returns when the series began, and whether it is still going on and has lasted long enough to
// be a problem. A series is over when there has been no attempt for twice its longest pause. That time
// is at least retryQuiet, and at most gap.
func (r Retries) Lasting(gap time.Duration) (since time.Time, ok bool) {
	isOver := time.Since(r.last) > min(max(2*r.pause, retryQuiet), gap)
	return r.since, !isOver && time.Since(r.since) >= retryLimit && r.last.Sub(r.since) >= retryLimit/2
}

// Refusal is a reason for refusing a client that the operator can fix. If the same client keeps being
// refused for it, the Port reports a problem. Refusals are compared by pointer.
type Refusal struct{ Cause, Next string }

func (r *Refusal) Error() string { return r.Cause + "; " + r.Next }

// Advice implements problem.Adviser.
func (r *Refusal) Advice() string { return r.Next }

const (
	// refusalGap is the longest pause between two attempts of the same series. Clients that poll often
	// wait for a minute.
	refusalGap = 70 * time.Second
	// minRefusals is how many times a client must be refused before that is reported as a problem.
	minRefusals = 3
	// maxRefusedClients limits the number of clients that are tracked, because unknown clients can
	// connect from any number of addresses.
	maxRefusedClients = 32
)

// refusalTracker tracks the clients that a Port has recently refused with a Refusal. The zero value is
// ready to use, and it is safe for concurrent use.
type refusalTracker struct {
	mu      sync.Mutex
	clients map[refusedClient]Retries
}

type refusedClient struct {
	// host is the client's IP address, or empty for a UNIX socket. The port is left out, because it
	// changes with each attempt.
	host string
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

// problem returns a problem for the client that has been refused for the longest time. It returns the
// zero value if no client has been refused for long enough.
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
