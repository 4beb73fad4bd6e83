package mesh_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/meshtest"
)

const fullSize = 1120 // the largest datagram that is not split in two

// trySize calls TryPathSize, and returns the result and how long it took.
func trySize(t *testing.T, from, to *meshtest.Node) (mesh.PathSize, time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	began := time.Now()
	size, err := from.TryPathSize(ctx, to.Self())
	if err != nil {
		t.Fatal(err)
	}
	return size, time.Since(began)
}

func TestPathSize(t *testing.T) {
	const delay = 20 * time.Millisecond
	for _, test := range []struct {
		name        string
		there, back meshtest.Link
		want        mesh.PathSize // only There and Back; the test fills in the other fields
		within      time.Duration
	}{
		{"all get through", meshtest.Link{}, meshtest.Link{}, mesh.PathSize{There: fullSize, Back: fullSize}, 2 * delay},
		{"just so", meshtest.Link{MTU: fullSize}, meshtest.Link{MTU: fullSize}, mesh.PathSize{There: fullSize, Back: fullSize}, 2 * delay},
		{"black hole both ways", meshtest.Link{MTU: 1052}, meshtest.Link{MTU: 1052}, mesh.PathSize{There: 1052}, 6 * time.Second},
		{"black hole on the way there", meshtest.Link{MTU: fullSize - 1}, meshtest.Link{}, mesh.PathSize{There: fullSize - 1}, 6 * time.Second},
		{"black hole on the way back", meshtest.Link{}, meshtest.Link{MTU: 1052}, mesh.PathSize{There: fullSize, Back: 1052}, 6 * time.Second},
		{"nothing gets through", meshtest.Link{Loss: 1}, meshtest.Link{}, mesh.PathSize{}, 2 * time.Second},
		{"losses", meshtest.Link{Loss: 0.05}, meshtest.Link{Loss: 0.05}, mesh.PathSize{There: fullSize, Back: fullSize}, 2 * time.Second},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				net := newNetwork(t, meshtest.Link{Delay: delay})
				a := net.Start("a", meshtest.Options{})
				b := net.Start("b", meshtest.Options{Join: []*meshtest.Node{a}})
				net.WaitFor(2*time.Second, "both to see each other", func() bool { return allAlive(a, b)() && path(a, b) == "direct" })
				test.there.Delay, test.back.Delay = delay, delay
				net.SetDirection(a, b, test.there)
				net.SetDirection(b, a, test.back)

				have, took := trySize(t, a, b)
				test.want.Path, test.want.Endpoint, test.want.Headers = "direct", b.Addr.String(), 28
				test.want.Data, test.want.Full = fullSize, fullSize
				test.want.Seen = have.Seen // covered by TestObservedAddressRevealsNATKind
				if have != test.want || took > test.within+time.Millisecond {
					t.Errorf("TryPathSize = %+v after %v; want %+v within %v", have, took, test.want, test.within)
				}
			})
		})
	}
}

// The size of a relayed path is limited by the leg with the smaller MTU. Long messages are split in two on each
// leg.
func TestPathSizeThroughRelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		r1, r2, a, b := relayed(t, net)
		timeFirstByte(t, a, b)

		const uncut = 1024 - 16 // minus the NodeID in the relay header
		whole := mesh.PathSize{Path: path(a, b), Data: uncut, Full: uncut, There: uncut, Back: uncut}
		if have, _ := trySize(t, a, b); have != whole {
			t.Errorf("TryPathSize = %+v, want %+v", have, whole)
		}

		const (
			uplink  = 600 // MTU from the relays to b; too small even for a split message
			largest = 524 // plus 16 bytes of NodeID, 20 of headers and 32 for WireGuard makes 592
		)
		for _, relay := range []*meshtest.Node{r1, r2} {
			net.SetDirection(relay, b, meshtest.Link{Delay: lan.Delay, MTU: uplink})
		}
		if have, _ := trySize(t, a, b); have.There != largest || have.Headers != 0 {
			t.Errorf("with an MTU of %d on one leg, TryPathSize = %+v; want There %d and Headers 0", uplink, have, largest)
		}

		want := mesh.PathSize{Path: "direct", Endpoint: b.Addr.String(), Data: fullSize, Full: fullSize, There: uplink, Headers: 28}
		want.Seen = r1.Addr
		if have, _ := trySize(t, r1, b); have != want {
			t.Errorf("the relay has %+v; want %+v", have, want)
		}
	})
}

func TestPathSizeWithoutPath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		a := net.Start("a", meshtest.Options{})
		if _, err := a.TryPathSize(t.Context(), a.Self()); !errors.Is(err, mesh.ErrNoPath) {
			t.Errorf("TryPathSize = %v, want ErrNoPath", err)
		}
	})
}

// The addresses at which two public members see a node reveal which kind of NAT it is behind.
func TestObservedAddressRevealsNATKind(t *testing.T) {
	for _, test := range []struct {
		name             string
		nat              meshtest.NAT
		translated, same bool
	}{
		{"no router", meshtest.NAT{}, false, true},
		{"one port for all", meshtest.NAT{Kind: meshtest.Cone}, true, true},
		{"another port for each", meshtest.NAT{Kind: meshtest.Symmetric}, true, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				net := newNetwork(t, lan)
				a := net.Start("a", meshtest.Options{})
				b := net.Start("b", meshtest.Options{Join: []*meshtest.Node{a}})
				c := net.Start("c", meshtest.Options{Join: []*meshtest.Node{a, b}, NAT: test.nat})
				net.WaitFor(10*time.Second, "all to see each other", func() bool {
					return allAlive(a, b, c)() && path(c, a) == "direct" && path(c, b) == "direct"
				})

				first, _ := trySize(t, c, a)
				second, _ := trySize(t, c, b)
				if !first.Seen.IsValid() {
					t.Error("Seen is not set for a direct path")
				}
				if first.Translated != test.translated || second.Translated != test.translated {
					t.Errorf("Translated = %v and %v, want %v", first.Translated, second.Translated, test.translated)
				}
				if (first.Seen == second.Seen) != test.same {
					t.Errorf("seen at %v and %v, want the same address: %v", first.Seen, second.Seen, test.same)
				}
			})
		})
	}
}
