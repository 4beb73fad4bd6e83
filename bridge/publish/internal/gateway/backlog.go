package gateway

import "time"

const (
	// backlogStep is the shortest pause in reading that counts as a backlog. It is also how long the gateway has to
	// send the next part of one.
	backlogStep = 100 * time.Millisecond
	// maxPurge limits the time for discarding a backlog, because a very fast device looks like an endless one.
	maxPurge = 500 * time.Millisecond
)

// backlog tracks the old bytes that wait in the sockets of both hosts while the port is not read. Those at the
// gateway cannot be counted, but they arrive much faster than a serial line sends. Port.mu guards all fields.
type backlog struct {
	pausedSince time.Time // when the current pause in reading began; zero if there is none
	resumedAt   time.Time // when the last pause of at least backlogStep ended
	purges      int       // number of calls that are discarding
	discarded   int       // total bytes that they have discarded
}

// mayExist reports whether old bytes may be waiting, or still arriving.
func (b *backlog) mayExist() bool { return b.isLongPause() || time.Since(b.resumedAt) < maxPurge }

func (b *backlog) isLongPause() bool {
	return !b.pausedSince.IsZero() && time.Since(b.pausedSince) >= backlogStep
}

// filter returns the received bytes, or none of them during a purge.
func (b *backlog) filter(received []byte) []byte {
	if b.purges == 0 {
		return received
	}
	b.discarded += len(received)
	return received[:0]
}

// pauseLocked waits until receive may read the socket again. mu is held.
func (p *Port) pauseLocked() {
	b := &p.backlog
	b.pausedSince = time.Now()
	for p.err == nil && p.isBackloggedLocked() {
		p.changed.Wait()
	}

	if b.isLongPause() && b.purges == 0 {
		b.resumedAt = time.Now()
	}
	b.pausedSince = time.Time{}
}

// discardBacklogLocked drops the received bytes until less than a buffer arrives in one step. mu is held.
func (p *Port) discardBacklogLocked() {
	b := &p.backlog
	b.purges++
	defer func() { b.purges-- }()

	b.resumedAt = time.Time{}
	for began := time.Now(); p.err == nil && time.Since(began) < maxPurge; {
		before := b.discarded
		p.waitLocked(backlogStep, func() bool { return false })
		if b.discarded-before < bufferSize {
			return
		}
	}
}
