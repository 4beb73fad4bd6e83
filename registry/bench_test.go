package registry_test

import (
	"fmt"
	"testing"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// owners creates count owners with four devices each, and returns their messages and their member views.
func owners(tb testing.TB, count int) (messages [][]byte, all map[identity.NodeID]registry.MemberView) {
	tb.Helper()
	all = make(map[identity.NodeID]registry.MemberView)
	for i := range count {
		seed := [32]byte{byte(i), byte(i >> 8), 1}
		who := identity.FromSeed(seed)
		name := fmt.Sprintf("node%d", i)
		all[who.ID()] = registry.MemberView{Name: name, Alive: true}
		r := registry.New(registry.Config{Identity: who, Cluster: cluster, NodeName: name})
		if _, err := r.SetEpoch(1); err != nil {
			tb.Fatal(err)
		}

		var devices []registry.Device
		for d := range 4 {
			devices = append(devices, registry.Device{
				Name: fmt.Sprintf("%s-port%d", name, d), Kind: "serial", Line: "115200n81",
				Hardware: registry.Hardware{VID: "0403", PID: "6001", Serial: fmt.Sprintf("S%d-%d", i, d), Interface: "00"},
			})
		}
		publish(tb, r, devices...)
		messages = append(messages, everything(tb, r)...)
	}
	return messages, all
}

// BenchmarkMerge merges the messages of ten owners with four devices each, one message per operation. In "new" the
// registry starts empty. In "known" it already has every message, which is the usual case with gossip.
func BenchmarkMerge(b *testing.B) {
	messages, all := owners(b, 10)
	empty := func() *registry.Registry {
		r := node(b, 7)
		r.SetMembers(all)
		return r
	}

	run := func(b *testing.B, r *registry.Registry, fresh bool) {
		b.ReportAllocs()
		for i := 0; b.Loop(); i++ {
			if fresh && i%len(messages) == 0 {
				b.StopTimer()
				r = empty()
				b.StartTimer()
			}
			if _, err := r.Merge(messages[i%len(messages)]); err != nil {
				b.Fatal(err)
			}
		}
	}

	b.Run("new", func(b *testing.B) { run(b, nil, true) })
	b.Run("known", func(b *testing.B) {
		r := empty()
		for _, m := range messages {
			if _, err := r.Merge(m); err != nil {
				b.Fatal(err)
			}
		}
		run(b, r, false)
	})
}

// BenchmarkResolve resolves a name among the devices of a hundred owners.
func BenchmarkResolve(b *testing.B) {
	messages, all := owners(b, 100)
	r := node(b, 7)
	r.SetMembers(all)
	for _, m := range messages {
		if _, err := r.Merge(m); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportAllocs()
	for b.Loop() {
		if _, err := r.Resolve("node50-port2", nil); err != nil {
			b.Fatal(err)
		}
	}
}

// A successful lookup does the same work among 4 devices as among 400. Only a failed one searches for similar names.
func TestFindDoesNotSearchAllNames(t *testing.T) {
	allocations := func(count int, query string) float64 {
		messages, all := owners(t, count)
		r := node(t, 7)
		r.SetMembers(all)
		for _, wire := range messages {
			if _, err := r.Merge(wire); err != nil {
				t.Fatal(err)
			}
		}
		return testing.AllocsPerRun(10, func() {
			if _, err := r.Find(query, nil); err != nil {
				t.Fatal(err)
			}
		})
	}
	if few, many := allocations(1, "node0-port1"), allocations(100, "node0-port1"); many > few {
		t.Errorf("a lookup allocates %.0f times among 400 devices, want %.0f as among 4", many, few)
	}
}
