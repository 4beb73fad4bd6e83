package standstill

import (
	"testing"
	"testing/synctest"
	"time"
)

// pause keeps the timer from firing, as a stopped process does.
func (p *Pulse) pause(d time.Duration) {
	p.timer.Stop()
	time.Sleep(d)
	p.timer.Reset(0)
}

func TestPulse(t *testing.T) {
	const interval, pause = 50 * time.Millisecond, 300 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		var p Pulse
		want := func(when string, isMissed bool) {
			t.Helper()
			synctest.Wait()
			if got := p.Missed(); (got >= pause) != isMissed || (got > 0) != isMissed {
				t.Errorf("%s: missed %v, want the pause: %t", when, got, isMissed)
			}
		}

		want("before the start", false)
		p.Start(interval, 2*time.Second)
		time.Sleep(time.Second + interval/2)
		want("without a pause", false)
		p.pause(interval / 5)
		want("after a late tick", false)
		p.pause(pause)
		want("after a pause", true)
		time.Sleep(interval)
		want("an interval later", false)

		time.Sleep(time.Second)
		if p.timer.Stop() {
			t.Error("the timer still runs after the end")
		}
		p.Start(interval, time.Second)
		p.Stop()
		time.Sleep(pause)
		want("after Stop", false)
	})
}

func TestPulseOverstatesByAtMostAnInterval(t *testing.T) {
	const interval, pause, step = 75 * time.Millisecond, 400 * time.Millisecond, 10 * time.Millisecond
	for sinceTick := step; sinceTick < interval; sinceTick += step {
		synctest.Test(t, func(t *testing.T) {
			var p Pulse
			p.Start(interval, time.Minute)
			defer p.Stop()
			want := func(when string) {
				t.Helper()
				if got := p.Missed(); got != sinceTick+pause {
					t.Errorf("pause %v after a tick, %s: missed %v, want %v", sinceTick, when, got, sinceTick+pause)
				}
			}

			time.Sleep(interval + sinceTick)
			p.timer.Stop()
			time.Sleep(pause)
			want("before the late tick")
			p.timer.Reset(0)
			time.Sleep(interval - step)
			want("just before the next tick")
		})
	}
}
