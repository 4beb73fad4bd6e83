package ptyport

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/use"
)

// queuePrograms returns a backlog with three programs, which write "a", "b" and "c" at intervals of 10 s.
func queuePrograms(clock *age.Clock, lastCloses bool) *backlog {
	b := newBacklog()
	b.activate()
	for i, data := range []string{"a", "b", "c"} {
		if i > 0 {
			time.Sleep(10 * time.Second)
		}
		b.add(input{event: pty.Event{What: pty.Opened}, written: clock.Now()})
		b.add(input{data: []byte(data), written: clock.Now()})
		if data != "c" || lastCloses {
			b.add(input{event: pty.Event{What: pty.Closed}, written: clock.Now()})
		}
	}
	return b
}

// drain returns the bytes of a backlog, with "(" for each open and ")" for each close.
func drain(b *backlog) (all string) {
	marks := map[pty.EventKinds]string{pty.Opened: "(", pty.Closed: ")"}
	for in, ok := b.next(); ok; in, ok = b.next() {
		all += marks[in.event.What] + string(in.data)
	}
	return all
}

func TestBacklogExpiry(t *testing.T) {
	const never = time.Hour
	for name, c := range map[string]struct {
		outageAt, outageEnd, useEnd time.Duration
		lastCloses                  bool
		want                        string
		wantLost                    int
		wantWaited                  time.Duration
	}{
		"the outage lasts":                      {0, never, 22 * time.Second, false, "((b)(c", 1, 12 * time.Second},
		"the outage lasts, and all have closed": {0, never, 22 * time.Second, true, "((b(c)", 1, 12 * time.Second},
		"only the open program remains":         {0, never, time.Minute, false, "(((c", 2, 40 * time.Second},
		"a job drains long after the outage":    {0, 30 * time.Second, time.Minute, true, "(((c)", 2, 40 * time.Second},
		"a job was queued before the outage":    {5 * time.Second, 21 * time.Second, time.Minute, false, "(a(b(c", 0, time.Minute},
		"the outage was short":                  {0, 14 * time.Second, time.Minute, true, "(a(b(c)", 0, time.Minute},
		"there was no outage":                   {never, never, time.Minute, true, "(a(b(c)", 0, time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				clock, useEnd := age.NewClock(func() time.Duration { return 0 }), time.After(c.useEnd)
				defer time.AfterFunc(c.outageAt, func() { clock.BeginOutage(0) }).Stop()
				defer time.AfterFunc(c.outageEnd, clock.EndOutage).Stop()
				b := queuePrograms(clock, c.lastCloses)
				<-useEnd

				expired := b.dropExpired(use.ExitRule{Wait: 15 * time.Second, Hold: time.Hour})
				lost, waited := expired.size, expired.othersWaited
				if c.outageAt < c.useEnd && c.useEnd < c.outageEnd {
					b.separateOpenProgram()
				}
				if got := drain(b); got != c.want || b.size != 0 {
					t.Errorf("the backlog had %q and ends with the size %d, want %q and 0", got, b.size, c.want)
				}
				if lost != c.wantLost || waited != c.wantWaited {
					t.Errorf("%d bytes were dropped, and the rest has waited %v, want %d and %v", lost, waited, c.wantLost, c.wantWaited)
				}
			})
		})
	}
}

func TestListenerInTheBacklog(t *testing.T) {
	opened, closed := pty.Event{What: pty.Opened}, pty.Event{What: pty.Closed}
	for name, c := range map[string]struct {
		opensAfter   time.Duration // from the script's command
		then         input
		outage       time.Duration // from the listener's open
		want         string
		wantListened bool
		wantHangUp   bool
	}{
		"it waits":              {opensAfter: 14 * time.Second, outage: time.Minute, want: "(start(", wantListened: true},
		"it has set its line":   {then: input{event: pty.Event{What: pty.LineChanged}}, outage: time.Minute, want: "(start(", wantListened: true},
		"the hold time expires": {outage: time.Hour, want: "((", wantListened: true, wantHangUp: true},
		"it came too late":      {opensAfter: 15 * time.Second, outage: time.Hour, want: "((", wantListened: true},
		"it has written":        {then: input{data: []byte("?")}, outage: time.Hour, want: "((?"},
		"it has closed":         {then: input{event: closed}, outage: time.Hour, want: "(()"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				clock, b := age.NewClock(func() time.Duration { return 0 }), newBacklog()
				clock.BeginOutage(0)
				b.activate()
				add := func(inputs ...input) {
					for _, in := range inputs {
						in.written = clock.Now()
						b.add(in)
					}
				}

				add(input{event: opened}, input{data: []byte("start")}, input{event: closed})
				time.Sleep(c.opensAfter)
				add(input{event: opened}, c.then)
				time.Sleep(c.outage)

				rule := use.ExitRule{Wait: 15 * time.Second, Hold: time.Hour, ReadFor: b.readFor()}
				expired := b.dropExpired(rule)
				if got := drain(b); got != c.want || (rule.ReadFor == c.outage) != c.wantListened || expired.hadReplyReader != c.wantHangUp {
					t.Errorf("got the backlog %q, a listener for %v and a hang-up: %v; want %q, a listener: %v and %v",
						got, rule.ReadFor, expired.hadReplyReader, c.want, c.wantListened, c.wantHangUp)
				}
			})
		})
	}
}

// Three jobs have waited a minute behind a long one when their printer is disconnected.
func TestQueuedJobsAfterAnInterruption(t *testing.T) {
	for name, c := range map[string]struct {
		lasts      time.Duration
		hasGateway bool
		want       string
	}{
		"a replug":    {lasts: 14 * time.Second, want: "(a(b(c)"},
		"a power cut": {lasts: 15 * time.Second, want: "((()"},
		"a gateway may have been silent before its reset": {lasts: time.Second, hasGateway: true, want: "((()"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				clock := age.NewClock(func() time.Duration { return 0 })
				b := queuePrograms(clock, true)
				time.Sleep(time.Minute)
				clock.BeginOutage(0)
				time.Sleep(c.lasts)
				clock.EndOutage()
				time.Sleep(time.Minute)

				b.dropExpired(use.ExitRule{Wait: 15 * time.Second, Hold: time.Hour, IsPrinter: true, HasGateway: c.hasGateway, Present: time.Minute})
				if got := drain(b); got != c.want {
					t.Errorf("the backlog had %q, want %q", got, c.want)
				}
			})
		})
	}
}
