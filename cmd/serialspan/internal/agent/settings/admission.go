package settings

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
)

// admission holds the configuration of who may be a member. A host that is added to the configuration
// may join without a restart of this agent. A host that is removed from it stays a member until that
// host or this agent restarts. The zero value admits everybody.
type admission struct {
	allowed atomic.Pointer[[]identity.NodeID] // the hosts that may join; nil admits everybody
	admins  atomic.Pointer[[]identity.NodeID] // cluster.admins; nil means nobody
	aliases atomic.Pointer[map[string]string] // cluster.nodes; nil means no aliases

	mu          sync.Mutex        // guards everAllowed
	everAllowed []identity.NodeID // the hosts that allowed has had since the start
}

// set applies cluster.admission, cluster.allow, cluster.admins and cluster.nodes.
func (a *admission) set(c configs.Cluster) error {
	a.aliases.Store(&c.Nodes)
	admins, err := c.Members(c.Admins)
	if err != nil {
		return err
	}
	a.admins.Store(&admins)
	if c.Admission != "allowlist" {
		a.allowed.Store(nil)
		return nil
	}
	ids, err := c.Members(c.Allow)
	if err != nil {
		return err
	}
	a.allowed.Store(&ids)

	a.mu.Lock()
	defer a.mu.Unlock()
	for _, id := range ids {
		if !slices.Contains(a.everAllowed, id) {
			a.everAllowed = append(a.everAllowed, id)
		}
	}
	return nil
}

// Delisted returns the hosts that were in cluster.allow at some time since the start, but are no longer admitted.
// Unless they have been removed, their sessions continue until a restart.
func (s *Settings) Delisted() []identity.NodeID {
	s.admission.mu.Lock()
	defer s.admission.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.admission.everAllowed), s.Admits)
}

// NodeID returns the NodeID that cluster.nodes gives an alias.
func (s *Settings) NodeID(alias string) (id string, ok bool) {
	if aliases := s.admission.aliases.Load(); aliases != nil {
		id, ok = (*aliases)[alias]
	}
	return id, ok
}

// Admins implements mesh.Config.Admins.
func (s *Settings) Admins() []identity.NodeID {
	if admins := s.admission.admins.Load(); admins != nil {
		return *admins
	}
	return nil
}

// Admits implements mesh.Config.Admit.
func (s *Settings) Admits(id identity.NodeID) bool {
	allowed := s.admission.allowed.Load()
	return allowed == nil || slices.Contains(*allowed, id)
}
