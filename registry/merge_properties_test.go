package registry_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/serialspan/serialspan/registry"
)

// history holds all messages that a few owners produced in a random sequence of steps.
type history struct {
	messages [][]byte
	owners   []*registry.Registry // in their final state
}

func randomDevices(t *rapid.T) []registry.Device {
	var devices []registry.Device
	for _, name := range []string{"a", "b", "c", "d"} {
		if rapid.Bool().Draw(t, "has "+name) {
			devices = append(devices, registry.Device{
				Name:   name,
				State:  registry.State(rapid.IntRange(0, 3).Draw(t, "state")),
				Detail: fmt.Sprint("detail ", rapid.IntRange(0, 2).Draw(t, "detail")),
			})
		}
	}
	return devices
}

// randomHistory lets owners publish, restart, jump to other epochs, and get each other's messages.
func randomHistory(t *rapid.T, tb testing.TB) history {
	var h history
	seen := make(map[string]bool)
	epochs := make([]uint64, 3)
	for i := range epochs {
		h.owners = append(h.owners, node(tb, i))
		epochs[i] = 1
	}

	for range rapid.IntRange(1, 15).Draw(t, "steps") {
		i := rapid.IntRange(0, len(h.owners)-1).Draw(t, "owner")
		r := h.owners[i]
		switch rapid.SampledFrom([]string{"publish", "publish", "publish", "jump", "restart", "hear"}).Draw(t, "step") {
		case "publish":
			publish(tb, r, randomDevices(t)...)
		case "jump":
			epochs[i]++
			if _, err := r.SetEpoch(epochs[i]); err != nil {
				t.Fatal(err)
			}
		case "restart":
			epochs[i]++
			h.owners[i] = registry.New(registry.Config{Identity: ident(i), Cluster: cluster})
			if _, err := h.owners[i].SetEpoch(epochs[i]); err != nil {
				t.Fatal(err)
			}
		case "hear":
			exchange(tb, r, h.owners[(i+1)%len(h.owners)])
		}

		for _, m := range everything(tb, h.owners[i]) {
			if !seen[string(m)] {
				seen[string(m)] = true
				h.messages = append(h.messages, m)
			}
		}
	}
	return h
}

// merged merges messages into a new registry. It checks that none is rejected as invalid, and that the outcome is
// Unchanged exactly when Knows reports true.
func merged(t *rapid.T, tb testing.TB, messages [][]byte) *registry.Registry {
	r := node(tb, 6)
	for _, m := range messages {
		known := r.Knows(m)
		did, err := r.Merge(m)
		if err != nil {
			t.Fatal(err)
		}
		if known != (did.Outcome == registry.Unchanged) {
			t.Errorf("Knows = %v, but the merge outcome is %v; want Unchanged exactly for known messages", known, did.Outcome)
		}
	}
	return r
}

// join returns a new registry with all messages of a and b.
func join(t *rapid.T, tb testing.TB, a, b *registry.Registry) *registry.Registry {
	return merged(t, tb, slices.Concat(everything(tb, a), everything(tb, b)))
}

func subset(t *rapid.T, messages [][]byte) [][]byte {
	return slices.DeleteFunc(slices.Clone(messages), func([]byte) bool { return rapid.Bool().Draw(t, "missed") })
}

func TestMergeLaws(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		all := randomHistory(rt, t).messages
		a, b, c := merged(rt, t, subset(rt, all)), merged(rt, t, subset(rt, all)), merged(rt, t, subset(rt, all))
		if join(rt, t, a, b).Root() != join(rt, t, b, a).Root() {
			rt.Error("merge is not commutative: a ∨ b differs from b ∨ a")
		}
		if join(rt, t, join(rt, t, a, b), c).Root() != join(rt, t, a, join(rt, t, b, c)).Root() {
			rt.Error("merge is not associative: (a ∨ b) ∨ c differs from a ∨ (b ∨ c)")
		}
		if join(rt, t, a, a).Root() != a.Root() {
			rt.Error("merge is not idempotent: a ∨ a differs from a")
		}
	})
}

func TestOrderAndRepetitionDoNotMatter(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		h := randomHistory(rt, t)
		some := subset(rt, h.messages)
		one := merged(rt, t, rapid.Permutation(some).Draw(rt, "order"))
		twice := rapid.Permutation(slices.Concat(some, some)).Draw(rt, "order with repetitions")
		if one.Root() != merged(rt, t, twice).Root() {
			rt.Error("reordering and repeating the messages changed the resulting state")
		}
		// A registry that has received every message must agree with each owner about that owner's devices.
		full := merged(rt, t, rapid.Permutation(h.messages).Draw(rt, "order of all"))
		for i, owner := range h.owners {
			if got, want := devicesOwnedBy(full, i), devicesOwnedBy(owner, i); len(want) > 0 && !slices.Equal(got, want) {
				rt.Errorf("devices of node %d = %v, want %v", i, got, want)
			}
		}
	})
}

func devicesOwnedBy(r *registry.Registry, n int) []string {
	var all []string
	for _, s := range r.Devices() {
		if s.Owner == ident(n).ID() {
			all = append(all, fmt.Sprint(s.Device.Name, s.Version, s.Device.Detail))
		}
	}
	return all
}

func TestDigestSyncConverges(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		var all [][]byte
		// Two histories for the same owners simulate cloned hosts that share an identity.
		for range rapid.IntRange(1, 2).Draw(rt, "machines of each identity") {
			all = append(all, randomHistory(rt, t).messages...)
		}
		draw := func() *registry.Registry {
			return merged(rt, t, rapid.Permutation(subset(rt, all)).Draw(rt, "order"))
		}
		a, b := draw(), draw()
		exchange(t, a, b)
		if a.Root() != b.Root() || !bytes.Equal(a.Digest(), b.Digest()) {
			rt.Error("the registries still differ after an exchange in both directions")
		}
		if messages, err := a.Answer(b.Digest()); len(messages) > 0 || err != nil {
			rt.Errorf("after the exchange, Answer returned %d messages, error %v; want none", len(messages), err)
		}
	})
}

// A malicious member tampers with messages that it has seen, and signs some with its own key. This must not change
// another owner's devices.
func TestForgedMessagesAreIgnored(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		victim := node(t, 0)
		publish(t, victim, randomDevices(rt)...)
		r := node(t, 1)
		exchange(t, r, victim)
		before := devicesOwnedBy(r, 0)

		mallory := node(t, 2)
		if _, err := mallory.SetEpoch(rapid.Uint64Min(2).Draw(rt, "epoch")); err != nil {
			rt.Fatal(err)
		}
		publish(t, mallory, randomDevices(rt)...)
		theirs, own := everything(t, victim), everything(t, mallory)

		for range 10 {
			forged := bytes.Clone(rapid.SampledFrom(slices.Concat(theirs, own)).Draw(rt, "message"))
			switch rapid.SampledFrom([]string{"as is", "flip", "splice", "resign"}).Draw(rt, "forgery") {
			case "flip":
				forged[rapid.IntRange(0, len(forged)-1).Draw(rt, "at")] ^= byte(rapid.IntRange(1, 255).Draw(rt, "bits"))
			case "splice":
				from := rapid.SampledFrom(own).Draw(rt, "from")
				n := rapid.IntRange(0, min(len(forged), len(from))).Draw(rt, "length")
				copy(forged[len(forged)-n:], from[len(from)-n:])
			case "resign":
				body := forged[1 : len(forged)-64]
				for _, context := range []string{"serialspan registry entry v1", "serialspan registry list v1"} {
					copy(forged[len(forged)-64:], ident(2).Sign(context, slices.Concat(cluster[:], body)))
					r.Merge(forged)
				}
			}
			r.Merge(forged)
		}

		if after := devicesOwnedBy(r, 0); !slices.Equal(before, after) {
			rt.Errorf("the victim's devices changed from %v to %v", before, after)
		}
	})
}
