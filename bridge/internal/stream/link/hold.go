package link

import (
	"net"
	"time"
)

// hold limits how long a session may be without a stream. The zero value has no limit. Consumers
// (package use) leave it at that, because they measure this time themselves, across several sessions.
type hold struct {
	limit    time.Duration
	onExpiry func()
	since    time.Time   // when the hold time started
	timer    *time.Timer // nil if there is no limit
}

// Hold limits how long the session may be without a stream. When the limit expires, the link calls
// onExpiry on a separate goroutine. If there is no stream now, the time starts with this call. Close
// cancels the timer.
func (l *Owner) Hold(limit time.Duration, onExpiry func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hold.limit = limit
	l.hold.onExpiry = onExpiry
	if l.hold.timer == nil {
		l.hold.timer = time.AfterFunc(limit, l.holdExpired)
	}
	if l.conn == nil {
		l.setStream(nil)
	}
}

// ChangeHold replaces the limit that Hold has set. Unlike Hold, it does not restart the time, so a shorter limit can
// expire immediately.
func (l *Owner) ChangeHold(limit time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()

	h := &l.hold
	h.limit = limit
	if l.conn == nil && !l.closed {
		h.timer.Reset(limit - time.Since(h.since))
		l.changed.Broadcast() // the buffer of a blocked Send may now grow
	}
}

// HeldFor returns how long the hold time has been running. Call it only while there is no stream.
func (l *Owner) HeldFor() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Since(l.hold.since)
}

// setStream sets the current stream, which may be nil, and starts or stops the hold timer. No other
// function may change l.conn. mu is held.
func (l *Link) setStream(conn net.Conn) {
	l.conn = conn
	if conn == nil {
		l.end.Disconnect()
	}
	switch h := &l.hold; {
	case h.timer == nil:
	case conn != nil || l.closed:
		h.timer.Stop()
	default:
		h.since = time.Now()
		h.timer.Reset(h.limit)
	}
}

// holdExpired calls onExpiry if the hold time has really expired. It runs on the timer's goroutine.
func (l *Link) holdExpired() {
	l.mu.Lock()
	// While the timer fired, setStream may have set a stream or restarted the hold time.
	lapsed := l.conn == nil && !l.closed && time.Since(l.hold.since) >= l.hold.limit
	onExpiry := l.hold.onExpiry
	l.mu.Unlock()
	if lapsed {
		onExpiry()
	}
}
