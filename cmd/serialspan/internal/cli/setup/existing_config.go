package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/terminal"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/knownhosts"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/system"
	"github.com/serialspan/serialspan/registry/naming"
)

// joinWithExistingConfig runs "join" on a host that already has a configuration. The host either moves to a
// different cluster, or rejoins its current cluster.
func (j *joining) joinWithExistingConfig(ctx context.Context, secret identity.Secret, address string) error {
	config, err := knownhosts.LoadConfig(j.configFile())
	if err != nil {
		return err
	}
	current, err := cluster.NewestSecret(config.Cluster.SecretFile, config.Node.StateDir)
	if errors.Is(err, fs.ErrNotExist) && secret != (identity.Secret{}) {
		return j.joinWithMissingSecret(ctx, config, secret, address)
	}
	if err != nil {
		return err
	}

	if err := j.keepEnvironmentIdentity(); err != nil {
		return err
	}

	previous := previousSecret(config)
	agent := findLocalAgent(ctx, config, current, previous)
	if err := ctx.Err(); err != nil { // the agent may be running, although it has not responded
		return err
	}

	// An earlier join may have replaced the secret without restarting the agent.
	isAgentInPreviousCluster := agent.status.Cluster == previous.Fingerprint() && previous.Cluster != current.Cluster
	changesCluster := secret != (identity.Secret{}) && secret.Cluster != current.Cluster
	if !changesCluster {
		if j.isLocalAgent(ctx, address) {
			j.removeResponseFile()
			return client.Errorf(client.Refused, "run \"serialspan invite\" again, then run the printed command on the other host",
				"join: %s is this host itself, which is already in the cluster", address)
		}
		r := rejoining{joining: j, config: config, agent: agent, stored: current, offered: secret, address: address}
		if !isAgentInPreviousCluster {
			return r.rejoin(ctx)
		}
		if r.isOfferNewerThanStored() { // the members that the agent reaches belong to the previous cluster
			return r.useOfferedSecret(ctx)
		}
	}

	agentSeesNoOthers := len(agent.status.Nodes) <= 1
	isAlone := len(config.Cluster.Join) == 0 && knownMembers(config, current) == 0 && agentSeesNoOthers
	if changesCluster && !isAlone && !j.leave {
		if err := j.askToLeave(ctx, current.Fingerprint(), memberNames(config, current, agent)); err != nil {
			return err
		}
	}

	if err := j.addJoinAddress(config, address); err != nil {
		return fmt.Errorf("%w; add %q to cluster.join, then run the same command again", err, address)
	}
	if changesCluster {
		if err := identity.ReplaceSecretFile(config.Cluster.SecretFile, secret); err != nil {
			return err
		}
		current = secret
	}
	j.removeResponseFile()

	j.noteKeptName(config)
	fmt.Fprintf(j.Out, "this host has left its previous cluster and joined the new cluster as %q\n", config.Node.Name)
	if old := slices.DeleteFunc(config.Cluster.Join, func(a string) bool { return a == address }); len(old) > 0 {
		j.Note("%s: remove the previous cluster's addresses: %s", config.Place("cluster.join"), strings.Join(old, ", "))
	}

	return j.startInCluster(ctx, agent, current, address)
}

// joinWithMissingSecret runs "join" on a host that has a configuration, but no secret file.
func (j *joining) joinWithMissingSecret(ctx context.Context, config configs.Config, secret identity.Secret, address string) error {
	if err := j.keepEnvironmentIdentity(); err != nil {
		return err
	}
	agent := findLocalAgent(ctx, config, secret)
	if err := ctx.Err(); err != nil {
		return err
	}

	isStateForeign := knownMembers(config, secret) < 0
	switch {
	case isStateForeign && !j.leave:
		what := "according to the members listed in " + naming.Printable(config.Node.StateDir)
		if err := j.askToLeave(ctx, what, memberNames(config, previousSecret(config), agent)); err != nil {
			return err
		}
	case !isStateForeign && j.isInvited:
		r := rejoining{joining: j, config: config, agent: agent, address: address}
		if err := r.refuseAdmin(); err != nil {
			j.removeResponseFile()
			return err
		}
	}

	if err := j.addJoinAddress(config, address); err != nil {
		return fmt.Errorf("%w; add %q to cluster.join, then run the same command again", err, address)
	}
	if err := system.MakeSharedDir(filepath.Dir(config.Cluster.SecretFile)); err != nil {
		return fmt.Errorf("write cluster secret: %w", err)
	}
	if err := identity.WriteSecretFile(config.Cluster.SecretFile, secret); err != nil {
		return err
	}
	if isStateForeign {
		removeMemberLists(config)
	}
	j.removeResponseFile()

	j.noteKeptName(config)
	fmt.Fprintf(j.Out, "this host joined the cluster as %q\n  secret  %s (%s)\n",
		config.Node.Name, naming.Printable(config.Cluster.SecretFile), secret.Fingerprint())
	return j.startInCluster(ctx, agent, secret, address)
}

// startInCluster restarts the agent with a secret that was just stored, or offers to start it.
func (j *joining) startInCluster(ctx context.Context, agent *localAgent, secret identity.Secret, address string) error {
	isReady := readyAfterJoin(address)
	err := j.startOrRestart(ctx, agent, func(s client.StatusAnswer) bool { return s.Cluster == secret.Fingerprint() && isReady(s) })
	if err == nil {
		j.mentionFirstContact(address)
	}
	return err
}

// addJoinAddress adds an address to cluster.join in the configuration file, unless it is empty or already there.
func (j *joining) addJoinAddress(config configs.Config, address string) error {
	if address == "" || slices.Contains(config.Cluster.Join, address) {
		return nil
	}
	return configs.Insert(j.configFile(), configs.Items{Key: "cluster.join", Text: "- " + strconv.Quote(address)})
}

// noteKeptName tells the user if --name has no effect.
func (j *joining) noteKeptName(config configs.Config) {
	if j.hasNameFlag && j.Name != config.Node.Name {
		j.Note("this host keeps its name %q; to change that, edit node.name in %s and restart the agent", config.Node.Name, j.configFile())
	}
}

// startOrRestart restarts a running agent, or offers to start the service. If an agent then runs, it prints the
// status once isReady returns true.
func (j *joining) startOrRestart(ctx context.Context, agent *localAgent, isReady func(client.StatusAnswer) bool) error {
	if !agent.isRunning {
		return j.run(ctx, isReady)
	}
	if err := RestartAgent(ctx, agent.client); err != nil {
		return err
	}
	return j.show(ctx, agent.client, isReady)
}

// askToLeave asks the user whether this host should leave its cluster. It returns nil only if the user agrees.
// which identifies that cluster, and members lists the other members.
func (j *joining) askToLeave(ctx context.Context, which string, members []string) error {
	situation := "this host is in a different cluster, " + which
	next := "the same invitation or secret still works here"
	if len(members) > 0 {
		situation += ", with " + naming.Printable(output.Few(members))
		next += ". To keep these members and add the other host to them, run \"serialspan invite\" here instead"
	}

	if !terminal.Is(j.In) {
		return client.Errorf(client.Exists, "add --leave to leave it; "+next, "join: %s", situation)
	}
	if yes, err := j.Confirm(ctx, situation+". Leave it? [y/N] ", false); err != nil || !yes {
		return cmp.Or(err, error(client.Errorf(client.Exists, next, "join: nothing was changed")))
	}
	return nil
}
