package access

import (
	"fmt"
	"testing"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/registry"
)

func TestRestrictionsForgetOldBoards(t *testing.T) {
	m := newRestrictions(nil)
	m.updateRules([]profile.Rule{
		{Match: profile.Match{VID: "0403"}, Access: profile.AccessOnly}, {Match: profile.Match{Path: "/dev/tty-test0"}, Access: profile.AccessOnly},
	})
	for n := range 2 * maxSticks {
		board := profile.Candidate{Hardware: registry.Hardware{VID: "0403", Serial: fmt.Sprint("BOARD", n)}}
		m.add(0, board)
		m.add(1, board)
	}
	if m.locate(nil, nil); len(m.all[0].Sticks) != maxSticks || len(m.all[1].Sticks) != 2*maxSticks {
		t.Errorf("the rules remember %d and %d sticks, want %d and %d", len(m.all[0].Sticks), len(m.all[1].Sticks), maxSticks, 2*maxSticks)
	}
}
