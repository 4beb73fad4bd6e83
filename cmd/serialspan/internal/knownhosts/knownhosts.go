// Package knownhosts reads the hosts that a state directory lists, without a running agent. The names that they
// claim serve only for messages, and never grant access.
package knownhosts

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/roster"
)

// maxNamesakes limits the NodeIDs in one error.
const maxNamesakes = 3

// Hosts maps the NodeID of each host to the name that it claims.
type Hosts map[identity.NodeID]string

// Members returns the other members of a cluster. It omits those that it cannot read.
func Members(stateDir string, cluster identity.ClusterID) Hosts {
	hosts := Hosts{}
	for _, file := range []string{"dormant", "distant", "members"} {
		records, _ := roster.Unmarshal(cluster, readFile(stateDir, file))
		for _, r := range records {
			hosts[r.ID()] = r.Record().Name
		}
	}
	return hosts
}

// readFile returns the content of a state file, or nil if it cannot be read.
func readFile(dir, name string) []byte {
	path := filepath.Join(dir, name)
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() || info.Size() > int64(roster.MaxMembers) {
		return nil
	}
	data, _ := os.ReadFile(path)
	return data
}

// LoadConfig is like configs.Load. If a key has a host's name or short ID instead of its NodeID, the error gives that NodeID.
func LoadConfig(path string, settings ...configs.Setting) (configs.Config, error) {
	config, err := configs.Load(path, settings...)
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return config, err
	}

	var hosts Hosts
	for _, one := range joined.Unwrap() {
		p, ok := one.(*configs.Problem)
		if !ok || p.UnknownHost == nil {
			continue
		}
		if hosts == nil {
			hosts = withOwn(*p.UnknownHost)
		}
		if next := hosts.adviceFor(p.UnknownHost.Word); next != "" {
			p.Next, p.Text = next, p.Cause+"; "+next
		}
	}
	return config, err
}

// withOwn returns this host and the other members.
func withOwn(place configs.UnknownHost) Hosts {
	hosts := Hosts{}
	if secret, err := identity.ReadSecretFile(place.SecretFile); err == nil {
		hosts = Members(place.StateDir, secret.Cluster)
	}
	if own, _, err := identity.ParseFile(readFile(place.StateDir, "identity"), ""); err == nil {
		hosts[own.ID()] = place.NodeName
	}
	return hosts
}

// adviceFor returns the next step for a word that is a host's name or short ID, and "" for any other word.
func (h Hosts) adviceFor(word string) string {
	var found []string
	for id, name := range h {
		if id.Matches(word, name) {
			found = append(found, fmt.Sprintf("%s (it calls itself %q)", id, name))
		}
	}
	if len(found) == 0 {
		return ""
	}

	slices.Sort(found)
	return "use the full NodeID " + strings.Join(found[:min(len(found), maxNamesakes)], " or ") +
		"; any host can claim a name, so first compare it with \"serialspan status -v\" on the host that you mean"
}
