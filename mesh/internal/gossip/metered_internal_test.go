package gossip

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

func TestDigestsOnAMeteredLine(t *testing.T) {
	for isLeftToRelay, want := range map[bool]int{false: 16, true: 4} {
		to := identity.NodeID{1}
		g := &Gossip{members: map[identity.NodeID]*member{to: {}}, cfg: Config{
			IsMetered:     func(identity.NodeID) bool { return true },
			IsLeftToRelay: func(identity.NodeID) bool { return isLeftToRelay },
		}}
		sent, began := 0, time.Now()
		for passed := time.Duration(0); passed < 4*time.Hour; passed += time.Minute {
			if g.isDigestDue(began.Add(passed), to, digest{}) {
				sent++
			}
		}
		if sent != want {
			t.Errorf("IsLeftToRelay = %v: sent %d digests in four hours, want %d", isLeftToRelay, sent, want)
		}
	}
}
