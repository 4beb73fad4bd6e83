package device

import (
	"context"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/session"
)

// maxSilences leaves room for a session's other controls in an outage.
const maxSilences = session.MaxControls / 4

// silenceReports sends the session.KindSilence of one session. Only the pump uses it, once the session has begun.
type silenceReports struct {
	isWanted bool
	ends     []uint64 // the offsets after the reports that may be unacknowledged
}

// place queues a report before the device's next bytes. If too many are unacknowledged, it does nothing. The consumer
// then takes the silence for a delay by the link, which is stalled anyway.
func (r *silenceReports) place(l *link.Owner, silence time.Duration) {
	if silence == 0 || !r.isWanted {
		return
	}

	_, acknowledged := l.Offsets()
	r.ends = slices.DeleteFunc(r.ends, func(end uint64) bool { return end <= acknowledged })
	if len(r.ends) < maxSilences {
		end, _ := l.Place(session.Control{Kind: session.KindSilence, Millis: uint64(silence.Milliseconds())})
		r.ends = append(r.ends, end)
	}
}

// applyFence carries out a session.KindFence. On a steady link it does not wait, because the fence arrives as long after
// the request as the program has waited.
func (w *writer) applyFence(ctx context.Context, c session.Control) {
	patience := time.Duration(min(c.Millis, uint64(session.MaxFenceTime.Milliseconds()))) * time.Millisecond
	for ctx.Err() == nil {
		left := w.turn.left(patience, c.Bits)
		if left > 0 {
			chans.Sleep(ctx, min(left, session.ShortestSilence))
			continue
		}

		l := w.lease.link
		if l.AwaitRoom(ctx, c.Kind) != nil {
			return
		}
		if end, _ := l.Place(session.Control{Kind: session.KindFence, Number: c.Number}); end > 0 {
			l.FlushSoon()
			return
		}
	}
}
