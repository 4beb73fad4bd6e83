package waits

import (
	"maps"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/identity"
)

// Device identifies a device by its owner, and its name on that owner.
type Device struct {
	Owner identity.NodeID
	Name  string
}

// Used returns the devices that consumers have open, or had open within the last minute. A program
// whose device does not respond typically closes it and restarts, and still counts as its user in
// between.
func (t *Tracker) Used() map[Device]bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	used := map[Device]bool{}
	for device, at := range t.closed {
		if time.Since(at) <= linger {
			used[device] = true
		}
	}
	for _, r := range t.records {
		for s := range r.streams {
			if !s.acceptedAt.IsZero() {
				used[Device{s.owner, s.open.Device}] = true
			}
		}
	}
	return used
}

// HasSession reports whether a consumer that requested a device with this query has a stream that the
// owner has accepted.
func (t *Tracker) HasSession(query string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for key, r := range t.records {
		for s := range r.streams {
			if key.Device == query && !s.acceptedAt.IsZero() {
				return true
			}
		}
	}
	return false
}

// ProgramSessions returns the accepted streams of all consumers except attachments. It omits devices
// of self, whose sessions the publisher lists. Since is the age of the stream, not of the session.
func (t *Tracker) ProgramSessions(self identity.NodeID) (all []client.Session) {
	t.mu.Lock()
	defer t.mu.Unlock()
	state := map[bool]string{true: "open", false: "holding"}
	for key, r := range t.records {
		for s := range r.streams {
			if !s.acceptedAt.IsZero() && s.owner != self && key.Consumer.Kind != AttachmentConsumer {
				all = append(all, client.Session{
					ID: s.open.ID.String(), Device: s.open.Device, Role: "consumer", PeerID: s.owner, State: state[s.isServed(time.Now())],
					Kind: client.Kind(s.open.Kind), User: key.Consumer.String(), ReadOnly: s.open.ReadOnly, Sent: s.sent, Received: s.received,
					Since: client.Seconds(time.Since(s.acceptedAt)), RTT: s.RoundTrip().Seconds() * 1000,
				})
			}
		}
	}
	return all
}

// Holder returns a consumer on this host, other than requester, that currently has the device open for
// writing.
func (t *Tracker) Holder(device Device, requester Key) (holder Wait, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for key, r := range t.records {
		for s := range r.streams {
			isWriter := !s.acceptedAt.IsZero() && !s.open.ReadOnly && s.isServed(time.Now())
			isOtherWriter := isWriter && key != requester && device == (Device{s.owner, s.open.Device})
			if isOtherWriter && (!ok || key.Consumer.String() < holder.Consumer.String()) {
				holder, ok = Wait{Key: key, Kind: r.kind, Claim: r.claim, Owner: r.owner}, true
			}
		}
	}
	return holder, ok
}

// noteClosedLocked records the end of an accepted stream. mu is held.
func (t *Tracker) noteClosedLocked(device Device) {
	now := time.Now()
	if now.Sub(t.lastSweep) > linger {
		maps.DeleteFunc(t.closed, func(_ Device, at time.Time) bool { return now.Sub(at) > linger })
		t.lastSweep = now
	}
	t.closed[device] = now
}
