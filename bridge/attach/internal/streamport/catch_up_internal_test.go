package streamport

import (
	"testing"

	"github.com/serialspan/serialspan/bridge/session"
)

func TestCatchUpEndsWithTheBacklog(t *testing.T) {
	var c catchUp
	want := func(when string, limit int) {
		t.Helper()
		if got := c.backlogLimit(); got != limit {
			t.Errorf("%s: the limit is %d, want %d", when, got, limit)
		}
	}
	want("before an outage", maxBacklog)

	c.begin()
	c.noteBytes(session.MaxBuffer, 0)
	c.noteBytes(1, session.MaxBuffer)
	want("while the client is behind", maxBacklog+session.MaxBuffer)

	c.noteBytes(1, 0)
	want("after it has caught up", maxBacklog)
}
