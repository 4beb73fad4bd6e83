package websocket

import (
	"cmp"
	"context"
	"sync"
	"time"

	ws "github.com/coder/websocket"
)

// While a program is waiting for a link, a new dial starts every urgentEvery, in parallel with earlier
// dials that have had no response. A host that is switched off does not refuse the connection, and TCP
// retransmits its SYN at ever longer intervals.
const urgentEvery = 2 * time.Second

// Need is the information with which the caller of Dial adjusts the timing for a URL.
type Need struct {
	// IsUrgent means that a program is waiting for the link. It stays in effect for urgentFor.
	IsUrgent bool
	// RoundTrip is the latest round-trip time to the member at the URL, or 0 if it is unknown.
	RoundTrip time.Duration
}

// urgentFor is how long Need.IsUrgent stays in effect. The caller renews it every second.
const urgentFor = 3 * time.Second

// SetNeed adjusts the timeouts and the retry interval for a URL. Call it before Dial.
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

// currentNeed returns the Need that is in effect for a link that is being dialled.
func (l *Links) currentNeed(k *link) Need {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.targets[k.addr]
	return Need{IsUrgent: l.now() < t.urgentUntil, RoundTrip: t.roundTrip}
}

// race opens the WebSocket for a link. It may run several dials in parallel, and returns the result of
// the first one that gets a response.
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

// opened records that a dial has succeeded. If the round-trip time is unknown, it estimates it from the
// duration of the dial.
func (l *Links) opened(k *link, took time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.targets[k.addr]
	t.isDialling = false
	t.roundTrip = cmp.Or(t.roundTrip, took/dialRoundTrips)
}

// timedOut records the error of a dial that timed out while later dials are still running.
func (l *Links) timedOut(k *link, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.targets[k.addr].err = err
}
