package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/terminal"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/roster"
	"github.com/serialspan/serialspan/registry/naming"
)

// The files of the state directory that hold statements about the members of one cluster.
const (
	membersFile = "members"
	removedFile = "removed"
)

// change is "join" on a machine that has a configuration: the machine moves to another
// cluster, or it gets one more address to join through.
func (j *joining) change(ctx context.Context, secret identity.Secret, address string) error {
	config, err := configs.Load(j.configFile())
	if err != nil {
		return err
	}
	have, err := identity.ReadSecretFile(config.Cluster.SecretFile)
	if err != nil {
		return err
	}
	agent := client.New(client.Config{Socket: config.Control.Socket})
	status, err := agent.StatusAnswer(ctx)
	// The socket may be the default, and belong to the agent of another configuration.
	previous := previousSecret(config)
	runs := err == nil && (status.Cluster == have.Fingerprint() || status.Cluster == previous.Fingerprint())
	behind := runs && status.Cluster == previous.Fingerprint() && previous.Cluster != have.Cluster // an earlier join did not restart it
	moves := secret != (identity.Secret{}) && secret.Cluster != have.Cluster
	alone := len(config.Cluster.Join) == 0 && knownMembers(config, have) == 0 && (!runs || len(status.Nodes) == 1)
	if moves && !alone && !j.leave {
		if err := j.askToLeave(ctx, have); err != nil {
			return err
		}
	}
	if !moves && j.isHere(ctx, address) {
		j.dropExchanged()
		return client.Errorf(client.Refused, "run \"serialspan invite\" again, and then on the other host the command that it prints",
			"join: %s is this host itself, which is in the cluster already", address)
	}
	if !slices.Contains(config.Cluster.Join, address) {
		if err := configs.Insert(j.configFile(), configs.Items{Key: "cluster.join", Text: "- " + strconv.Quote(address)}); err != nil {
			if !moves {
				return err
			}
			return fmt.Errorf("%w; when cluster.join has %q, run the same command again", err, address)
		}
	}
	if moves {
		if err := identity.ReplaceSecretFile(config.Cluster.SecretFile, secret); err != nil {
			return err
		}
		have = secret
	}
	j.dropExchanged()
	if j.named && j.Name != config.Node.Name {
		j.Note("this host keeps its name %q; to change that, edit node.name in %s and restart the agent", config.Node.Name, j.configFile())
	}
	if !moves && !behind {
		fmt.Fprintf(j.Out, "this host now joins through %s too; a running agent tries it at once\n", naming.Printable(address))
		return nil
	}
	fmt.Fprintf(j.Out, "this host is a member of the cluster now, as %q; it has left its former cluster\n", config.Node.Name)
	if old := slices.DeleteFunc(config.Cluster.Join, func(a string) bool { return a == address }); len(old) > 0 {
		j.Note("%s: delete the addresses of the former cluster there: %s", config.Place("cluster.join"), strings.Join(old, ", "))
	}
	if !runs {
		return j.run(ctx, othersSeen())
	}
	if err := RestartAgent(ctx, agent); err != nil {
		return err
	}
	seen := othersSeen()
	return j.show(ctx, agent, func(s client.StatusAnswer) bool { return s.Cluster == have.Fingerprint() && seen(s) })
}

// askToLeave returns nil if the user wants this machine to leave its cluster.
func (j *joining) askToLeave(ctx context.Context, have identity.Secret) error {
	if !terminal.Is(j.In) {
		return client.Errorf(client.Exists, "give --leave to leave that one; the same invitation or secret still works here", "join: this host is in another cluster, %s", have.Fingerprint())
	}
	if yes, err := j.Confirm(ctx, "this host is in another cluster, "+have.Fingerprint()+". Leave that one? [y/N] ", false); err != nil || !yes {
		return cmp.Or(err, error(client.Errorf(client.Exists, "the same invitation or secret still works here", "join: nothing was changed")))
	}
	return nil
}

// previousSecret returns the secret that the file had before its last change; zero: none.
func previousSecret(config configs.Config) identity.Secret {
	path, err := filepath.EvalSymlinks(config.Cluster.SecretFile)
	if err != nil {
		return identity.Secret{}
	}
	secret, _ := identity.ReadSecretFile(path + identity.PreviousSuffix)
	return secret
}

// knownMembers returns how many other members of the secret's cluster the state directory lists,
// -1 if the list is not of that cluster or cannot be read.
func knownMembers(config configs.Config, secret identity.Secret) int {
	data, err := os.ReadFile(filepath.Join(config.Node.StateDir, membersFile))
	if errors.Is(err, fs.ErrNotExist) {
		return 0
	}
	if err != nil {
		return -1
	}
	records, err := roster.Unmarshal(secret.Cluster, data)
	if err != nil {
		return -1
	}
	return len(records)
}

// ForgetLeftCluster removes the lists of a cluster that this machine has left. The agent would
// report them as damaged, since their signatures are for that cluster.
func ForgetLeftCluster(config configs.Config) {
	now, err := identity.ReadSecretFile(config.Cluster.SecretFile)
	if left := previousSecret(config); err == nil && left.Cluster != now.Cluster && knownMembers(config, left) > 0 {
		os.Remove(filepath.Join(config.Node.StateDir, removedFile))
		os.Remove(filepath.Join(config.Node.StateDir, membersFile))
	}
}
