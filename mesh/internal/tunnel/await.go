package tunnel

import (
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// AnswerWithin is how long a peer may be silent after Await, before Config.Unanswered is called.
const AnswerWithin = 250 * time.Millisecond

// awaited is the wait for a sign of life from a peer. While the peer answers, it costs one timer
// in each AnswerWithin and wakes nothing else.
type awaited struct {
	since atomic.Int64 // the first Await after the peer was last heard; 0: none
	timed atomic.Bool  // a timer runs
}

// Await says that data goes to a peer which acknowledges it at once. It does not block.
func (t *Tunnel) Await(id identity.NodeID) {
	peer := t.peer(id)
	if peer == nil {
		return
	}
	peer.awaited.since.CompareAndSwap(0, int64(max(t.now(), 1)))
	if !peer.awaited.timed.Swap(true) {
		time.AfterFunc(AnswerWithin, func() { t.checkAnswer(peer) })
	}
}

// Answered ends the wait of Await: the peer has answered a probe.
func (t *Tunnel) Answered(id identity.NodeID) {
	if peer := t.peer(id); peer != nil {
		peer.awaited.since.Store(0)
	}
}

// hear notes that a datagram has come from the peer.
func (p *peer) hear(now time.Duration) {
	p.heard.Store(int64(now))
	p.awaited.since.Store(0)
}

// checkAnswer runs on the timer's goroutine.
func (t *Tunnel) checkAnswer(peer *peer) {
	peer.awaited.timed.Store(false)
	since := time.Duration(peer.awaited.since.Load())
	switch left := since + AnswerWithin - t.now(); {
	case since == 0:
	case left <= 0:
		t.cfg.Unanswered(peer.id, since)
	case !peer.awaited.timed.Swap(true):
		time.AfterFunc(left, func() { t.checkAnswer(peer) })
	}
}
