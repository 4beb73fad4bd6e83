package publish

import (
	"maps"

	"github.com/serialspan/serialspan/mesh/identity"
)

// Restarts ends the sessions that have died with their consumer's agent; see session.Open.AgentEpoch.
type Restarts struct{ publisher *Publisher }

// RestartsOf returns the Restarts for the sessions of a publisher.
func RestartsOf(p *Publisher) Restarts { return Restarts{p} }

// Apply ends those sessions, without waiting. epochOf returns a host's current epoch, or 0 if that is unknown.
func (r Restarts) Apply(epochOf func(identity.NodeID) uint64) {
	r.publisher.mu.Lock()
	devices := maps.Clone(r.publisher.devices)
	r.publisher.mu.Unlock()
	for _, d := range devices {
		d.EndRestarted(epochOf)
	}
}
