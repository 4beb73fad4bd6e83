package configs

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/roster"
)

// maxNamesakes limits the NodeIDs in one error.
const maxNamesakes = 3

// StoredMembers returns the other members of a cluster that node.state_dir lists. It omits those that it cannot read.
func (c *Config) StoredMembers(cluster identity.ClusterID) (all []roster.Signed) {
	for _, file := range []string{"members", "distant", "dormant"} {
		records, _ := roster.Unmarshal(cluster, c.readState(file))
		all = append(all, records...)
	}
	return all
}

// readState returns the content of a file in node.state_dir, or nil if it cannot be read.
func (c *Config) readState(name string) []byte {
	path := filepath.Join(c.Node.StateDir, name)
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() || info.Size() > int64(roster.MaxMembers) {
		return nil
	}
	data, _ := os.ReadFile(path)
	return data
}

// knownHosts maps the NodeID of each host that this host knows, including itself, to the name that the host claims.
// It serves only to explain errors, and never grants access.
type knownHosts map[identity.NodeID]string

func (c *Config) readKnownHosts() knownHosts {
	hosts := knownHosts{}
	if own, _, err := identity.ParseFile(c.readState("identity"), ""); err == nil {
		hosts[own.ID()] = c.Node.Name
	}
	if secret, err := identity.ReadSecretFile(c.Cluster.SecretFile); err == nil {
		for _, member := range c.StoredMembers(secret.Cluster) {
			hosts[member.ID()] = member.Record().Name
		}
	}
	return hosts
}

// adviceFor returns the next step for a word that is a host's name or short ID instead of its NodeID. It returns ""
// if no such host is known.
func (k knownHosts) adviceFor(word string) string {
	var found []string
	for id, name := range k {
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

// adviceForHost is like knownHosts.adviceFor, but reads the state directory once for all problems in p.
func (c *Config) adviceForHost(p *places, word string) string {
	if p.knownHosts == nil {
		p.knownHosts = c.readKnownHosts()
	}
	return p.knownHosts.adviceFor(word)
}
