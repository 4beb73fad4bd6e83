package waits

import (
	"cmp"
	"errors"
	"maps"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// Denial records that an owner has denied access to an attachment's program. Unlike a Wait, it is
// reported after a single attempt and does not expire, because a program that polls may try only once
// an hour.
type Denial struct {
	Owner identity.NodeID
	Cause error     // the error of the latest refusal
	Since time.Time // the time of the first refusal
}

// noteDenialLocked records a Denial if the cause is one, and reports whether it did. mu is held.
func (t *Tracker) noteDenialLocked(key Key, owner identity.NodeID, cause error) bool {
	if key.Consumer.Kind != AttachmentConsumer || !errors.Is(cause, session.CodeRefused) {
		return false
	}
	since := cmp.Or(t.denials[key].Since, time.Now())
	t.denials[key] = Denial{Owner: owner, Cause: cause, Since: since}
	return true
}

// Denials returns the denials that neither an accepted stream nor EndDenial has ended.
func (t *Tracker) Denials() map[Key]Denial {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.denials)
}

// EndDenial forgets a denial, unless the program has been refused again since Denials returned it.
func (t *Tracker) EndDenial(key Key, denial Denial) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.denials[key] == denial {
		delete(t.denials, key)
	}
}
