package use

import (
	"fmt"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// TicketHeader is the HTTP header in which an agent passes Target.Ticket to a program, as the result of Ticket.Header.
const TicketHeader = "Serialspan-Ticket"

// Ticket is a reading of an owner's clock, as this host has received it. The zero value means none.
type Ticket struct {
	session.Ticket
	ArrivedAt time.Time // a suspend of this host since then only makes the next OPEN seem delayed
}

// Header returns the process, its clock, and the age of that reading. Both times are in milliseconds.
func (t Ticket) Header() string {
	if t.Process == 0 {
		return ""
	}
	return fmt.Sprintf("%d %d %d", t.Process, t.Millis, time.Since(t.ArrivedAt).Milliseconds())
}

// ParseTicketHeader is the reverse of Ticket.Header. It returns the zero value if text is not valid.
func ParseTicketHeader(text string) Ticket {
	var t Ticket
	var age uint32
	if _, err := fmt.Sscanf(text, "%d %d %d", &t.Process, &t.Millis, &age); err != nil || t.Process == 0 {
		return Ticket{}
	}
	t.ArrivedAt = time.Now().Add(-time.Duration(age) * time.Millisecond)
	return t
}

// Tickets remembers what the latest streams have shown about each owner. The zero value is ready, and it is safe for
// concurrent use. Note and Latest accept a nil Tickets, which remembers nothing.
type Tickets struct {
	mu      sync.Mutex
	byOwner map[identity.NodeID]ownerRecord
}

type ownerRecord struct {
	ticket    Ticket
	handshake time.Duration // from the latest OPEN to its ACCEPT; 0 if unknown
	// voidUntil is when the owner last failed to respond, stopped, or accepted without a ticket. Its process may have
	// ended, so tickets that arrived before then must not put a command at risk.
	voidUntil time.Time
}

// Note records an ACCEPT that has just arrived. handshake is the time since its OPEN was sent, or 0.
func (t *Tickets) Note(owner identity.NodeID, accept session.Accept, handshake time.Duration) {
	if accept.Ticket == nil {
		t.void(owner)
		return
	}
	t.set(owner, ownerRecord{ticket: Ticket{*accept.Ticket, time.Now()}, handshake: handshake})
}

// void discards the owner's tickets, including those that Target.Ticket may still bring.
func (t *Tickets) void(owner identity.NodeID) { t.set(owner, ownerRecord{voidUntil: time.Now()}) }

func (t *Tickets) set(owner identity.NodeID, r ownerRecord) {
	if t == nil {
		return
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byOwner == nil {
		t.byOwner = map[identity.NodeID]ownerRecord{}
	}
	t.byOwner[owner] = r
}

func (t *Tickets) get(owner identity.NodeID) ownerRecord {
	if t == nil {
		return ownerRecord{}
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byOwner[owner]
}

// Latest returns the newer of the remembered ticket and the target's own, or the zero value if neither counts.
func (t *Tickets) Latest(target Target) Ticket {
	r := t.get(target.Owner)
	if arrivedAt := target.Ticket.ArrivedAt; arrivedAt.After(r.ticket.ArrivedAt) && arrivedAt.After(r.voidUntil) {
		return target.Ticket
	}
	return r.ticket
}
