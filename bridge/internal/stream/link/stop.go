package link

import (
	"context"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// StopSending prepares a consumer's clean stop. It lets the program finish its current command, and waits until the
// owner has acknowledged it. Later commands stay in the buffer. StopSending blocks for about a second at most, and
// not at all without a stream, or if the session has no dates.
func (l *Consumer) StopSending() {
	l.mu.Lock()
	longest := l.end.BeginStop(l.now())
	l.mu.Unlock()
	if longest == 0 {
		return
	}

	ctx, cancel := context.WithTimeout(context.Background(), longest)
	defer cancel()
	offset := l.awaitCommandEnd(ctx)

	l.mu.Lock()
	if l.end.Acknowledged() < offset {
		l.end.Ping() // the ACK then comes with the PONG
		l.flushSoonLocked()
	}
	l.mu.Unlock()
	_ = l.await(ctx, func() bool { return l.conn == nil || l.end.Acknowledged() >= offset })
}

// awaitCommandEnd waits until the program's current command is complete, and returns the offset after it.
func (l *Consumer) awaitCommandEnd(ctx context.Context) uint64 {
	for {
		l.mu.Lock()
		at, offset := l.end.StopsAt()
		left, hasStream := at-l.now(), l.conn != nil
		l.mu.Unlock()
		if left < 0 || !hasStream || ctx.Err() != nil {
			return offset
		}

		<-time.After(left + time.Millisecond)
	}
}

// StopReceiving prepares an owner's clean stop, if the consumer dates its commands. It waits until the current
// command has arrived, and then ends delivery. Close then tells the consumer exactly which bytes were delivered.
func (l *Owner) StopReceiving() {
	l.mu.Lock()
	d := &l.deadlines
	isBeginning := l.conn == nil && !l.hasReceived // its ACCEPT may be on the way, and EARLY frames may be waiting
	isSupported := isBeginning || (l.end.ReportsClock() && l.conn != nil)
	d.isStopping = isSupported
	var left time.Duration
	if d.hasCommand {
		left = d.commandAt + session.MaxBurst + session.BurstPause - l.now()
	}
	l.mu.Unlock()
	if !isSupported {
		return
	}

	<-time.After(left)
	l.delivering.Lock()
	defer l.delivering.Unlock()
	l.out.stop()

	l.mu.Lock()
	defer l.mu.Unlock()
	l.isAckFinal = true
}

// SettleUnsent must be called before bytes of the given age are sent. See session.SettleUnsent.
func (l *Consumer) SettleUnsent(age time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.sleep.addTo(l.end)
	session.SettleUnsent(l.end, l.now()-age)
}

// CanMove reports whether a closed link has bytes that certainly have not reached the device. See session.End.CanMove.
func (l *Consumer) CanMove(limit time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.sleep.addTo(l.end)
	return l.end.CanMove(l.now(), limit)
}

// MoveTo passes those bytes on to the link of the next session, and returns their number.
func (l *Consumer) MoveTo(next *Consumer) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	next.mu.Lock()
	defer next.mu.Unlock()

	l.hasMoved = true
	return l.end.MoveTo(l.now(), next.end, next.now())
}

// Follow makes a new link continue the last command of a closed one. See session.End.Follow.
func (l *Consumer) Follow(closed *Consumer, isLost bool) {
	closed.mu.Lock()
	defer closed.mu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.end.Follow(l.now(), closed.end, closed.now(), isLost)
}

// IsClosed reports whether Close was called.
func (l *Consumer) IsClosed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.closed && !l.suspended
}

// HasMoved reports whether MoveTo was called.
func (l *Consumer) HasMoved() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.hasMoved
}
