package use_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
)

// oneShot is a program that opens a PTY, sends one request, and closes it.
type oneShot struct {
	request []byte
	began   time.Time
	served  chan *program
	closed  chan time.Time
}

// serveInTurn gives each program its session once the previous one has ended, as the reader of a PTY does.
func (s *site) serveInTurn(queue <-chan oneShot) {
	for shot := range queue {
		p := s.open("pty")
		stamp := p.use.Clock.Now()
		_, _ = p.use.SendStamped(shot.request, stamp.Earlier(time.Since(shot.began)))
		shot.served <- p

		closedAt := <-shot.closed
		p.use.NoteClosedAt(p.use.Clock.Now().Earlier(time.Since(closedAt)))
		p.use.Finish(30*time.Second, nil)
	}
}

// The wait for a late response delays the next program. It must not read that response, and the delay must die out.
func TestOneShotPollersCatchUp(t *testing.T) {
	const ms = time.Millisecond
	for _, scene := range []struct {
		roundTrip, timeout, think, rest time.Duration
		absent                          int
	}{
		{150 * ms, time.Second, 20 * ms, 20 * ms, 3},
		{300 * ms, 2 * time.Second, 20 * ms, 20 * ms, 3},
		{300 * ms, time.Second, 300 * ms, time.Second, 0},
	} {
		onSite(t, profile.Rule{}, modbusUnit, func(t *testing.T, s *site) {
			s.setRoundTrip(scene.roundTrip)
			s.setThink(scene.think)
			queue := make(chan oneShot, 1000)
			defer close(queue)
			s.Running.Go(func() { s.serveInTurn(queue) })

			ask := func(address uint16) (got []byte) {
				shot := oneShot{request(3, address), time.Now(), make(chan *program, 1), make(chan time.Time, 1)}
				queue <- shot
				select {
				case p := <-shot.served:
					got = p.read(7, scene.timeout-time.Since(shot.began))
				case <-time.After(scene.timeout):
				}
				shot.closed <- time.Now()
				time.Sleep(scene.rest)
				return got
			}

			const cycles = 40
			time.AfterFunc(10*time.Second, func() { s.outage(3 * time.Second) })
			for cycle := range uint16(cycles) {
				for range scene.absent {
					ask(absentRegister)
				}
				got := ask(cycle)
				if !bytes.Equal(got, value(cycle)) && (len(got) == 7 || cycle >= cycles*3/4) {
					t.Fatalf("%+v: cycle %d read % x, want % x", scene, cycle, got, value(cycle))
				}
			}
		})
	}
}
