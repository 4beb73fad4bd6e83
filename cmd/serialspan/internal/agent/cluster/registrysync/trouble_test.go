package registrysync_test

import (
	"errors"
	"net"
	"testing"
	"testing/synctest"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster/registrysync"
)

// garbled changes the type of the first frame that is read.
type garbled struct {
	net.Conn
	done bool
}

func (g *garbled) Read(p []byte) (int, error) {
	n, err := g.Conn.Read(p)
	if n > 0 && !g.done {
		p[0], g.done = 77, true
	}
	return n, err
}

// Troubles lists a member whose messages cannot be parsed, until a sync with that member succeeds.
func TestTroubleWithGarbledMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHub(t, 2)
		defer h.stopAll()
		h.cut = func(c net.Conn) net.Conn { return &garbled{Conn: c} }
		h.run(h.nodes...)
		engine := h.nodes[0].engine
		h.within(2*interval, "the member is named", func() bool {
			all := engine.Troubles()
			return len(all) == 1 && all[0].Peer == h.nodes[1].id.ID() && errors.Is(all[0].Err, registrysync.ErrNotUnderstood)
		})

		h.mu.Lock()
		h.cut = nil
		h.mu.Unlock()
		h.within(2*interval, "the trouble is over", func() bool { return len(engine.Troubles()) == 0 })
	})
}

// Troubles reports failed syncs only while the registries are known to differ.
func TestTroubleWithFailingComparisons(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHub(t, 2)
		defer h.stopAll()
		const many = 1000
		h.refuse.Store(many)
		h.run(h.nodes...)
		engine := h.nodes[0].engine
		h.within(10*interval, "many dials have failed", func() bool { return h.refuse.Load() < many-12 })
		if all := engine.Troubles(); len(all) > 0 {
			t.Errorf("Troubles returned %v before any known difference, want none", all)
		}

		engine.OnDiffer(h.nodes[1].id.ID())
		if all := engine.Troubles(); len(all) != 1 || errors.Is(all[0].Err, registrysync.ErrNotUnderstood) {
			t.Errorf("Troubles returned %v after a known difference, want one entry other than ErrNotUnderstood", all)
		}

		h.refuse.Store(0)
		h.within(2*interval, "the trouble is over", func() bool { return len(engine.Troubles()) == 0 })
	})
}
