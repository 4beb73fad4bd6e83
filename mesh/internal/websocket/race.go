package websocket

import (
	"cmp"
	"context"
	"sync"
	"time"

	ws "github.com/coder/websocket"
)

// While a program waits, a dial begins every urgentEvery. A host that is off does not refuse, and TCP repeats
// its SYN ever more rarely. So the new dial runs beside those that have no answer yet.
const urgentEvery = 2 * time.Second

// Need is what the caller of Dial knows about a URL.
type Need struct {
	// IsUrgent says that a program waits for the link. It counts for urgentFor.
	IsUrgent bool
	// RoundTrip is the latest one to the member there; 0: it is not known.
	RoundTrip time.Duration
}

// urgentFor is how long Need.IsUrgent counts; the caller repeats it every second.
const urgentFor = 3 * time.Second

// SetNeed makes the times for a URL follow n. Call it before Dial.
func (l *Links) SetNeed(url string, n Need) {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.targets[AddrOf(url)]
	if t == nil {
		return
	}
	if n.RoundTrip > 0 {
		t.roundTrip = n.RoundTrip
	}
	if n.IsUrgent {
		t.urgentUntil = l.now() + urgentFor
		t.notBefore = min(t.notBefore, t.dialledAt+urgentEvery)
	}
}

// currentNeed returns whether a program waits for a link that is being dialled, and the round trip to its target.
func (l *Links) currentNeed(k *link) Need {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.targets[k.addr]
	return Need{IsUrgent: l.now() < t.urgentUntil, RoundTrip: t.roundTrip}
}

// race opens the WebSocket of a link. Of several dials the first that gets an answer decides.
func (l *Links) race(ctx context.Context, k *link) (*ws.Conn, error) {
	type result struct {
		conn *ws.Conn
		took time.Duration
		err  error
	}
	var dials sync.WaitGroup
	defer dials.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results, last := make(chan result), l.now()
	dial := func() {
		began := l.now()
		conn, err := connect(ctx, l.cfg.Dial, k.remote, l.cfg.DialKeys(), l.onPing(k), l.currentNeed(k).RoundTrip)
		select {
		case results <- result{conn, l.now() - began, err}:
		case <-ctx.Done():
			if conn != nil {
				_ = conn.CloseNow()
			}
		}
	}
	dials.Go(dial)
	ticker := time.NewTicker(urgentEvery / 4)
	defer ticker.Stop()
	for running := 1; ; {
		select {
		case r := <-results:
			running--
			if r.err == nil {
				l.opened(k, r.took)
			} else if running > 0 && r.took >= dialTimeout {
				l.timedOut(k, r.err)
				continue
			}
			return r.conn, r.err
		case <-ticker.C:
			if n := l.currentNeed(k); n.IsUrgent && l.now()-last >= urgentEvery+dialRoundTrips*n.RoundTrip {
				running++
				last = l.now()
				dials.Go(dial)
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// opened notes how long a dial took.
func (l *Links) opened(k *link, took time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.targets[k.addr]
	t.isDialling = false
	t.roundTrip = cmp.Or(t.roundTrip, took/dialRoundTrips)
}

// timedOut notes the error of a dial while later ones go on.
func (l *Links) timedOut(k *link, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.targets[k.addr].err = err
}
