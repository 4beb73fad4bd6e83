package mesh

import (
	"context"
	"net/netip"

	"github.com/serialspan/serialspan/mesh/internal/members"
)

// Copy is a machine that runs with the identity of a member, because a disk was cloned. It has
// yielded to that member, and takes no part in the cluster.
type Copy = members.Copy

// Copies returns the copies of all members that run now, those of this node too, by NodeID.
func (m *Mesh) Copies() []Copy { return m.members.Copies() }

// YieldedTo reports whether this machine is a Copy, and returns the addresses of the machine that
// has the identity. It goes on by itself when that machine is gone.
func (m *Mesh) YieldedTo() (addresses []netip.Addr, yielded bool) { return m.members.Winner() }

// AcceptBoard ends Config.OtherBoard.
func (m *Mesh) AcceptBoard() { m.members.AcceptBoard() }

// mayServe waits while this process finds out whether another one has its identity. It reports
// whether a stream of a member may be answered: that may be meant for the other's devices.
func (m *Mesh) mayServe(ctx context.Context) bool {
	if serves, _ := m.members.Serves(); serves {
		return true
	}
	changes, stop := m.Watch()
	defer stop()
	for {
		if serves, yielded := m.members.Serves(); serves || yielded {
			return serves
		}
		select {
		case <-changes:
		case <-ctx.Done():
			return false
		}
	}
}
