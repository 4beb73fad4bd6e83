package gossip

import (
	"bytes"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// The rumour cache keeps entries that are in use, expires old ones, and is limited in size.
func TestRumoursAreRememberedForAWhile(t *testing.T) {
	var r rumours
	now := time.Now()
	r.get(now, []byte("a")).sent = true
	if !r.get(now.Add(rumourFor-1), []byte("a")).sent || !r.get(now.Add(2*rumourFor-2), []byte("a")).sent {
		t.Error("a rumour was forgotten while it was sent")
	}
	if r.get(now.Add(10*rumourFor), []byte("a")).sent {
		t.Error("a rumour was remembered too long")
	}

	for i := range 3 * rumourLimit {
		r.get(now.Add(10*rumourFor), []byte{byte(i), byte(i >> 8), byte(i >> 16)})
	}
	if n := len(r.current) + len(r.previous); n > 2*rumourLimit {
		t.Errorf("%d rumours are remembered, want at most %d", n, 2*rumourLimit)
	}

	r.expire(now.Add(20 * rumourFor))
	if r.current != nil || r.previous != nil {
		t.Error("expire did not free the idle rumour cache")
	}
}

// When memberlist sends a packet in a large cluster, its rumours are redirected to the neighbours, once each. The
// rest of the packet goes to the original recipient.
func TestDivert(t *testing.T) {
	alive, ping := []byte{typeAlive, 1}, []byte{0, 2}
	both := packets([][]byte{ping, alive})[0]
	id := func(i int) identity.NodeID { return identity.NodeID{byte(i), 4: byte(3 * i), 8: byte(7 * i)} }

	for name, row := range map[string]struct {
		members int
		to      State
		want    []byte
	}{
		"large cluster":  {20, Alive, ping},
		"dead":           {20, Dead, both},
		"sparse cluster": {smallCluster - 2, Alive, both},
	} {
		g := &Gossip{cfg: Config{Hubs: noHubs{}, Self: id(0)}, members: make(map[identity.NodeID]*member), floodWake: make(chan struct{}, 1)}
		for i := range row.members {
			g.members[id(i)] = &member{state: Alive}
		}
		other := id(row.members)
		g.members[other] = &member{state: row.to}
		if row.to == Alive {
			other = id(1)
		}

		near := g.neighbourhood()
		g.noteSender(near[0], alive)
		for range 2 {
			if rest := g.divertRumours(other, both); !bytes.Equal(rest, row.want) {
				t.Errorf("%s: %x is left, want %x", name, rest, row.want)
			}
		}

		flood := g.drainFloodQueue(time.Now())
		if len(flood) != len(near)-1 || flood[near[0]] != nil {
			t.Errorf("%s: sent to %d of %d neighbours, want all but the one that has sent it", name, len(flood), len(near))
		}
		for _, m := range flood {
			if len(m) != 1 || !bytes.Equal(m[0], alive) {
				t.Errorf("%s: a neighbour gets %x, want only %x", name, m, alive)
			}
		}
	}
}
