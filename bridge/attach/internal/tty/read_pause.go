package tty

import (
	"time"

	"github.com/serialspan/serialspan/bridge/use"
)

// ReadPause records a period in which the attachment did not read the tty, because it was still
// delivering the bytes of a program that had closed it. The next program may open the tty and write
// during that period.
type ReadPause struct {
	length time.Duration
	end    time.Time
}

// noticeWindow is how long the reader may take after a pause to notice an open that happened during the pause.
const noticeWindow = time.Second

// EndsNow records a pause that lasted from began until now.
func (p *ReadPause) EndsNow(began time.Time) {
	p.length = time.Since(began)
	p.end = time.Now()
}

// UnreadSince returns the value of local.UseSpec.UnreadSince for a Use that begins now. That is the
// start of the pause if the pause has just ended, and zero otherwise.
func (p *ReadPause) UnreadSince() time.Time {
	if time.Since(p.end) >= noticeWindow {
		return time.Time{}
	}
	return p.end.Add(-p.length)
}

// ReportTo tells a new Use how long its first bytes may have been waiting, if the pause has just ended.
func (p *ReadPause) ReportTo(u *use.Use) {
	if time.Since(p.end) < noticeWindow {
		u.NoteUnread(p.length)
	}
}
