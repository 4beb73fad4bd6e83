package members_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/gossip"
	"github.com/serialspan/serialspan/mesh/internal/join"
)

// reached returns the result of a completed handshake that this host initiated with the given node.
func (f *fixture) reached(node byte) *join.Peer {
	return &join.Peer{Record: f.sign(node, 10+node, 1), Initiator: true}
}

// A host reaches both halves of a partitioned LAN at the same time. It must fetch the full member list from only a
// few members, but still compare secrets with all of them.
func TestExchangesTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		m, stop := f.start()
		defer stop()

		var halves [2][]gossip.Member
		halfOf := map[identity.NodeID]byte{}
		for i := range byte(20) {
			id := f.reached(1 + i).Record.ID()
			halves[i/10], halfOf[id] = append(halves[i/10], gossip.Member{ID: id, State: gossip.Alive}), i/10
		}

		var all, whole atomic.Int32
		f.exchange = func(_ context.Context, id identity.NodeID, together bool) error {
			all.Add(1)
			time.Sleep(10 * time.Millisecond)
			if !together {
				whole.Add(1)
				m.HandleLiveness(halves[halfOf[id]])
			}
			return nil
		}

		for i := range byte(20) {
			m.HandleJoined(f.reached(1 + i))
		}
		time.Sleep(time.Second)
		if all.Load() != 20 || whole.Load() > 4 || len(m.Alive()) != 20 {
			t.Errorf("%d exchanges, %d of the whole list, %d members alive; want 20, at most 4, 20", all.Load(), whole.Load(), len(m.Alive()))
		}
	})
}

func TestSilentMembersDoNotBlockExchanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		m, stop := f.start()
		defer stop()

		healthy, done := f.reached(9), make(chan struct{})
		f.exchange = func(ctx context.Context, id identity.NodeID, _ bool) error {
			if id == healthy.Record.ID() {
				close(done)
				return nil
			}
			<-ctx.Done()
			return ctx.Err()
		}

		for i := range byte(3) {
			m.HandleJoined(f.reached(1 + i))
		}
		synctest.Wait()

		m.HandleJoined(healthy)
		select {
		case <-done:
		case <-time.After(1100 * time.Millisecond):
			t.Error("the exchange with the healthy member did not start within 1.1s")
		}
	})
}

// Handshakes during an exchange cause one more exchange right after it, whatever its result.
func TestOneExchangePerMember(t *testing.T) {
	for _, first := range []error{nil, errors.New("the member has restarted")} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t)
			m, stop := f.start()
			defer stop()

			var begun atomic.Int32
			results := make(chan error)
			defer close(results)
			f.exchange = func(context.Context, identity.NodeID, bool) error {
				begun.Add(1)
				return <-results
			}
			want := func(n int32) {
				t.Helper()
				synctest.Wait()
				if begun.Load() != n {
					t.Fatalf("first result %v: %d exchanges have begun, want %d", first, begun.Load(), n)
				}
			}

			for range 3 {
				m.HandleJoined(f.reached(1))
				want(1)
			}

			results <- first
			want(2)
			results <- nil
			time.Sleep(time.Minute)
			want(2)
		})
	}
}
