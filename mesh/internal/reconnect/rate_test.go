package reconnect_test

import (
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/reconnect"
)

// modelLink simulates a hub's link with an unbounded queue. Each new connection adds 5 kB to the queue, and is
// established when those bytes have passed.
type modelLink struct {
	bytesPerSecond time.Duration
	roundTrip      time.Duration
	lateMembers    byte // number of members whose own links add 500 ms to the round trip
}

// connectAll simulates 100 members that reconnect at once. It returns the time until the last one is connected,
// and the longest queueing delay.
func (l modelLink) connectAll() (took, longestQueue time.Duration) {
	type arrival struct {
		at       time.Duration
		response reconnect.Response
	}
	var (
		m          reconnect.Machine
		inFlight   []arrival
		connecting = map[identity.NodeID]time.Duration{} // when each connection will be established
		queue      time.Duration
	)

	waiting := 100
	for i := range waiting {
		id := identity.NodeID{byte(1 + i)}
		m.PathLost(id, reconnect.Unused)
		m.Responded(0, reconnect.Response{Member: id, RoundTrip: l.roundTrip})
		m.PathUp(id)
	}

	for waiting > 0 && took < time.Minute {
		took += reconnect.TickInterval
		queue = max(0, queue-reconnect.TickInterval)
		for _, a := range inFlight {
			if a.at <= took {
				m.Responded(took, a.response)
			}
		}
		inFlight = slices.DeleteFunc(inFlight, func(a arrival) bool { return a.at <= took })

		for id, at := range connecting {
			if at <= took {
				m.Finish(id)
			}
		}

		actions, _ := m.Tick(took, 100)
		for _, action := range actions {
			if action.Kind == reconnect.Connect {
				waiting--
				queue += 5000 * time.Second / l.bytesPerSecond
				connecting[action.Member] = took + queue + l.roundTrip
				continue
			}
			roundTrip := l.roundTrip + queue
			if action.Member[0] <= l.lateMembers {
				roundTrip += 500 * time.Millisecond
			}
			inFlight = append(inFlight, arrival{took + roundTrip, reconnect.Response{Member: action.Member, RoundTrip: roundTrip}})
		}
		longestQueue = max(longestQueue, queue)
	}
	return took, longestQueue
}

// The reconnection rate must adapt to the link's bandwidth. Members must connect quickly on a fast link, and must
// not build up a long queue on a slow one.
func TestRateFollowsTheLink(t *testing.T) {
	const ms = time.Millisecond
	for _, row := range []struct {
		name              string
		link              modelLink
		maxTime, maxQueue time.Duration
	}{
		{"fast", modelLink{10e6, 30 * ms, 0}, 1500 * ms, 50 * ms},
		{"fast and far", modelLink{10e6, 600 * ms, 0}, 1500 * ms, 50 * ms},
		{"fast, with two slow members", modelLink{10e6, 30 * ms, 2}, 1500 * ms, 50 * ms},
		{"2 Mbit/s", modelLink{250e3, 30 * ms, 0}, 5000 * ms, 1000 * ms},
		{"500 kbit/s", modelLink{62500, 30 * ms, 0}, 15000 * ms, 1000 * ms},
		{"250 kbit/s", modelLink{31250, 30 * ms, 0}, 25000 * ms, 2000 * ms},
	} {
		took, queue := row.link.connectAll()
		if took > row.maxTime || queue > row.maxQueue {
			t.Errorf("%s: took %v with a queue of %v; want at most %v and %v", row.name, took, queue, row.maxTime, row.maxQueue)
		}
	}
}

// A hundred members wait, and no connection succeeds for ten seconds. Only on a congested link may that hold back the others.
// There, a member that has timed out must get another turn, but after those that have had none.
func TestUnfinishedConnectionsAreLimited(t *testing.T) {
	const roundTrip = 30 * time.Millisecond
	for name, row := range map[string]struct {
		probeDelay time.Duration
		isLimited  bool
	}{"calm": {0, false}, "a little late": {60 * time.Millisecond, false}, "congested": {200 * time.Millisecond, true}} {
		var (
			m         reconnect.Machine
			now       time.Duration
			connects  []identity.NodeID
			responses = map[identity.NodeID]time.Duration{} // when each probed member responds
		)
		for i := range 100 {
			id := identity.NodeID{byte(1 + i)}
			m.PathLost(id, reconnect.Unused)
			m.Responded(0, reconnect.Response{Member: id, RoundTrip: roundTrip})
			m.PathUp(id)
		}
		run := func(length time.Duration) {
			for end := now + length; now < end; now += reconnect.TickInterval {
				for id, at := range responses {
					if at <= now {
						m.Responded(now, reconnect.Response{Member: id, RoundTrip: roundTrip + row.probeDelay})
						delete(responses, id)
					}
				}
				actions, _ := m.Tick(now, 100)
				for _, a := range actions {
					if a.Kind == reconnect.Connect {
						connects = append(connects, a.Member)
					} else {
						responses[a.Member] = now + roundTrip + row.probeDelay
					}
				}
			}
		}

		run(10 * time.Second)
		started := slices.Clone(connects)
		if isLimited := len(started) < 100; isLimited != row.isLimited || (isLimited && len(started) > 10) {
			t.Fatalf("%s: %d connections were started; limited to about 8: want %v", name, len(started), row.isLimited)
		}
		for _, id := range started {
			if isQueued := m.TimedOut(id); isQueued != row.isLimited {
				t.Fatalf("%s: TimedOut = %v, want %v", name, isQueued, row.isLimited)
			}
		}

		run(10 * time.Second)
		later := connects[len(started):]
		if row.isLimited && (len(later) == 0 || slices.Contains(started, later[0])) {
			t.Errorf("%s: after the timeouts, %v were connected, want members that have had no turn", name, later)
		}
	}
}
