package gateway

import (
	"net"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/chans"
)

const (
	// watchInterval is how often a Port polls the kernel while bytes are unacknowledged.
	watchInterval = 50 * time.Millisecond
	// stallAfter is how long the gateway may acknowledge nothing before the connection counts as
	// stalled.
	stallAfter = 2 * time.Second
	// Writes that are less than sameCommand apart count as one command. This keeps the list
	// of commands short.
	sameCommand = 20 * time.Millisecond
)

// transit tracks the bytes that the gateway has not acknowledged. Port.mu guards it.
type transit struct {
	commands     []command
	isAbortive   bool      // closing the socket discards its unsent bytes, even if this process crashes
	acked        uint64    // total bytes that the gateway had acknowledged at the last poll
	progressAt   time.Time // the last poll at which acked had grown, or the gateway's window was closed
	waitingSince time.Time // since when bytes are in flight and acked has not grown; zero if none are waiting
}

// command is a write that must not reach the gateway after an outage of the duration limit.
type command struct {
	end     uint64 // offset in the socket's stream after its last byte; 0 if it is not encoded yet
	written time.Time
	limit   time.Duration
}

// isOverdue reports whether the gateway has acknowledged nothing for the limit of c, although it had room. A gateway
// that waits for a slow device is not overdue.
func (t *transit) isOverdue(c command) bool {
	return min(time.Since(c.written), time.Since(t.progressAt)) > c.limit
}

// trackWriteLocked starts tracking bytes that were just added to p.out. mu is held.
func (p *Port) trackWriteLocked(b []byte) {
	chans.Signal(p.written)
	if p.limitOf == nil {
		return
	}
	limit := p.limitOf(b)
	if limit == 0 {
		return
	}
	if !p.isAbortive {
		p.isAbortive = true
		setLinger(p.conn, 0)
	}
	if i := len(p.commands) - 1; i >= 0 && p.commands[i].limit == limit && time.Since(p.commands[i].written) < sameCommand {
		p.commands[i].end = 0
	} else {
		p.commands = append(p.commands, command{written: time.Now(), limit: limit})
	}
}

// emptyOutLocked clears p.out after its bytes were encoded or dropped, and sets the end offsets of
// their commands. mu is held.
func (p *Port) emptyOutLocked() {
	p.out = p.out[:0]
	for i := len(p.commands) - 1; i >= 0 && p.commands[i].end == 0; i-- {
		p.commands[i].end = p.sent + uint64(p.writing+len(p.wire))
	}
	if p.sent == 0 && p.writing+len(p.wire) == 0 {
		p.commands = nil // all commands were dropped before any byte reached the socket
	}
}

// pollAcksLocked asks the kernel what the gateway has acknowledged. If this ends a wait for an
// acknowledgement, it returns how long the wait lasted. A gateway that has closed its TCP window is
// still responding, so that time does not count as a wait. mu is held.
func (p *Port) pollAcksLocked() (waited time.Duration) {
	n, isFull := unacknowledged(p.conn, p.sent)
	acked, isWaiting := p.sent-uint64(n), n > 0 && !isFull
	if !p.waitingSince.IsZero() && (acked != p.acked || !isWaiting) {
		waited = time.Since(p.waitingSince)
		p.waitingSince = time.Time{}
	}
	if acked != p.acked || isFull || p.isSuspendedLocked() {
		p.progressAt = time.Now()
	}
	p.acked = acked
	if isWaiting && p.waitingSince.IsZero() {
		p.waitingSince = time.Now()
	}
	p.commands = slices.DeleteFunc(p.commands, func(c command) bool { return c.end != 0 && c.end <= acked })
	return waited
}

// watch tracks the acknowledgement of written bytes, until the connection ends.
func (p *Port) watch() {
	for {
		select {
		case <-p.written:
			for p.checkProgress() {
			}
		case <-p.ended:
			return
		}
	}
}

// checkProgress waits for watchInterval and then polls the socket. It resets the connection if a
// command is overdue, and reports a stall that has ended. It returns true if it must be called again.
func (p *Port) checkProgress() bool {
	select {
	case <-time.After(watchInterval):
	case <-p.ended:
	}

	p.mu.Lock()
	var waited time.Duration
	if p.err == nil {
		waited = p.pollAcksLocked()
	}
	isOverdue := p.err == nil && slices.ContainsFunc(p.commands, p.isOverdue)
	isOver := p.err != nil || isOverdue
	if isOver && !p.waitingSince.IsZero() {
		waited = time.Since(p.waitingSince)
		p.waitingSince = time.Time{}
	}
	isBusy := len(p.out)+len(p.wire)+p.writing > 0 || p.acked < p.sent
	p.changed.Broadcast()
	p.mu.Unlock()

	isStall := waited >= stallAfter || (isOverdue && waited > 0)
	if p.onStall != nil && isStall {
		p.onStall(waited, isOverdue)
	}
	if isOverdue {
		p.Reset()
	}
	return isBusy && !isOver
}

// IsStalled reports whether bytes are in flight, and the gateway has acknowledged nothing for
// stallAfter.
func (p *Port) IsStalled() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.waitingSince.IsZero() && time.Since(p.waitingSince) >= stallAfter
}

// unacknowledged returns how many of the bytes written to conn have not reached the gateway yet, and
// whether the gateway's TCP window is full. sent is the total written. An in-memory connection reports
// the number itself.
func unacknowledged(conn net.Conn, sent uint64) (n int, isFull bool) {
	if c, ok := conn.(interface{ Unacknowledged() int }); ok {
		return int(min(uint64(c.Unacknowledged()), sent)), false
	}
	return askKernel(conn, sent)
}

// setLinger calls SetLinger if conn has that method. Other sockets do not need it, because they deliver
// each write immediately.
func setLinger(conn net.Conn, seconds int) {
	if tcp, ok := conn.(interface{ SetLinger(int) error }); ok {
		_ = tcp.SetLinger(seconds) // fails only if the connection is closed
	}
}
