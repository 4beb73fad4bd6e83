package device

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/link"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// A program does not wait for the owner when it closes the device. Its CLOSE and the next program's OPEN travel on
// different streams, so a lost packet or a pause of this host can swap them. The owner would then refuse the next
// program, or report a takeover and a gap. So it first sends a PING to the session from the same host that has the
// device. A CLOSE in flight arrives before the PONG.

// lateCloseTime plus two round trips is how long an OPEN waits for a session that does not respond.
const lateCloseTime = time.Second

// awaitLateClose waits until the session that an OPEN may have overtaken has ended, or has responded to a PING.
func (a *arbiter) awaitLateClose(ctx context.Context, conn net.Conn, open session.Open, peer identity.NodeID, pending PendingOpen) {
	leases, changed := a.leases.watch()
	busy := a.spec().Rule.Busy
	at := slices.IndexFunc(leases, func(l *lease) bool { return l.peer == peer && mayHaveOvertaken(open, l, busy) })
	if at < 0 || !pending.Queue() {
		return
	}

	holder := leases[at]
	responded := holder.link.Ping()
	timeout := time.NewTimer(min(lateCloseTime+2*link.RoundTripOf(conn), openWaitTimeout))
	defer timeout.Stop()

	for ; slices.Contains(leases, holder); leases, changed = a.leases.watch() {
		select {
		case <-changed:
		case <-responded:
			return
		case <-timeout.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

// mayHaveOvertaken reports whether an OPEN should wait for a CLOSE of l, which is from the same host.
func mayHaveOvertaken(open session.Open, l *lease, busy profile.Busy) bool {
	competes := !open.ReadOnly && !l.readOnly && busy != profile.BusyShare && busy != profile.BusyWait
	givesWay := l.link.ID == open.ID || slices.Contains(open.Replaces, l.link.ID) || l.awaitsLastReply.Load()
	if !competes || givesWay || l.streams.Load() == 0 {
		return false
	}

	// A takeover waits only for a program that has not written yet. An attachment's command would age meanwhile.
	isBlockedInOpen := open.User != "" && open.Claim == "" && !open.Resume
	return !mayPreempt(open, l, busy) || (isBlockedInOpen && open.Take != session.TakeForce)
}
