package gateway

import (
	"net"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/chans"
)

const (
	// watchInterval is how often a Port asks the kernel, while the gateway has not acknowledged everything.
	watchInterval = 50 * time.Millisecond
	// stallAfter is how long the gateway may acknowledge nothing until the way to it counts as stalled.
	stallAfter = 2 * time.Second
	// sameCommand is the time in which writes count as one command, which bounds the list of commands.
	sameCommand = 20 * time.Millisecond
)

// transit is what a Port knows of the bytes that the gateway has not acknowledged. Port.mu guards it.
type transit struct {
	commands     []command
	isAbortive   bool      // a close of the socket drops its bytes, also at a crash of this process
	acked        uint64    // bytes of the socket, at the last look
	waitingSince time.Time // since when bytes are under way and acked stands still; zero: none are
}

// command is a write that must reach the gateway before a time, or never.
type command struct {
	end uint64 // how many bytes the socket has taken after it; 0: it is not encoded yet
	due time.Time
}

// trackWriteLocked follows bytes that were added to out. mu is held.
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
	due := time.Now().Add(limit)
	if i := len(p.commands) - 1; i >= 0 && due.Sub(p.commands[i].due).Abs() < sameCommand {
		p.commands[i].end = 0
	} else {
		p.commands = append(p.commands, command{due: due})
	}
}

// emptyOutLocked empties out, whose bytes are encoded or dropped. mu is held.
func (p *Port) emptyOutLocked() {
	p.out = p.out[:0]
	for i := len(p.commands) - 1; i >= 0 && p.commands[i].end == 0; i-- {
		p.commands[i].end = p.sent + uint64(p.writing+len(p.wire))
	}
	if p.sent == 0 && p.writing+len(p.wire) == 0 {
		p.commands = nil // the socket has got none of them
	}
}

// pollAcksLocked asks the kernel what the gateway has acknowledged. If that ends a wait, it returns its length. A
// gateway that has closed its window does answer, so nothing waits for it. mu is held.
func (p *Port) pollAcksLocked() (waited time.Duration) {
	n, isFull := unacknowledged(p.conn, p.sent)
	acked, isWaiting := p.sent-uint64(n), n > 0 && !isFull
	if !p.waitingSince.IsZero() && (acked != p.acked || !isWaiting) {
		waited = time.Since(p.waitingSince)
		p.waitingSince = time.Time{}
	}
	p.acked = acked
	if isWaiting && p.waitingSince.IsZero() {
		p.waitingSince = time.Now()
	}
	p.commands = slices.DeleteFunc(p.commands, func(c command) bool { return c.end != 0 && c.end <= acked })
	return waited
}

// watch follows the written bytes until the connection ends.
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

// checkProgress looks at the socket after watchEvery. It resets the connection if a command is overdue, and reports a
// stall that has ended. It returns whether there is more to follow.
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
	isOverdue := p.err == nil && slices.ContainsFunc(p.commands, func(c command) bool { return time.Now().After(c.due) })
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

// IsStalled reports whether bytes wait for a gateway that has acknowledged nothing for some time.
func (p *Port) IsStalled() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.waitingSince.IsZero() && time.Since(p.waitingSince) >= stallAfter
}

// unacknowledged returns how many of the sent bytes that conn has taken have not reached the gateway yet, and
// whether the gateway has no room for them. A connection in memory says that itself.
func unacknowledged(conn net.Conn, sent uint64) (n int, isFull bool) {
	if c, ok := conn.(interface{ Unacknowledged() int }); ok {
		return int(min(uint64(c.Unacknowledged()), sent)), false
	}
	return askKernel(conn, sent)
}

// setLinger is net.TCPConn.SetLinger. Other sockets deliver each write at once.
func setLinger(conn net.Conn, seconds int) {
	if tcp, ok := conn.(interface{ SetLinger(int) error }); ok {
		_ = tcp.SetLinger(seconds) // fails only if the connection is closed
	}
}
