package mesh_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/mesh/roster"
	"github.com/serialspan/serialspan/tests/scope"
	"github.com/serialspan/serialspan/tests/wait"
)

func TestMain(m *testing.M) {
	scope.OmitFullSize()
	goleak.VerifyTestMain(m)
}

// lan is a link with a round trip of 20 ms.
var lan = meshtest.Link{Delay: 10 * time.Millisecond}

func allAlive(nodes ...*meshtest.Node) func() bool {
	return func() bool {
		for _, a := range nodes {
			for _, b := range nodes {
				if a.State(b) != mesh.Alive {
					return false
				}
			}
		}
		return true
	}
}

// timeFirstByte opens a stream from one node to another, and returns how long the first byte took to arrive.
func timeFirstByte(t *testing.T, from, to *meshtest.Node) time.Duration {
	t.Helper()
	start := time.Now()
	arrived := make(chan time.Duration, 1)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	go func() {
		conn, who, err := to.Accept(ctx, "chat/1")
		if err != nil {
			t.Error(err)
			arrived <- 0
			return
		}
		defer conn.Close()
		if _, err := io.ReadFull(conn, make([]byte, 1)); err != nil || who != from.Self() {
			t.Errorf("read a stream from %v: %v; want one byte from %v", who, err, from.Self())
		}
		arrived <- time.Since(start)
	}()

	conn, err := from.Dial(ctx, to.Self(), "chat/1")
	for err != nil && ctx.Err() == nil { // retry as real callers do; the retries count towards the result
		conn, err = from.Dial(ctx, to.Self(), "chat/1")
	}
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.Write([]byte("x")); err != nil {
		t.Fatal(err)
	}
	return <-arrived
}

// Two nodes that are given only the address of a third must discover each other through gossip. Their first stream
// must deliver a byte within 200 ms, and a second one must need no new handshake.
func TestThreeNodesJoinAndTalk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		chat := meshtest.Options{Protocols: []string{"chat/1"}}
		hub := net.Start("hub", chat)
		chat.Join = []*meshtest.Node{hub}
		edge := net.Start("edge", chat)
		consumer := net.Start("consumer", chat)
		took := net.WaitFor(2*time.Second, "all to see all alive", allAlive(hub, edge, consumer))
		t.Logf("three nodes see each other after %v", took)

		first := timeFirstByte(t, consumer, edge)
		if first > 200*time.Millisecond {
			t.Errorf("first byte between two nodes that never spoke after %v; want under 200 ms", first)
		}
		again := timeFirstByte(t, consumer, edge)
		if again > 15*time.Millisecond {
			t.Errorf("first byte on the open connection after %v; want one way", again)
		}
		t.Logf("first byte cold %v, warm %v", first, again)
	})
}

// A node that started alone joins once SetJoin gives it an address. An address that is removed from the list is no
// longer reported as failing.
func TestSetJoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		hub, edge := net.Start("hub", meshtest.Options{}), net.Start("edge", meshtest.Options{})
		edge.SetJoin([]string{"192.0.2.99"})
		net.WaitFor(time.Minute, "the wrong address to fail", func() bool { return edge.Joins()[0].Err != nil })
		edge.SetJoin([]string{hub.Addr.String()})
		took := net.WaitFor(time.Second, "both to be alive", allAlive(hub, edge))
		if joins := edge.Joins(); len(joins) != 1 || joins[0].Err != nil {
			t.Errorf("after %v, Joins = %+v, want one address without an error", took, joins)
		}
	})
}

// A node crashes, and restarts with a new WireGuard key and epoch. The others must reach it again without
// restarting, and without waiting for WireGuard's 5 s handshake retry.
func TestCrashedNodeComesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		chat := meshtest.Options{Protocols: []string{"chat/1"}}
		hub := net.Start("hub", chat)
		chat.Join = []*meshtest.Node{hub}
		edge := net.Start("edge", chat)
		consumer := net.Start("consumer", chat)
		net.WaitFor(2*time.Second, "all to see all alive", allAlive(hub, edge, consumer))
		timeFirstByte(t, consumer, edge)
		before, _ := consumer.Member(edge)

		edge.Crash()
		edge = edge.Restart()
		knows := net.WaitFor(2*time.Second, "the consumer to know the new record", func() bool {
			m, _ := consumer.Member(edge)
			return m.Epoch > before.Epoch
		})

		first := timeFirstByte(t, consumer, edge)
		if first > 300*time.Millisecond {
			t.Errorf("the first byte to the restarted node took %v, want at most 300ms", first)
		}
		t.Logf("new record known after %v, first byte after %v more", knows, first)
		net.WaitFor(10*time.Second, "all to see all alive again", allAlive(hub, edge, consumer))
	})
}

func TestStoppedMemberIsLeftAndCrashedMemberIsDead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		hub := net.Start("hub", meshtest.Options{})
		leaver := net.Start("leaver", meshtest.Options{Join: []*meshtest.Node{hub}})
		crasher := net.Start("crasher", meshtest.Options{Join: []*meshtest.Node{hub}})
		net.WaitFor(2*time.Second, "all to see all alive", allAlive(hub, leaver, crasher))
		leaver.Stop()
		net.WaitFor(5*time.Second, "the hub to see the leaver left", func() bool { return hub.State(leaver) == mesh.Left })
		crasher.Crash()
		took := net.WaitFor(2*time.Minute, "the hub to see the crasher dead", func() bool { return hub.State(crasher) == mesh.Dead })
		t.Logf("crash noticed after %v", took)
		if hub.State(leaver) != mesh.Left {
			t.Errorf("leaver is %v now; want left still", hub.State(leaver))
		}
	})
}

// A node whose seed is down keeps retrying, and joins soon after the seed comes up.
func TestJoinIsRetriedForEver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		hub := net.Start("hub", meshtest.Options{})
		hub.Crash()
		early := net.Start("early", meshtest.Options{Join: []*meshtest.Node{hub}})
		time.Sleep(time.Hour)
		if err := early.Joins()[0].Err; err == nil {
			t.Error("the join address reports no error after an hour without a response")
		}
		hub = hub.Restart()
		took := net.WaitFor(time.Minute, "the early node to be in", allAlive(hub, early))
		t.Logf("in %v after the hub came up", took)
		if err := early.Joins()[0].Err; err != nil {
			t.Errorf("after the join, the address reports %v, want no error", err)
		}
	})
}

// A node that loses all other members retries frequently, even if it had been connected for an hour.
func TestTriesOftenAfterOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		hub := net.Start("hub", meshtest.Options{})
		shed := net.Start("shed", meshtest.Options{Join: []*meshtest.Node{hub}})
		net.WaitFor(time.Minute, "both to be alive", allAlive(hub, shed))
		time.Sleep(time.Hour)
		hub.Crash()
		wait.InVirtualTime(t, time.Minute, "the hub to be missed", func() bool { return shed.State(hub) != mesh.Alive })
		before := shed.Status().Joins.Begun
		time.Sleep(2 * time.Minute)
		if tries := shed.Status().Joins.Begun - before; tries < 15 {
			t.Errorf("%d tries within two minutes, want one each 5 s or so", tries)
		}
	})
}

func TestWrongSecretGetsNoAnswerAndLeavesNoState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		hub := net.Start("hub", meshtest.Options{})
		other := identity.SecretOf(net.Secret().Cluster, 1, [32]byte{1, 2, 3})
		stranger := net.Start("stranger", meshtest.Options{Join: []*meshtest.Node{hub}, Secret: other})
		time.Sleep(time.Minute)

		if members := hub.Members(); len(members) != 1 {
			t.Errorf("the hub knows %d members; want itself", len(members))
		}
		joins := hub.Status().Joins
		if joins.Answered != 0 || joins.Junk == 0 {
			t.Errorf("the hub answered %d joins and counted %d as junk, want 0 and more than 0", joins.Answered, joins.Junk)
		}
		if len(joins.Sources) != 1 || joins.Sources[0].Source.Addr() != stranger.Addr.Addr() {
			t.Errorf("junk sources = %+v, want only %v", joins.Sources, stranger.Addr.Addr())
		}
		if err := stranger.Joins()[0].Err; !errors.Is(err, mesh.ErrNoAnswer) || !strings.Contains(err.Error(), "serialspan secret id") {
			t.Errorf("the stranger's join error is %v, want ErrNoAnswer with advice to run serialspan secret id", err)
		}
	})
}

func TestJunkIsCountedAndNeverAnswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		hub := net.Start("hub", meshtest.Options{})

		source := rand.New(rand.NewPCG(1, 2))
		var junk [][]byte
		for i := range 10000 {
			d := make([]byte, 1+source.IntN(1400))
			for j := range d {
				d[j] = byte(source.Uint32())
			}
			d[0] = byte(i % 12) // all valid datagram types, and some invalid ones
			if d[0] >= 5 && d[0] <= 7 && i%2 == 0 {
				d = append(d, make([]byte, 1200)...)[:1200]
			}
			junk = append(junk, d)
		}

		before := hub.Status()
		answers := net.Inject(netip.MustParseAddrPort("203.0.113.66:6666"), hub, junk, 10*time.Second)
		if answers != 0 {
			t.Errorf("the hub sent %d responses to junk, want 0", answers)
		}

		after := hub.Status()
		counted := after.Joins.Junk - before.Joins.Junk + after.Joins.Limited - before.Joins.Limited + after.Joins.Stray - before.Joins.Stray +
			after.Strangers - before.Strangers + after.Dropped - before.Dropped
		// Types 1 to 4 go to WireGuard, which keeps no counters. The other 8 of the 12 types must be counted.
		if want := uint64(10000 * 8 / 12); counted < want {
			t.Errorf("%d junk datagrams counted; want at least %d: %+v", counted, want, after)
		}
	})
}

func TestBroadcastReachesAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		var mu sync.Mutex
		got := map[string]string{}
		options := func(name string, join ...*meshtest.Node) meshtest.Options {
			return meshtest.Options{Join: join, OnBroadcast: func(m []byte) {
				mu.Lock()
				defer mu.Unlock()
				got[name] = string(m)
			}}
		}

		a := net.Start("a", options("a"))
		b := net.Start("b", options("b", a))
		c := net.Start("c", options("c", a))
		net.WaitFor(2*time.Second, "all to see all alive", allAlive(a, b, c))

		b.Broadcast(strings.Repeat("a long name ", 10), []byte("news"))
		net.WaitFor(5*time.Second, "a and c to have the news", func() bool {
			mu.Lock()
			defer mu.Unlock()
			return got["a"] == "news" && got["c"] == "news"
		})
	})
}

// Joining and opening a stream both work with 20 % packet loss.
func TestJoinOverLossyLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, meshtest.Link{Delay: 30 * time.Millisecond, Jitter: 20 * time.Millisecond, Loss: 0.2})
		chat := meshtest.Options{Protocols: []string{"chat/1"}}
		hub := net.Start("hub", chat)
		chat.Join = []*meshtest.Node{hub}
		edge := net.Start("edge", chat)
		took := net.WaitFor(30*time.Second, "both to see each other", allAlive(hub, edge))
		first := timeFirstByte(t, hub, edge)
		t.Logf("joined after %v, first byte after %v more, with 20 %% loss", took, first)
	})
}

// The WireGuard peer of a crashed member is eventually removed.
func TestPeersOfTheDeadAreRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		a := net.Start("a", meshtest.Options{})
		b := net.Start("b", meshtest.Options{Join: []*meshtest.Node{a}})
		net.WaitFor(2*time.Second, "both to see each other", allAlive(a, b))
		if peers := a.Status().Peers; peers != 1 {
			t.Fatalf("a has %d peers while b is alive, want 1", peers)
		}
		b.Crash()
		wait.InVirtualTime(t, 15*time.Minute, "a to remove its peer", func() bool { return a.Status().Peers == 0 })
	})
}

// If its seed is down, a restarted node rejoins through any member that it knew before.
func TestComesBackThroughAnyMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		seed := net.Start("seed", meshtest.Options{})
		b := net.Start("b", meshtest.Options{Join: []*meshtest.Node{seed}})
		c := net.Start("c", meshtest.Options{Join: []*meshtest.Node{seed}})
		net.WaitFor(2*time.Second, "all to see all alive", allAlive(seed, b, c))
		c.Stop()
		seed.Crash()
		c = c.Restart()
		net.WaitFor(time.Minute, "c to be in again without its seed", func() bool { return c.State(b) == mesh.Alive })
	})
}

// A state directory restored from a backup has an old epoch. The node must skip past the epoch that the cluster
// knows, so that its new record is not ignored as outdated.
func TestRestoredStateDirectoryJumpsAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		hub := net.Start("hub", meshtest.Options{})
		edge := net.Start("edge", meshtest.Options{Join: []*meshtest.Node{hub}})
		for range 5 {
			net.WaitFor(20*time.Second, "both to see each other", allAlive(hub, edge))
			edge.Crash()
			edge = edge.Restart()
		}
		net.WaitFor(20*time.Second, "both to see each other", allAlive(hub, edge))

		before, _ := hub.Member(edge)
		edge.Crash()
		if err := os.WriteFile(filepath.Join(edge.Dir, "epoch"), []byte("1\n"), 0o600); err != nil {
			t.Fatal(err)
		}

		edge = edge.Restart()
		net.WaitFor(10*time.Second, "the hub to know the later epoch", func() bool {
			m, _ := hub.Member(edge)
			return m.Epoch > before.Epoch && m.State == mesh.Alive
		})
	})
}

// After both sides have removed their idle WireGuard peers, a new stream in either direction still starts
// promptly.
func TestIdlePeersAreRemovedAndComeBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		chat := meshtest.Options{Protocols: []string{"chat/1"}}
		a := net.Start("a", chat)
		chat.Join = []*meshtest.Node{a}
		b := net.Start("b", chat)
		net.WaitFor(2*time.Second, "both to see each other", allAlive(a, b))

		for _, pair := range [][2]*meshtest.Node{{a, b}, {b, a}, {a, b}, {b, a}} {
			synctest.Wait() // both must close the last stream: a peer with an open stream is not idle
			a.RemoveIdlePeers()
			b.RemoveIdlePeers()
			if left := a.Status().Peers + b.Status().Peers; left > 0 {
				t.Fatalf("%d peers were not removed", left)
			}
			if first := timeFirstByte(t, pair[0], pair[1]); first > 250*time.Millisecond {
				t.Errorf("after the peers were removed, the first byte from %s took %v, want at most 250ms", pair[0].Name, first)
			}
		}
	})
}

// One node's wall clock jumps back ten years while it is connected. WireGuard would then reject its handshakes as
// replays, so the node must switch to a new key if it is the initiator. This test fakes only the mesh's clock. The
// tests under tests/ cover a real clock change.
func TestClockGoesBack(t *testing.T) {
	for _, who := range []string{"a", "b"} {
		t.Run(who, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				net := newNetwork(t, lan)
				var back atomic.Bool
				wall := func() time.Time {
					if back.Load() {
						return time.Now().AddDate(-10, 0, 0)
					}
					return time.Now()
				}

				chat := map[string]meshtest.Options{}
				for _, name := range []string{"a", "b"} {
					o := meshtest.Options{Protocols: []string{"chat/1"}}
					if name == who {
						o.Wall = wall
					}
					chat[name] = o
				}
				a := net.Start("a", chat["a"])
				o := chat["b"]
				o.Join = []*meshtest.Node{a}
				b := net.Start("b", o)
				net.WaitFor(2*time.Second, "both to see each other", allAlive(a, b))
				time.Sleep(5 * time.Minute) // let WireGuard rekey a few times

				stepped := map[string]*meshtest.Node{"a": a, "b": b}[who]
				before := stepped.Status()
				back.Store(true)
				time.Sleep(10 * time.Minute)

				if first := timeFirstByte(t, a, b); first > 300*time.Millisecond {
					t.Errorf("ten minutes after the clock change, the first byte took %v, want at most 300ms", first)
				}
				timeFirstByte(t, b, a)

				other := a
				if who == "a" {
					other = b
				}
				// Only the smaller NodeID initiates handshakes, so only its clock matters.
				initiates := stepped.Self().Compare(other.Self()) < 0
				if after := stepped.Status(); initiates != (after.Sequence > before.Sequence) {
					t.Errorf("the record's sequence went from %d to %d, want a new record: %v", before.Sequence, after.Sequence, initiates)
				}
				if a.State(b) != mesh.Alive || b.State(a) != mesh.Alive {
					t.Errorf("the nodes list each other as %v and %v, want alive", a.State(b), b.State(a))
				}
			})
		})
	}
}

func TestPingShowsRoundTripAndSkew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		a := net.Start("a", meshtest.Options{})
		b := net.Start("b", meshtest.Options{Join: []*meshtest.Node{a}, Wall: func() time.Time { return time.Now().AddDate(-10, 0, 0) }})
		net.WaitFor(2*time.Second, "both to see each other", allAlive(a, b))
		behind := time.Since(time.Now().AddDate(-10, 0, 0))
		var pongs []mesh.Pong
		err := a.Ping(t.Context(), b.Self(), 3, time.Second, func(p mesh.Pong) bool { pongs = append(pongs, p); return true })
		if err != nil || len(pongs) != 3 {
			t.Fatalf("Ping got %d responses and the error %v, want 3 and nil", len(pongs), err)
		}
		if p := pongs[2]; p.RoundTrip != 20*time.Millisecond || (p.Skew+behind).Abs() > time.Second || p.Path != "direct" {
			t.Errorf("pong = %+v; want a round trip of 20ms, skew %v and a direct path", p, -behind)
		}
		if m, _ := a.Member(b); !m.SkewKnown || (m.Skew+behind).Abs() > time.Second {
			t.Errorf("members show skew %v, %v; want %v", m.Skew, m.SkewKnown, -behind)
		}
	})
}

// A record that claims another member's WireGuard key is rejected, and does not disturb that member.
func TestKeyOfAnotherCannotBeClaimed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		chat := meshtest.Options{Protocols: []string{"chat/1"}}
		hub := net.Start("hub", chat)
		chat.Join = []*meshtest.Node{hub}
		victim := net.Start("victim", chat)
		net.WaitFor(2*time.Second, "both to see each other", allAlive(hub, victim))
		timeFirstByte(t, hub, victim)

		thief, err := identity.Generate()
		if err != nil {
			t.Fatal(err)
		}
		for sequence, key := range map[uint64]identity.WireGuardKey{
			1: hub.RecordOf(victim.Self()).Record().WireGuard, 2: hub.RecordOf(hub.Self()).Record().WireGuard,
		} {
			record := hub.RecordOf(victim.Self()).Record()
			record.Name, record.Key, record.WireGuard, record.Sequence = "thief", nil, key, sequence
			signed, err := roster.Sign(thief, net.Secret().Cluster, record)
			if err != nil {
				t.Fatal(err)
			}
			hub.Hear(signed)
		}

		if !hub.RecordOf(thief.ID()).IsZero() {
			t.Error("the hub accepted the thief's record")
		}

		time.Sleep(10 * time.Minute)
		if hub.State(victim) != mesh.Alive {
			t.Errorf("the victim is %v, want alive", hub.State(victim))
		}
		timeFirstByte(t, hub, victim)
	})
}

// If a failed seed comes back by joining this node itself, its join error is cleared.
func TestSeedThatJoinsUsIsFine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		hub := net.Start("hub", meshtest.Options{})
		edge := net.Start("edge", meshtest.Options{Join: []*meshtest.Node{hub}})
		net.WaitFor(2*time.Second, "both to see each other", allAlive(hub, edge))
		hub.Crash()
		wait.InVirtualTime(t, 5*time.Minute, "the edge to miss its seed", func() bool { return edge.Joins()[0].Err != nil })
		hub = hub.Restart()
		net.WaitFor(time.Minute, "both to see each other", allAlive(hub, edge))
		time.Sleep(time.Minute)
		if err := edge.Joins()[0].Err; err != nil {
			t.Errorf("the edge's join error is %v, want nil", err)
		}
	})
}

// A node with 100 dead join addresses still joins through the one that works.
func TestManyDeadAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		there := net.Start("there", meshtest.Options{})
		var addresses []string
		for i := range 100 {
			addresses = append(addresses, fmt.Sprintf("203.0.113.%d", i))
		}
		addresses = append(addresses, there.Addr.String())
		back := net.Start("back", meshtest.Options{JoinAddress: addresses})
		took := net.WaitFor(2*time.Minute, "it to be in", allAlive(there, back))
		t.Logf("in after %v", took)
	})
}

// With an allowlist, the secret alone is not enough.
func TestNotAdmitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		var friend identity.NodeID
		hub := net.Start("hub", meshtest.Options{Admit: func(id identity.NodeID) bool { return id == friend }})
		thief := net.Start("thief", meshtest.Options{Join: []*meshtest.Node{hub}})
		time.Sleep(time.Minute)
		if len(hub.Members()) != 1 {
			t.Errorf("the hub knows %d members, want only itself", len(hub.Members()))
		}
		if err := thief.Joins()[0].Err; err == nil || !strings.Contains(err.Error(), "cluster.allow") {
			t.Errorf("the refused node's join error is %v, want it to mention cluster.allow", err)
		}
	})
}

func TestGoneMemberIsForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		brief := meshtest.Options{ForgetAfter: time.Hour}
		a := net.Start("a", brief)
		brief.Join = []*meshtest.Node{a}
		b, c := net.Start("b", brief), net.Start("c", brief)
		net.WaitFor(5*time.Second, "all to see all alive", allAlive(a, b, c))

		c.Crash()
		knows := func(n *meshtest.Node) func() bool { return func() bool { _, ok := n.Member(c); return ok } }
		time.Sleep(50 * time.Minute)
		if !knows(a)() || !knows(b)() {
			t.Error("the crashed member was forgotten within 50 minutes, want an hour")
		}

		wait.InVirtualTime(t, 15*time.Minute, "a and b to forget c", func() bool { return !knows(a)() && !knows(b)() })
		time.Sleep(10 * time.Minute)
		if knows(a)() || knows(b)() {
			t.Error("the forgotten member is listed again")
		}

		c = c.Restart()
		net.WaitFor(time.Minute, "c to be back", allAlive(a, b, c))
	})
}
