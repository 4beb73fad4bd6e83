package link

import "time"

// stuckCheck is when to look for a silent peer again, while a blocked write delays frames
// that are due.
const stuckCheck = 500 * time.Millisecond

// schedule starts to send the frames that are due, and sets the timer for the others. mu is held.
func (l *Link) schedule(now time.Duration) {
	if l.end.Due(now) {
		l.flushSoonLocked()
	}
	l.setTimer(now)
}

// setTimer makes tick run at session.End.Wake. If the timer is set to an earlier time, it
// stays: one needless tick costs less than setting the timer with each frame. mu is held.
func (l *Link) setTimer(now time.Duration) {
	if l.conn == nil || l.closed {
		return
	}
	l.followRoundTrip(now)
	at := l.end.Wake()
	if at <= now {
		at = now + stuckCheck
	}
	if l.wake != 0 && l.wake <= at {
		return
	}
	wait := at - now
	l.wake = at
	if l.timer == nil {
		l.timer = time.AfterFunc(wait, l.tick)
	} else {
		l.timer.Reset(wait)
	}
}

// tick sends ACKs and PINGs that are due, and closes a silent stream. It runs on the timer's
// goroutine.
func (l *Link) tick() {
	l.mu.Lock()
	l.wake = 0
	if l.closed || l.conn == nil {
		l.mu.Unlock()
		return
	}
	now := l.now()
	l.followRoundTrip(now)
	l.askGap()
	if l.isSilent(now) {
		conn := l.conn
		l.silent = true
		l.mu.Unlock()
		_ = conn.Close() // its reader notices, and Serve returns the reason
		return
	}
	l.schedule(now)
	l.mu.Unlock()
}
