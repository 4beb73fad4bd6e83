package use

import (
	"time"

	"github.com/serialspan/serialspan/bridge/internal/kernel/standstill"
	"github.com/serialspan/serialspan/bridge/internal/stream/age"
)

// This file supplies the stamps for callers of Send, who have no age.Source. Such a caller may be copying from a
// buffer that the use cannot examine. So the use assumes that a backlog arrives within these times.
const (
	// After a pause of this process, the backlog arrives within pauseBacklogTime.
	pauseBacklogTime = 100 * time.Millisecond
	// After NoteUnread, the backlog starts to arrive within backlogBegin. All of it then arrives within backlogTime.
	backlogBegin = time.Second
	backlogTime  = 50 * time.Millisecond
)

// Send is like SendStamped, for bytes that the caller has just written.
func (u *Use) Send(p []byte) error { return u.program.Send(p) }

// Send is like Use.Send, for this program.
func (p *Program) Send(b []byte) error {
	_, err := p.SendStamped(b, p.use.Stamp(p.notedWait()))
	return err
}

// Stamp returns the stamp of bytes that have waited for the given time, for a caller without an age.Source.
// Only the outages in that time count towards max_stale, and with dates also the wait for the first session.
func (u *Use) Stamp(waited time.Duration) age.Stamp {
	stamp := u.Clock.Now().Earlier(waited)
	datedAge := max(stamp.OutageAge(), u.waitedForOpen(waited))

	pause := u.reporter.Pauses.Last()
	mayBeFromPause := !pause.Ended.IsZero() && time.Since(pause.Ended)-waited <= pauseBacklogTime
	if mayBeFromPause {
		stamp = u.Clock.Now().Earlier(max(waited, time.Since(pause.Began)))
		datedAge = max(datedAge, stamp.OutageAge()-standstill.MaxLead)
	}
	return stamp.Dated(datedAge)
}

// NoteUnread records that the program's output has not been read for the last d. Modbus requests that were buffered
// during that time are treated as being d old. Call it before Send. It has no effect on SendStamped.
func (u *Use) NoteUnread(d time.Duration) {
	p := u.program
	p.mu.Lock()
	defer p.mu.Unlock()

	p.backlogAge = max(p.backlogAge, d)
	p.backlogEnd = time.Now().Add(backlogBegin)
}

// notedWait returns how long the bytes that are sent now have waited according to NoteUnread.
func (p *Program) notedWait() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()

	left := time.Until(p.backlogEnd)
	if left <= 0 {
		return 0
	}
	p.backlogEnd = time.Now().Add(min(left, backlogTime))
	return p.backlogAge
}
