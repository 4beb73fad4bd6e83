package device

import (
	"context"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// A program does not wait for the owner when it closes the device. Its CLOSE and the next program's OPEN travel on
// different streams, so a lost packet or a pause of this host can swap them. Before the owner refuses an OPEN because of
// a session from the same host, it therefore sends a PING to that session. A CLOSE in flight arrives before the PONG.

// connectedWriter returns the peer's session among leases that has the device and a stream, or nil.
func connectedWriter(leases []*lease, peer identity.NodeID) *lease {
	for _, l := range leases {
		if l.peer == peer && !l.readOnly && l.streams.Load() > 0 {
			return l
		}
	}
	return nil
}

// awaitLateClose reports whether the holder's session ends before its consumer responds to a PING.
func (a *arbiter) awaitLateClose(ctx context.Context, holder *lease, timeout <-chan time.Time) bool {
	responded := holder.link.Ping()
	for {
		leases, changed := a.leases.watch()
		if !slices.Contains(leases, holder) {
			return true
		}

		select {
		case <-changed:
		case <-responded:
			return false
		case <-timeout:
			return false
		case <-ctx.Done():
			return false
		}
	}
}
