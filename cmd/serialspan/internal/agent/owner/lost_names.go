package owner

import (
	"context"
	"errors"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// nameRecovery restores the names of a blank host, which has its provisioned identity but no saved names. The
// members remember the host's earlier devices only until they get its new list. So the host withholds that list
// until it has compared its registry with a member's, and has named its sticks accordingly.
//
// If no member responds during the agent's start, the host gives provisional names, so that its own programs
// work. It corrects them after the first comparison, even if it has restarted in between.
type nameRecovery struct {
	owner   *Owner
	earlier *registry.Registry // collects the earlier devices; nil if there is nothing to recover
	isBlank bool               // false if an earlier process has already given provisional names
	done    chan struct{}      // closed when other hosts may rely on the names
}

// openNameRecovery must be called before the agent contacts any member.
func openNameRecovery(o *Owner) *nameRecovery {
	records := o.records.Get()
	r := &nameRecovery{owner: o, isBlank: len(o.names.Get()) == 0 && records.ID == 0, done: make(chan struct{})}

	hasLostNames := r.isBlank || records.Lost.IsProvisional
	if hasLostNames && o.cluster.HasProvisionedIdentity() && !o.settings.AtStart().Node.Ephemeral {
		r.earlier = o.cluster.WithholdDevices()
	} else {
		close(r.done)
	}
	return r
}

// beforePublishing recovers the names if a member responds during the agent's start. It reports whether
// correctNames has to do that later.
func (r *nameRecovery) beforePublishing(ctx context.Context) (isPending bool) {
	if r.earlier == nil || !r.isBlank {
		return r.earlier != nil
	}

	c := r.owner.cluster
	c.Start.Await(ctx, c.Sync.HasCompared)
	if !c.Sync.HasCompared() {
		r.owner.Publisher.UseProvisionalNames()
		return true
	}

	r.owner.Publisher.RecoverNames(r.earlier.EarlierDevices())
	r.finish()
	return false
}

// correctNames waits for the first comparison, and then corrects the provisional names. The publisher must be running.
func (r *nameRecovery) correctNames(ctx context.Context) {
	if !chans.Wait(ctx, r.owner.cluster.Sync.Compared()) {
		return
	}

	r.owner.Publisher.CorrectNames(ctx, r.earlier.EarlierDevices())
	if ctx.Err() == nil {
		r.owner.flushNames() // the members are about to forget the earlier devices
		r.finish()
	}
}

func (r *nameRecovery) finish() {
	if err := r.owner.cluster.Sync.Release(); err != nil {
		r.owner.log.Error("devices cannot be signed again", "err", err)
	}
	close(r.done)
}

var errNamesProvisional = errors.New("the device's host has lost its saved names, and is still recovering them")

// await delays an exchange with another host while the names are provisional. That host still lists the earlier
// devices, so it could mean a different stick by a name. await fails after cluster.RequestTimeout.
func (r *nameRecovery) await(ctx context.Context, host identity.NodeID) error {
	select {
	case <-r.done:
		return nil
	default:
	}

	ctx, cancel := context.WithTimeout(ctx, cluster.RequestTimeout)
	defer cancel()
	if host == r.owner.mesh.Self() || chans.Wait(ctx, r.done) {
		return nil
	}
	return errNamesProvisional
}
