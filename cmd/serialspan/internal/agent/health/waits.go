package health

import (
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/waits"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

const (
	// waitPoll is how often waits are checked, while there are any.
	waitPoll = 500 * time.Millisecond
	// suspectAfter is how long a consumer must have waited for the owner before the path to the owner is
	// measured.
	suspectAfter = 5 * time.Second
	// maxParallelChecks bounds the idle waits that are checked at the same time.
	maxParallelChecks = 16
)

// followWaits keeps the causes of waits up to date, until ctx is done.
func (h *Checker) followWaits(ctx context.Context) {
	for problems := 0; ; {
		all, before := h.config.Consumer.Waits.Waits(), problems
		problems = 0
		var checks errgroup.Group
		checks.SetLimit(maxParallelChecks)
		for _, w := range all {
			if w.IsProblem {
				problems++
			}
			if use.ReasonOf(w.Cause).Kind == use.ReasonLookup || isSilence(w.Cause) {
				h.mesh.Expect(w.Owner)
			}
			if w.For >= suspectAfter && (isSilence(w.Cause) || errors.Is(w.Cause, waits.ErrStuck)) {
				h.config.Monitor.Narrow.Suspect(w.Owner, time.Now().Add(-w.For))
			}

			if queued := h.queuedBehind(w); queued != nil {
				checks.Go(func() error {
					if h.ownerResponds(ctx, w.Owner, w) {
						h.config.Consumer.Waits.Checked(w, queued)
					}
					return nil
				})
			} else if w.Idle {
				checks.Go(func() error { h.config.Consumer.Waits.Checked(w, h.causeNow(ctx, w)); return nil })
			}
		}

		if problems != before {
			h.config.Cluster.Changes.Notify()
		}
		_ = checks.Wait() // the checks never return an error

		began := h.config.Consumer.Waits.Began()
		var again <-chan time.Time
		if len(all) > 0 {
			began = nil
			again = time.After(waitPoll)
		}
		select {
		case <-began:
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}

// isSilence reports whether a cause says only that the owner is not responding.
func isSilence(cause error) bool {
	isClose := use.ReasonOf(cause).Kind == use.ReasonClosed
	return !isClose && (errors.Is(cause, use.ErrNoAnswer) || errors.Is(cause, waits.ErrBroken))
}

// isHeldByOthers reports whether a cause says that other consumers are using the device.
func isHeldByOthers(cause error) bool {
	return errors.Is(cause, session.CodeBusy) || errors.Is(cause, session.CodeKicked) || errors.Is(cause, session.CodeFull)
}

// queuedBehind returns a busy error if a consumer has had no response while another consumer is using
// its device. Otherwise it returns nil. With busy "wait", the owner delays its response, and the program
// may give up before it arrives.
func (h *Checker) queuedBehind(w waits.Wait) error {
	if !errors.Is(w.Cause, use.ErrNoAnswer) || w.For < time.Second {
		return nil
	}
	found, err := h.config.Consumer.Resolver.Resolve(w.Device)
	if err != nil || found.Owner != w.Owner {
		return nil
	}
	isUsedByMember := found.Device.State == registry.StateInUse && !found.Device.User.IsZero()
	if !isUsedByMember || !h.config.Monitor.Narrow.Problem(w.Owner).IsZero() {
		return nil
	}
	_, isHere := h.config.Consumer.Waits.Holder(waits.Device{Owner: found.Owner, Name: found.Device.Name}, w.Key)
	if !isHere && found.Device.User == h.mesh.Self() {
		return nil // the owner still holds the consumer's own session
	}
	return expectedRefusal(session.CodeBusy, "held by "+h.config.Cluster.NameOf(found.Device.User))
}

// expectedRefusal returns the reason that the owner would give, according to the registry.
func expectedRefusal(code session.Code, detail string) use.Reason {
	return use.Reason{Kind: use.ReasonClosed, Code: code, Detail: registry.Detail(detail)}
}

// causeNow returns why the consumer would have to wait if it tried now, or nil if it would get its
// device. It does not open the device, because that would preempt other consumers, and change DTR and
// RTS.
func (h *Checker) causeNow(ctx context.Context, w waits.Wait) error {
	target, err := h.config.Consumer.Resolver.Target(ctx, w.Device)
	if err != nil {
		return &use.TargetError{Err: err}
	}

	device := h.config.Cluster.Entry(target.Owner, target.Device).Device
	inUse := device.State == registry.StateInUse
	switch {
	case device.State == registry.StateFault:
		return expectedRefusal(session.CodeGone, device.Detail)
	case inUse && device.User.IsZero():
		return expectedRefusal(session.CodeOccupied, device.Detail)
	case inUse && isHeldByOthers(w.Cause), errors.Is(w.Cause, session.ErrProtocol), errors.Is(w.Cause, session.CodeProtocol):
		return w.Cause
	case errors.Is(w.Cause, session.CodeRefused):
		if !h.config.Monitor.MayCheck(target.Owner) || !h.config.Consumer.MayOpen(ctx, target) {
			return w.Cause
		}
	case isSilence(w.Cause) && h.config.Monitor.IsNarrow(ctx, target.Owner): // a ping would prove nothing, because it is small enough for a narrow path
		return w.Cause
	case !h.ownerResponds(ctx, target.Owner, w):
		return use.ErrNoAnswer
	}
	return nil
}

// meteredSilenceLimit is how long a metered member counts as responding without a ping. Gossip pings it
// after a minute of silence.
const meteredSilenceLimit = 2 * time.Minute

// ownerResponds reports whether the owner for which w waits responds to a ping. If the allowance for
// checking a metered owner is used up, ownerResponds sends no ping. It then reports whether the owner
// was heard after the wait began, and within meteredSilenceLimit.
func (h *Checker) ownerResponds(ctx context.Context, owner identity.NodeID, w waits.Wait) bool {
	if h.config.Monitor.MayCheck(owner) {
		return h.config.Cluster.Answers(ctx, owner)
	}
	return slices.ContainsFunc(h.mesh.Members(), func(m mesh.Member) bool {
		wasHeardRecently := m.Heard >= 0 && m.Heard < min(w.For, meteredSilenceLimit)
		return m.ID == owner && m.Path != "" && wasHeardRecently
	})
}
