package device

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// A program does not wait for the owner when it closes the device. Its CLOSE and the next program's OPEN travel on
// different streams, so a lost packet or a pause of this host can swap them. The owner would then refuse the next
// program, or report a takeover and a gap. So it first sends a PING to the session from the same host that has the
// device. A CLOSE in flight arrives before the PONG.
//
// A printer's holder gets that PING on any host. If it does not respond, its job no longer keeps the next program out.

// lateCloseTime plus two round trips is how long an OPEN waits for a session that does not respond.
const lateCloseTime = time.Second

// pingHolder waits until the session that an OPEN competes with has ended, or has responded to a PING. It returns that
// session's lease if its host is silent, and otherwise nil.
func (a *arbiter) pingHolder(ctx context.Context, conn net.Conn, open session.Open, peer identity.NodeID, pending PendingOpen) (silent *lease) {
	leases, changed := a.leases.watch()
	spec := a.spec()
	at := slices.IndexFunc(leases, func(l *lease) bool {
		mayHaveOvertaken := l.peer == peer && awaitsClose(open, l, spec.Rule.Busy)
		return competes(open, l, spec.Rule.Busy) && (mayHaveOvertaken || spec.mustAwaitTurn(open))
	})
	if at < 0 {
		return nil
	}
	holder := leases[at]
	isStarting := spec.takesTurns() && time.Since(holder.began) < lateCloseTime // its stream may not count yet
	if holder.streams.Load() == 0 && !isStarting {
		return holder
	}
	if !pending.Queue() {
		return nil
	}

	responded := holder.link.Ping()
	wait := min(lateCloseTime+2*link.RoundTripOf(conn), openWaitTimeout)
	timeout := time.NewTimer(wait)
	defer timeout.Stop()

	for ; slices.Contains(leases, holder); leases, changed = a.leases.watch() {
		select {
		case <-changed:
		case <-responded:
			return nil
		case <-timeout.C:
			if holder.link.Silence() < wait { // on a slow link, the PONG is behind the job
				return nil
			}
			return holder
		case <-ctx.Done():
			return nil
		}
	}
	return nil
}

// competes reports whether an OPEN and l both want the device for themselves.
func competes(open session.Open, l *lease, busy profile.Busy) bool {
	areExclusive := !open.ReadOnly && !l.readOnly && busy != profile.BusyShare && busy != profile.BusyWait
	givesWay := l.link.ID == open.ID || slices.Contains(open.Replaces, l.link.ID) || l.isHalfClosed.Load()
	return areExclusive && !givesWay
}

// awaitsClose reports whether an OPEN should wait for a CLOSE of l, which is from the same host. A takeover waits only
// for a program that has not written yet. An attachment's command would age meanwhile.
func awaitsClose(open session.Open, l *lease, busy profile.Busy) bool {
	isBlockedInOpen := open.User != "" && open.Claim == "" && !open.Resume
	return !mayPreempt(open, l, busy) || (isBlockedInOpen && open.Take != session.TakeForce)
}
