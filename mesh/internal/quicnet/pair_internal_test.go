package quicnet

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/serialspan/serialspan/mesh/identity"
)

var (
	small = identity.NodeID{1}
	large = identity.NodeID{2}
)

func TestPairAdopt(t *testing.T) {
	type arrival struct {
		name string
		key  connectionKey
	}
	old, fresh := instance{1}, instance{2}
	rows := []struct {
		name     string
		arrivals []arrival
		current  string
		left     []string // remaining connections, in the order in which they were added
	}{
		{"tie, smaller first", []arrival{{"s", connectionKey{old, 1, 1, small}}, {"l", connectionKey{old, 1, 1, large}}}, "s", []string{"s", "l"}},
		{"tie, larger first", []arrival{{"l", connectionKey{old, 1, 1, large}}, {"s", connectionKey{old, 1, 1, small}}}, "s", []string{"l", "s"}},
		{"higher round of the larger wins", []arrival{{"s", connectionKey{old, 1, 1, small}}, {"l", connectionKey{old, 2, 1, large}}}, "l", []string{"s", "l"}},
		{"lower round comes late", []arrival{{"l", connectionKey{old, 2, 1, large}}, {"s", connectionKey{old, 1, 1, small}}}, "l", []string{"l", "s"}},
		{"given up by the peer", []arrival{{"s", connectionKey{old, 1, 1, small}}, {"l", connectionKey{old, 2, 2, large}}}, "l", []string{"l"}},
		{"same dialer again", []arrival{{"a", connectionKey{old, 1, 1, small}}, {"b", connectionKey{old, 3, 1, small}}}, "b", []string{"b"}},
		{"restart with lower round", []arrival{{"a", connectionKey{old, 9, 1, small}}, {"b", connectionKey{fresh, 1, 1, large}}}, "b", []string{"b"}},
		{"restart ends draining too", []arrival{{"a", connectionKey{old, 9, 1, small}}, {"b", connectionKey{old, 9, 1, large}}, {"c", connectionKey{fresh, 1, 1, small}}}, "c", []string{"c"}},
	}

	for _, row := range rows {
		t.Run(row.name, func(t *testing.T) {
			var p pair[string]
			gone := make(map[string]bool)
			for _, a := range row.arrivals {
				for _, l := range p.add(a.name, a.key) {
					gone[l] = true
				}
			}

			var left []string
			for _, e := range p.connections {
				left = append(left, e.connection)
			}
			if current, ok := p.current(); !ok || current != row.current || !slices.Equal(left, row.left) {
				t.Errorf("current %q of %v, want %q of %v", current, left, row.current, row.left)
			}
			for _, a := range row.arrivals {
				if gone[a.name] == slices.Contains(left, a.name) {
					t.Errorf("connection %q: closed = %v, remaining = %v; want it either closed or remaining", a.name, gone[a.name], left)
				}
			}

			p.remove(row.current)
			if current, ok := p.current(); ok != (len(left) > 1) || current == row.current {
				t.Errorf("after removing %q, current = %q, %v; want the other connection of %v, if any", row.current, current, ok, left)
			}
		})
	}
}

func TestPairNextRoundAndFloor(t *testing.T) {
	var p pair[string]
	check := func(when string, wantRound, wantFloor uint64, wantAcceptor instance) {
		t.Helper()
		if round, floor, acceptor := p.next(); round != wantRound || floor != wantFloor || acceptor != wantAcceptor {
			t.Errorf("%s: %d-%d of %x, want %d-%d of %x", when, round, floor, acceptor, wantRound, wantFloor, wantAcceptor)
		}
	}
	check("first dial", 1, 1, instance{})
	check("after a failure", 2, 1, instance{})
	p.add("a", connectionKey{instance: instance{1}, round: 7})
	p.remove("a")
	check("after a connection of round 7", 8, 8, instance{1})
	p.add("b", connectionKey{instance: instance{2}, round: 1})
	p.remove("b")
	check("after round 1 of a fresh instance", 9, 2, instance{2})
}

// If several connections are established at the same time, both sides choose the same one, regardless of the order
// in which they see them.
func TestPairsAgree(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		var keys []connectionKey
		used := make(map[connectionKey]bool)
		for range 2 + rng.IntN(4) {
			k := connectionKey{round: uint64(1 + rng.IntN(3)), floor: 1, dialer: small}
			if rng.IntN(2) == 0 {
				k.dialer = large
			}
			if !used[k] { // a dialer never uses a round twice
				used[k] = true
				keys = append(keys, k)
			}
		}

		choose := func() connectionKey {
			var p pair[int]
			for _, i := range rng.Perm(len(keys)) {
				p.add(i, keys[i])
			}
			i, _ := p.current()
			return keys[i]
		}
		if a, b := choose(), choose(); a != b {
			t.Fatalf("from %v, the two sides chose %v and %v, want the same", keys, a, b)
		}
	}
}

// A peer that keeps dialing holds no more connections than a well-behaved one, whichever round numbers it uses.
func TestPairIsBounded(t *testing.T) {
	for name, round := range map[string]func(i int) uint64{
		"falling": func(i int) uint64 { return uint64(100 - i) },
		"equal":   func(int) uint64 { return 100 },
		"rising":  func(i int) uint64 { return uint64(100 + i) },
	} {
		t.Run(name, func(t *testing.T) {
			var p pair[int]
			closed := len(p.add(-1, connectionKey{round: 50, dialer: large}))
			for i := range 100 {
				closed += len(p.add(i, connectionKey{round: round(i), dialer: small}))
			}
			if len(p.connections) != 2 || closed != 99 {
				t.Errorf("%d connections are open and %d closed, want 2 and 99", len(p.connections), closed)
			}
		})
	}
}
