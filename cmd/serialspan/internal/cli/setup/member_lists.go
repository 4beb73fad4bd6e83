package setup

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/knownhosts"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/roster"
)

// These files of the state directory list the members of a cluster, and its forgotten and removed members.
const (
	membersFile   = "members"
	forgottenFile = "forgotten"
	distantFile   = "distant"
	dormantFile   = "dormant"
	removedFile   = "removed"
)

// previousSecret returns the secret that the secret file had before its last change, or the zero
// value if there is none.
func previousSecret(config configs.Config) identity.Secret {
	path, err := filepath.EvalSymlinks(config.Cluster.SecretFile)
	if err != nil {
		return identity.Secret{}
	}
	secret, _ := identity.ReadSecretFile(path + identity.PreviousSuffix)
	return secret
}

// knownMembers returns how many other members of the secret's cluster the state directory lists.
// It returns -1 if the list belongs to another cluster or cannot be read.
func knownMembers(config configs.Config, secret identity.Secret) int {
	for _, file := range []string{membersFile, dormantFile} {
		if n := countRecords(filepath.Join(config.Node.StateDir, file), secret); n != 0 {
			return n
		}
	}
	return countRecords(filepath.Join(config.Node.StateDir, forgottenFile), secret)
}

// countRecords is like knownMembers, but reads a single file.
func countRecords(path string, secret identity.Secret) int {
	data, err := os.ReadFile(path)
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

// ForgetLeftCluster removes the member lists of a cluster that this host has left. The agent would
// report them as damaged, since their signatures are for that cluster.
func ForgetLeftCluster(config configs.Config) {
	now, err := identity.ReadSecretFile(config.Cluster.SecretFile)
	if left := previousSecret(config); err == nil && left.Cluster != now.Cluster && knownMembers(config, left) > 0 {
		removeMemberLists(config)
	}
}

func removeMemberLists(config configs.Config) {
	for _, file := range []string{removedFile, membersFile, forgottenFile, distantFile, dormantFile} {
		os.Remove(filepath.Join(config.Node.StateDir, file))
	}
}

// memberNames returns the names of the other members, from the running agent and from the state directory.
func memberNames(config configs.Config, secret identity.Secret, agent *localAgent) (names []string) {
	for _, node := range agent.status.Nodes {
		if !node.Self && node.State != client.NodeRemoved {
			names = append(names, cmp.Or(node.Name, node.ID.Short()))
		}
	}
	names = slices.AppendSeq(names, maps.Values(knownhosts.Members(config.Node.StateDir, secret.Cluster)))

	slices.Sort(names)
	return slices.Compact(names)
}
