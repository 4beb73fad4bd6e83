package gossip

import (
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// payloadPeriod is the time in which a member gets at most one payload, so that idle traffic hardly grows.
const payloadPeriod = 2 * time.Minute

// payloads adds Config.Payload to the first packet that a member gets in each period. The zero value is ready, and it is
// safe for concurrent use.
type payloads struct {
	mu          sync.Mutex
	periodBegan time.Time
	served      map[identity.NodeID]bool
}

// add returns the packet to send to a member in place of packet.
func (p *payloads) add(to identity.NodeID, packet []byte, payload func() []byte) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.served == nil || time.Since(p.periodBegan) >= payloadPeriod {
		p.served = map[identity.NodeID]bool{}
		p.periodBegan = time.Now()
	}
	if p.served[to] {
		return packet
	}

	messages, body := messagesIn(packet), payload()
	if len(messages) == 0 || len(body) == 0 {
		return packet
	}
	all := packets(append(messages, append([]byte{typeUser, framePayload}, body...)))
	if len(all) > 1 {
		return packet // it is full, so a later one gets the payload
	}
	p.served[to] = true
	return all[0]
}
