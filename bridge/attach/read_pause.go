package attach

import (
	"time"

	"github.com/serialspan/serialspan/bridge/use"
)

// readPause is a time in which nobody reads a tty, because the bytes of a closed application wait for
// the device. The next application may open the tty and write meanwhile.
type readPause struct {
	length time.Duration
	end    time.Time
}

// soonAfter is how soon after a pause the reader has noticed an open that happened during it.
const soonAfter = time.Second

func (p *readPause) endsNow(began time.Time) { p.length, p.end = time.Since(began), time.Now() }

// tell tells a new use that its first bytes may have waited.
func (p *readPause) tell(u *use.Use) {
	if time.Since(p.end) < soonAfter {
		u.NoteUnread(p.length)
	}
}
