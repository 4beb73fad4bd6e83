package reconnect_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/reconnect"
)

// The hub's link is unlimited, but its 100 members are on mobile links, whose round trips vary from 30 to 150 ms.
// That must not count as congestion, so all members get their turns within 2 s.
func TestJitterIsNotCongestion(t *testing.T) {
	const members, shortest, jitter = 100, 30 * time.Millisecond, 60 * time.Millisecond
	var m reconnect.Machine
	for i := range byte(members) {
		id := identity.NodeID{1 + i}
		m.PathLost(id, reconnect.Held)
		m.Responded(0, reconnect.Response{Member: id, RoundTrip: shortest})
		m.PathUp(id)
	}

	random := rand.New(rand.NewPCG(1, 1))
	oneWayJitter := func() time.Duration { return time.Duration(random.Int64N(int64(jitter))) }
	arrivals := make(map[time.Duration][]reconnect.Response)
	connected := 0
	for now := reconnect.TickInterval; now <= 2*time.Second; now += reconnect.TickInterval {
		for _, response := range arrivals[now] {
			m.Responded(now, response)
		}

		actions, _ := m.Tick(now, members)
		for _, action := range actions {
			if action.Kind == reconnect.Connect {
				connected++
				continue
			}
			roundTrip := (shortest + oneWayJitter() + oneWayJitter()).Round(reconnect.TickInterval)
			arrivals[now+roundTrip] = append(arrivals[now+roundTrip], reconnect.Response{Member: action.Member, RoundTrip: roundTrip})
		}
	}

	if connected != members {
		t.Errorf("%d members got their turns in 2 s, want %d", connected, members)
	}
}
