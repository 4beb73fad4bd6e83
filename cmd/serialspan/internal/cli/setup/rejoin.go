package setup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

// nextOutdated is the next step if the host's secret is still outdated after a join.
const nextOutdated = "join again with an invitation from an up-to-date member, or pass that member's secret with --secret-file"

// rejoining is a run of "join" on a host that stays in its cluster. It adds a join address. If the host is
// locked out, it also stores a newer secret and restarts the agent.
//
// The steps come in that order, and the invitation's response is deleted last. So after an interruption, the
// same command completes the remaining steps.
type rejoining struct {
	*joining
	config  configs.Config
	agent   *localAgent
	stored  identity.Secret // the newest secret on this host's disk
	offered identity.Secret // the secret that join was given; zero if it was given only an address
	address string          // empty if join was given only a secret
}

func (r *rejoining) rejoin(ctx context.Context) error {
	if r.isOfferNewer() || r.agent.isLockedOut() {
		if err := r.agent.awaitStart(ctx); err != nil {
			return fmt.Errorf("join: %w; check \"serialspan status\", then run the same command again", err)
		}
	}
	if r.agent.reports(problem.IdentityRemoved) && r.isOfferNewer() {
		r.agent.recheckRemoval(ctx)
	}
	if r.agent.reports(problem.IdentityRemoved) {
		return removedError(r.agent.agentStatus)
	}

	// Members pass on a real rotation together with its signature, which the offered secret lacks.
	if r.isOfferNewer() && (!r.agent.reachesMembers() || r.agent.isJustCutOff(ctx)) {
		return r.useOfferedSecret(ctx)
	}
	return r.keepSecret(ctx)
}

// isOfferNewer reports whether the offered secret is newer than the one that this host uses. It may already be
// in the secret file, if the agent has not been restarted since.
func (r *rejoining) isOfferNewer() bool {
	if !r.agent.isRunning {
		return r.isOfferNewerThanStored()
	}
	isAtLeastStored := r.offered == r.stored || r.isOfferNewerThanStored()
	return isAtLeastStored && r.agent.isBehind(r.offered)
}

func (r *rejoining) isOfferNewerThanStored() bool {
	return r.offered != identity.Secret{} && r.offered.Compare(r.stored) > 0
}

// keepSecret only adds the join address. It says why, if that leaves a different secret unused. It fails if
// the members still refuse this host's secret.
func (r *rejoining) keepSecret(ctx context.Context) error {
	if err := r.addJoinAddress(r.config, r.address); err != nil {
		return err
	}
	r.removeResponseFile()

	isNewAddress := r.address != "" && !slices.Contains(r.config.Cluster.Join, r.address)
	if isNewAddress { // the member there may still accept the secret
		r.agent.awaitAdmission(ctx)
	}
	if r.agent.isLockedOut() {
		cause := "this host's secret is outdated, and join was not given a newer one"
		if r.address != "" {
			cause = naming.Printable(r.address) + " is in cluster.join, but " + cause
		}
		return client.Errorf(client.Refused, nextOutdated, "join: %s", cause)
	}

	r.noteKeptName(r.config)
	if r.address != "" {
		fmt.Fprintf(r.Out, "this host now joins through %s too; a running agent will try it immediately\n", naming.Printable(r.address))
	} else {
		fmt.Fprintln(r.Out, "this host is already in that cluster")
	}
	if !r.agent.reachesMembers() {
		r.mentionFirstContact(r.address)
	}

	switch {
	case r.isOfferNewer():
		r.Note("this host still reaches other members, so it keeps its secret instead of using the newer one (key %d). "+
			"If \"serialspan status\" reports an outdated secret and the rotation was intended, first run \"serialspan nodes remove\" here "+
			"for each removed host, which could otherwise obtain the new secret. "+
			"Then stop the agent, join again with a new invitation or --secret-file, and start the agent", r.offered.KeyNumber)
	case r.offered != identity.Secret{} && r.offered.Compare(r.stored) < 0:
		r.Note("this host keeps its secret (key %d), because the one that join was given is older (key %d)", r.stored.KeyNumber, r.offered.KeyNumber)
	}
	return nil
}

// useOfferedSecret stores the join address and the offered secret, and makes the agent use them.
func (r *rejoining) useOfferedSecret(ctx context.Context) error {
	isStored := r.offered == r.stored
	if r.isInvited && !isStored {
		if err := r.refuseAdmin(); err != nil {
			r.removeResponseFile()
			return err
		}
	}

	if err := r.addJoinAddress(r.config, r.address); err != nil {
		return fmt.Errorf("%w; add %q to cluster.join, then run the same command again", err, r.address)
	}
	if !isStored {
		if err := identity.ReplaceSecretFile(r.config.Cluster.SecretFile, r.offered); err != nil {
			return fmt.Errorf("%w; make its directory writable and run the same command again, or update the file's source and restart the agent", err)
		}
	}
	r.noteKeptName(r.config)
	result := fmt.Sprintf("this host now has the newer cluster secret (key %d)", r.offered.KeyNumber)
	if r.address != "" {
		result += ", and joins through " + r.address
	}
	fmt.Fprintln(r.Out, naming.Printable(result))

	if err := r.startWithOfferedSecret(ctx); err != nil {
		return err
	}
	r.removeResponseFile()
	return nil
}

// startWithOfferedSecret restarts the agent, or offers to start it. It fails if the members still refuse this host.
func (r *rejoining) startWithOfferedSecret(ctx context.Context) error {
	var started agentStatus
	seen := othersSeen()
	isSettled := func(s client.StatusAnswer) bool {
		if s.Cluster == r.agent.status.Cluster { // the old process is still responding
			return false
		}
		started = agentStatus{s}
		if started.isLockedOut() {
			return !s.Starting // until then, another member may still accept the secret
		}
		return seen(s) || started.reports(problem.IdentityRemoved)
	}
	if err := r.startOrRestart(ctx, r.agent, isSettled); err != nil {
		return err
	}

	switch {
	case started.reports(problem.IdentityRemoved):
		return removedError(started)
	case started.isLockedOut():
		return client.Errorf(client.Refused, nextOutdated, "join: the newer secret (key %d) is outdated too", r.offered.KeyNumber)
	}
	return nil
}

// refuseAdmin returns an error if this host is in cluster.admins, or may be. An agent signs the secret in its
// file, and the members accept an admin's signature as a rotation. Any member can put a secret of its choice
// into an invitation, and could thereby rotate the secret without being an admin.
func (r *rejoining) refuseAdmin() error {
	admins, err := r.config.Cluster.Members(r.config.Cluster.Admins)
	if err != nil {
		return err
	}
	if len(admins) == 0 && !r.agent.isAdmin() {
		return nil
	}

	next := "repeat here any removals that this host has missed, copy the secret file from a member that you trust, and run: serialspan join " +
		naming.ShellWord(r.address) + " --secret-file FILE"
	if r.Dir != configs.DefaultDir() {
		next += " --dir " + naming.ShellWord(r.Dir)
	}

	isAdmin := r.agent.isAdmin() || slices.Contains(admins, r.agent.status.ID)
	for _, name := range []string{identityFile, setAsideFile} {
		id, err := storedNodeID(r.config, name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return client.Errorf(client.Refused, next,
				"join: this host may be in cluster.admins, so it does not take a newer secret from an invitation: %v", err)
		}
		isAdmin = isAdmin || slices.Contains(admins, id)
	}
	if isAdmin {
		return client.Errorf(client.Refused, next, "join: this host is in cluster.admins, so it does not take a newer secret from an invitation")
	}
	return nil
}

// removedError returns the error for a host whose agent reports its removal. Only the agent knows whether the
// identity is provisioned, so the advice comes from there.
func removedError(agent agentStatus) error {
	details := agent.status.ProblemDetails
	i := slices.IndexFunc(details, func(p client.Problem) bool { return p.Code == problem.IdentityRemoved })
	return client.Errorf(client.Refused, naming.Printable(details[i].Next)+", then run the same command again", "join: this host was removed from the cluster")
}
