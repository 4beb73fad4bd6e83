package metered

import (
	"context"
	"errors"
	"time"

	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
)

// A long wait makes longWaitBurst attempts at full speed, and then few: each starts a search for a path, which
// lasts a minute. Pings are for an owner that is marked offline. It announces its return, so they are rarely needed.
const (
	longWaitBurst     = 30
	longWaitDialEvery = 10 * time.Minute
	longWaitPingEvery = time.Hour
)

// ErrLongWaitPaused is the result of an attempt that LongWaits did not allow.
var ErrLongWaitPaused = errors.New("the link is metered, so the next attempt follows within 10 minutes")

// LongWaits limits the traffic of attachments with "hangup: never", which may try to reach an owner for months.
// Pings and dials are counted separately, so that an owner which comes back online is dialled at once.
// It is safe for concurrent use.
type LongWaits struct {
	isMetered    func(identity.NodeID) bool
	pings, dials Allowance
}

// NewLongWaits returns LongWaits whose allowances are unused.
func NewLongWaits(isMetered func(identity.NodeID) bool) *LongWaits {
	return &LongWaits{
		isMetered: isMetered,
		pings:     Allowance{Burst: longWaitBurst, Every: longWaitPingEvery},
		dials:     Allowance{Burst: longWaitBurst, Every: longWaitDialEvery},
	}
}

// MayPing reports whether the attempt of ctx may check that an owner is online, and counts the ping if so.
func (w *LongWaits) MayPing(ctx context.Context, owner identity.NodeID) bool {
	return !w.limits(ctx, owner) || w.pings.Take(owner)
}

// MayDial reports whether the attempt of ctx may open a stream to an owner, and counts the dial if so.
func (w *LongWaits) MayDial(ctx context.Context, owner identity.NodeID) bool {
	return !w.limits(ctx, owner) || w.dials.Take(owner)
}

// Reached notes that a dial has worked, so that all attachments of that owner may try again.
func (w *LongWaits) Reached(owner identity.NodeID) {
	w.pings.Refill(owner)
	w.dials.Refill(owner)
}

func (w *LongWaits) limits(ctx context.Context, owner identity.NodeID) bool {
	return use.IsLongWait(ctx) && w.isMetered(owner)
}
