package owner

import "context"

// recoverNames handles a host that has its provisioned identity, but no saved names. It waits until the
// host has compared its registry with a member's, because the first devices that it publishes replace its
// earlier ones there. The wait ends with the agent's start at the latest.
func (o *Owner) recoverNames(ctx context.Context) {
	isBlank := len(o.names.Get()) == 0 && o.records.Get().ID == 0
	if !isBlank || !o.cluster.HasProvisionedIdentity() || o.settings.AtStart().Node.Ephemeral {
		return
	}

	o.cluster.Start.Await(ctx, o.cluster.Sync.HasCompared)
	if ctx.Err() == nil { // otherwise the next start tries again
		o.Publisher.RecoverNames(o.registry.EarlierDevices())
	}
}
