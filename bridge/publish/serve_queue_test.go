package publish_test

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// newQueueFixture publishes "board" with busy "wait", and "meter". It also returns a session that holds the board.
func newQueueFixture(t *testing.T) (*bridgetest.Fixture, *bridgetest.Peer) {
	meter := bridgetest.USB("/dev/ttyUSB0", "0403", "6001", "A53X7K", "1-2")
	f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{
		{Match: profile.Match{VID: "0658"}, Name: "board", Busy: profile.BusyWait},
		{Match: profile.Match{VID: "0403"}, Name: "meter"},
	}}}, bridgetest.Zwave, meter)
	return f, f.DialOwner(session.Open{Device: "board", Take: session.TakeNormal})
}

// Forty jobs from one host wait for a board, and get it in order of arrival. They must not delay that host's opens
// of a different device.
func TestManyWaitingJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, holder := newQueueFixture(t)
		defer f.Close()
		runner := f.Consumer(2, 0)

		const count = 40
		turns := make(chan int, count)
		var jobs sync.WaitGroup
		for i := range count {
			jobs.Go(func() {
				port, err := runner.Open("board", client.PortOptions{Wait: true})
				if err != nil {
					t.Errorf("open for job %d: %v", i, err)
					return
				}
				turns <- i
				time.Sleep(100 * time.Millisecond)
				_ = port.Close()
			})
			time.Sleep(50 * time.Millisecond)
		}

		for range 10 {
			began := time.Now()
			port, err := runner.Open("meter", client.PortOptions{})
			if took := time.Since(began); err != nil || took > 0 {
				t.Errorf("the free device opened after %v with the error %v, want no delay", took, err)
				break
			}
			_ = port.Close()
			time.Sleep(3100 * time.Millisecond)
		}

		holder.Close()
		jobs.Wait()
		close(turns)
		var order []int
		for i := range turns {
			order = append(order, i)
		}
		if !slices.IsSorted(order) {
			t.Errorf("the jobs ran in the order %v, want ascending", order)
		}
	})
}

// The owner keeps at most 128 OPENs per host pending, and refuses further ones immediately. A device's queue holds
// 256 entries per host, and 1024 in total.
func TestQueueIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, _ := newQueueFixture(t)
		defer f.Close()

		// ask sends OPENs for new sessions, and returns how many of them the owner keeps waiting.
		var asking sync.WaitGroup
		ask := func(node byte, from, count int) (waiting int) {
			refused := make(chan struct{}, count)
			for i := from; i < from+count; i++ {
				asking.Go(func() {
					open := session.Open{Device: "board", Take: session.TakePolite, ID: session.ID{node, byte(i), byte(i >> 8), 1}}
					if _, err := f.TryOwner(identity.NodeID{node}, open); !errors.Is(err, session.CodeBusy) {
						t.Errorf("OPEN %d of node %d: %v, want busy", i, node, err)
					}
					refused <- struct{}{}
				})
			}
			synctest.Wait()
			return count - len(refused)
		}
		want := func(what string, have, want int) {
			t.Helper()
			if have != want {
				t.Errorf("%s: %d OPENs wait, want %d", what, have, want)
			}
		}

		want("the first host", ask(2, 0, 256), 128)
		asking.Wait() // the sessions stay in the queue after their OPEN requests have returned
		want("a host that has all its places", ask(2, 256, 1), 0)
		want("a session that has a place", ask(2, 255, 1), 1)
		for node := byte(3); node <= 5; node++ {
			want("another host", ask(node, 0, 256), 128)
		}
		want("a full queue", ask(6, 0, 1), 0)

		time.Sleep(10 * time.Second)
		want("after the places have expired", ask(6, 0, 1), 1)
		asking.Wait()
	})
}
