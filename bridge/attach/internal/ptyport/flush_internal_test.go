package ptyport

import (
	"testing"

	"github.com/serialspan/serialspan/bridge/line"
)

func TestFlushCoversBytesThatAreReadLater(t *testing.T) {
	for _, test := range []struct {
		covered int
		reads   []int
		want    bool
	}{
		{2800, []int{2800}, true},
		{2800, []int{2048, 752}, true},
		{2800, []int{2801}, false},
		{2800, []int{2800, 1}, false},
		{0, []int{1}, false},
	} {
		h := flushHint{isFlushed: true, covered: test.covered}
		for _, n := range test.reads {
			h.noteWrite(line.Settings{Flow: line.FlowXONXOFF}, n)
		}
		if h.isFlushed != test.want || !h.mayBeHeld {
			t.Errorf("after the reads %v, a flush of %d bytes gives %+v; want flushed: %v, and held", test.reads, test.covered, h, test.want)
		}
	}
}
