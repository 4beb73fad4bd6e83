package device

import (
	"context"
	"fmt"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// usersPause is the minimum time between two updates of the list of users. Sessions may start and end a thousand
// times a second.
const usersPause = 500 * time.Millisecond

// announceUsers sends each consumer the list of the device's other users, whenever that list changes. It runs
// until ctx is done.
func announceUsers(ctx context.Context, set *leaseSet, nameOf func(identity.NodeID) string) {
	for {
		leases, changed := set.watch()
		if sendUserLists(leases, nameOf) {
			if !chans.Sleep(ctx, usersPause) {
				return
			}
		}
		if !chans.Wait(ctx, changed) {
			return
		}
	}
}

// sendUserLists sends each consumer the names of the other users, if they have changed. It reports whether it sent
// anything. Only announceUsers calls it.
func sendUserLists(leases []*lease, nameOf func(identity.NodeID) string) (sent bool) {
	names := make([]string, len(leases))
	for i, l := range leases {
		names[i] = nameOf(l.peer)
		if l.readOnly {
			names[i] += " (read-only)"
		}
	}
	for i, l := range leases {
		if text := joinOthers(names, i); l.sentUsers != text && l.link.OfferControl(session.Control{Kind: session.KindUsers, Text: text}) {
			l.sentUsers = text
			sent = true
		}
	}
	return sent
}

// joinOthers joins all names except the one at index self. The result fits into a control: if there are too many
// names, it ends with a count, such as "and 7 more".
func joinOthers(names []string, self int) string {
	const room = session.MaxText - len(" and 99 more")
	var text []byte
	for i, name := range names {
		if i == self {
			continue
		}
		if len(text)+len(", ")+len(name) > room {
			left := len(names) - i
			if self > i {
				left--
			}
			return clip(fmt.Sprintf("%s and %d more", text, left))
		}

		if len(text) > 0 {
			text = append(text, ", "...)
		}
		text = append(text, name...)
	}
	return string(text)
}
