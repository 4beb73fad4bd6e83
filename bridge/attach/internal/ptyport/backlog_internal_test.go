package ptyport

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/age"
	"github.com/serialspan/serialspan/bridge/internal/pty"
)

// Three programs write "a", "b" and "c" at 0, 10 and 20 s, and the Use before them ends at 22 s.
func TestBacklogDropsExpiredPrograms(t *testing.T) {
	const never = time.Hour
	for name, c := range map[string]struct {
		outageAt   time.Duration
		isInOutage bool
		lastCloses bool
		want       string
		wantWaited time.Duration
	}{
		"the outage lasts":                      {isInOutage: true, want: "c", wantWaited: 2 * time.Second},
		"the outage lasts, and all have closed": {isInOutage: true, lastCloses: true, want: "c", wantWaited: 2 * time.Second},
		"the outage is over":                    {want: "bc", wantWaited: 12 * time.Second},
		"a job was queued before the outage":    {outageAt: 5 * time.Second, want: "abc", wantWaited: 22 * time.Second},
		"there was no outage":                   {outageAt: never, lastCloses: true, want: "abc", wantWaited: 22 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				clock := age.NewClock(func() time.Duration { return 0 })
				defer time.AfterFunc(c.outageAt, func() { clock.BeginOutage(0) }).Stop()
				b := newBacklog()
				b.activate()
				for _, data := range []string{"a", "b", "c"} {
					b.add(input{event: pty.Event{What: pty.Opened}, written: clock.Now()})
					b.add(input{data: []byte(data), written: clock.Now()})
					if data != "c" || c.lastCloses {
						b.add(input{event: pty.Event{What: pty.Closed}, written: clock.Now()})
					}
					if data != "c" {
						time.Sleep(10 * time.Second)
					}
				}
				time.Sleep(2 * time.Second)

				dropped, waited := b.dropExpired(expiry{limit: 15 * time.Second, isInOutage: c.isInOutage})
				got, opens := "", 0
				for in, ok := b.next(); ok; in, ok = b.next() {
					got += string(in.data)
					if in.isOpen() {
						opens++
					}
				}
				if got != c.want || dropped != 3-len(c.want) || waited != c.wantWaited {
					t.Errorf("kept %q after a wait of %v and dropped %d bytes, want %q and %v", got, waited, dropped, c.want, c.wantWaited)
				}
				if opens != 3 || b.size != 0 {
					t.Errorf("the backlog had %d opens and ends with the size %d, want 3 and 0", opens, b.size)
				}
			})
		})
	}
}
