package metered

import (
	"context"
	"errors"
	"time"

	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
)

// During a long wait, the first longWaitBurst attempts are not delayed. Later attempts are rare, because
// each starts a path search that lasts a minute. Pings apply to an owner that is marked offline. They are
// rarely needed, because the owner announces its return.
const (
	longWaitBurst     = 30
	longWaitDialEvery = 10 * time.Minute
	longWaitPingEvery = time.Hour
)

// ErrLongWaitPaused is the result of an attempt that LongWaits did not allow.
var ErrLongWaitPaused = errors.New("the link is metered, so the next attempt follows within 10 minutes")

// LongWaits limits the traffic of attachments whose ports stay open after the hold time, and may wait for
// months. It counts pings and dials separately, so that an owner that comes back online is dialled
// immediately. It is safe for concurrent use.
type LongWaits struct {
	isMetered    func(identity.NodeID) bool
	pings, dials Allowance
}

// NewLongWaits returns a LongWaits with full allowances.
func NewLongWaits(isMetered func(identity.NodeID) bool) *LongWaits {
	return &LongWaits{
		isMetered: isMetered,
		pings:     Allowance{Burst: longWaitBurst, Every: longWaitPingEvery},
		dials:     Allowance{Burst: longWaitBurst, Every: longWaitDialEvery},
	}
}

// MayPing reports whether the attempt that ctx belongs to may ping the owner. If so, it counts the ping.
func (w *LongWaits) MayPing(ctx context.Context, owner identity.NodeID) bool {
	return !w.limits(ctx, owner) || w.pings.Take(owner)
}

// MayDial reports whether the attempt that ctx belongs to may open a stream to the owner. If so, it counts
// the dial.
func (w *LongWaits) MayDial(ctx context.Context, owner identity.NodeID) bool {
	return !w.limits(ctx, owner) || w.dials.Take(owner)
}

// Reached records a successful dial. It refills the owner's allowances, so that all attachments of that
// owner may try again.
func (w *LongWaits) Reached(owner identity.NodeID) {
	w.pings.Refill(owner)
	w.dials.Refill(owner)
}

func (w *LongWaits) limits(ctx context.Context, owner identity.NodeID) bool {
	return use.IsLongWait(ctx) && w.isMetered(owner)
}
