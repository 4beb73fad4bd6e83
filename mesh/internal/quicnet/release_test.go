package quicnet_test

import (
	"errors"
	"math"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/internal/memnet"
)

func addrsOf(n *node) []net.Addr { return []net.Addr{memnet.AddrOf(n.id)} }

// wantReleased waits until the goroutines of the closed connections have ended, and checks that no state is left.
func wantReleased(t *testing.T, host, job *node) {
	t.Helper()
	time.Sleep(time.Minute)
	if host.HasPeer(job.id) {
		t.Fatalf("the host has state for the released job, with the connections %+v; want none", host.Connections())
	}
}

// An ephemeral member is suspended while it has a kept connection with a high round number, and the host releases
// its state. When it returns, both must agree on one new connection, whichever side dials.
func TestReleasedJobReturns(t *testing.T) {
	for _, dialer := range []string{"host", "job"} {
		t.Run("old connection dialed by the "+dialer, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				hub, host, job := startPair(t)
				from, to := host, job
				if dialer == "job" {
					from, to = job, host
				}
				from.SetRound(to.id, 5)
				if err := from.Connect(t.Context(), to.id); err != nil {
					t.Fatal(err)
				}

				suspend := func() {
					time.Sleep(time.Minute)
					hub.Cut(addrsOf(host), addrsOf(job))
					host.Release(job.id)
					wantReleased(t, host, job)
					hub.Heal(addrsOf(host), addrsOf(job))
				}

				suspend()
				wantConnections(t, 1, job)
				echoTime(t, host, job)
				echoTime(t, job, host)

				suspend()
				job.Renew(host.id) // as the mesh does when a path returns
				echoTime(t, job, host)
				echoTime(t, host, job)
			})
		})
	}
}

// A handshake that completes after Release must not create the member's state again.
func TestReleaseDuringDial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, host, job := startPair(t)
		time.AfterFunc(oneWay, func() { host.Release(job.id) })

		if _, err := host.Dial(t.Context(), job.id, "echo"); !errors.Is(err, net.ErrClosed) {
			t.Errorf("Dial returned %v, want net.ErrClosed", err)
		}
		wantReleased(t, host, job)
	})
}

// A released job has used the highest possible round. The host must still be able to dial other members.
func TestReleasedRoundDoesNotOverflow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hub := memnet.New(memnet.Config{Link: memnet.Link{Delay: oneWay}})
		var nodes []*node
		for _, id := range identities(t, 3) {
			nodes = append(nodes, start(t, hub, id, id.ID(), nil))
		}
		host, job, site := nodes[0], nodes[1], nodes[2]
		job.SetRound(host.id, math.MaxUint64-1)
		echoTime(t, job, host)

		host.Release(job.id)
		wantConnections(t, 0, host)
		echoTime(t, host, site)
	})
}
