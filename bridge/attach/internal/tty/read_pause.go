package tty

import (
	"time"

	"github.com/serialspan/serialspan/bridge/use"
)

// ReadPause is a time in which nobody reads a tty, because the bytes of a closed application wait for
// the device. The next application may open the tty and write meanwhile.
type ReadPause struct {
	length time.Duration
	end    time.Time
}

// noticeWindow is how soon after a pause the reader has noticed an open that happened during it.
const noticeWindow = time.Second

// EndsNow notes a pause from began until now.
func (p *ReadPause) EndsNow(began time.Time) {
	p.length = time.Since(began)
	p.end = time.Now()
}

// UnreadSince returns local.Application.UnreadSince for a use that begins now.
func (p *ReadPause) UnreadSince() time.Time {
	if time.Since(p.end) >= noticeWindow {
		return time.Time{}
	}
	return p.end.Add(-p.length)
}

// ReportTo tells a new use that its first bytes may have waited.
func (p *ReadPause) ReportTo(u *use.Use) {
	if time.Since(p.end) < noticeWindow {
		u.NoteUnread(p.length)
	}
}
