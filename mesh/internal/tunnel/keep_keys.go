package tunnel

import (
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// rekeyAfter is WireGuard's Rekey-After-Time. Its keys work for a minute longer (white paper, section 6.1).
const rekeyAfter = 2 * time.Minute

// KeepKeys keeps WireGuard ready for a peer whose route is the KubeSpan. Bare datagrams renew no keys, so a
// failover would otherwise wait for a handshake: up to two round trips, and more if a packet is lost.
// Both sides call it at least every 30 s.
func (t *Tunnel) KeepKeys(id identity.NodeID) {
	peer, _ := t.kubeSpanRoute(id)
	if peer == nil {
		return
	}
	peer.mu.Lock()
	isDue := peer.initiatedAt.IsZero() || t.now()-peer.initiation.made >= rekeyAfter
	peer.mu.Unlock()
	if isDue {
		t.Initiate(id)
	}
}
