package web

import (
	"context"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
)

const (
	paceRatio = 10                   // paced work gets a tenth of the time
	paceBurst = time.Millisecond     // work that may run without a pause
	paceStall = 5 * time.Millisecond // a step that takes longer was interrupted, and only this much counts
)

// pacer limits the CPU time of one goroutine, so that a device's flood cannot delay other devices. The zero value is
// ready to use.
type pacer struct {
	next time.Time // when the next step may start
}

// do runs one short step, after any pause that earlier steps have earned.
func (p *pacer) do(ctx context.Context, step func()) {
	if pause := time.Until(p.next); pause > 0 {
		chans.Sleep(ctx, pause)
	}

	began := time.Now()
	step()

	if earliest := began.Add(-paceRatio * paceBurst); p.next.Before(earliest) {
		p.next = earliest
	}
	p.next = p.next.Add(paceRatio * min(time.Since(began), paceStall))
}
