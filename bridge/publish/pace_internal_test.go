package publish

import (
	"testing"
	"testing/synctest"
	"time"
)

// Plug and unplug reports bypass the rate limit, so a loose stick can cause many. However many there were, the
// next report is delayed by at most paceGap.
func TestPaceKeepsNoDebt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pace
		for n := 1; n <= 10*paceBurst; n++ {
			p.record()
			if wait := p.wait(); wait > paceGap || (wait > 0) != (n >= paceBurst) {
				t.Fatalf("after %d reports the next waits %v", n, wait)
			}
		}
		time.Sleep(paceGap)
		if wait := p.wait(); wait > 0 {
			t.Errorf("after a pause of %v the next report waits %v more", paceGap, wait)
		}
	})
}
