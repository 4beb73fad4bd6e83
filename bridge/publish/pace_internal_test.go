package publish

import (
	"testing"
	"testing/synctest"
	"time"
)

// Plug and unplug reports bypass the rate limit, so a loose stick can cause many. However many there were, the
// next report is delayed by at most paceGap.
func TestPaceDelayIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pace
		for n := 1; n <= 10*paceBurst; n++ {
			p.record()
			if wait := p.wait(); wait > paceGap || (wait > 0) != (n >= paceBurst) {
				t.Fatalf("delay after %d reports = %v, want none before %d reports and then up to %v", n, wait, paceBurst, paceGap)
			}
		}
		time.Sleep(paceGap)
		if wait := p.wait(); wait > 0 {
			t.Errorf("delay after a pause of %v = %v, want none", paceGap, wait)
		}
	})
}
