package gossip_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/internal/gossip"
	"github.com/serialspan/serialspan/mesh/internal/memnet"
)

func TestClusterForms(t *testing.T) {
	for _, row := range []struct {
		count int
		link  memnet.Link
	}{{3, lan}, {3, memnet.Link{Delay: 40 * time.Millisecond, Jitter: 20 * time.Millisecond, Loss: 0.1}}, {8, lan}, {20, lan}} {
		t.Run(fmt.Sprintf("%d nodes, loss %v", row.count, row.link.Loss), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, row.count, row.link)
				for _, n := range c.nodes {
					n.mu.Lock()
					delete(n.records, n.id)
					if len(n.records) != row.count-1 || n.changes == 0 {
						t.Errorf("got %d records of other members and %d changes, want %d records and some changes", len(n.records), n.changes, row.count-1)
					}
					n.mu.Unlock()

					members := n.Members()
					if len(members) != row.count || !slices.IsSortedFunc(members, func(a, b gossip.Member) int { return a.ID.Compare(b.ID) }) {
						t.Errorf("Members = %v, want %d members sorted by ID", members, row.count)
					}
				}

				if s := c.packets.Stats(); s.Largest > gossip.MaxPacket {
					t.Errorf("the largest packet has %d bytes, want at most %d", s.Largest, gossip.MaxPacket)
				}
			})
		})
	}
}

func TestCrashIsDeadAndLeaveIsLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 5, lan)
		crashed, left, rest := c.nodes[1], c.nodes[3], []*node{c.nodes[0], c.nodes[2], c.nodes[4]}

		if err := left.Leave(5 * time.Second); err != nil {
			t.Errorf("Leave: %v", err)
		}
		if s := left.state(left.id); s != gossip.Left {
			t.Errorf("the member that left lists itself as %v, want left", s)
		}
		left.stop()
		took := within(t, 3*time.Second, "left", func() bool {
			return !slices.ContainsFunc(rest, func(n *node) bool { return n.state(left.id) != gossip.Left })
		})
		t.Logf("left after %v", took)

		crashed.stop()
		took = within(t, time.Minute, "dead", func() bool {
			return !slices.ContainsFunc(rest, func(n *node) bool { return n.state(crashed.id) != gossip.Dead })
		})
		t.Logf("dead after %v", took)

		// A member that joins later must not list the departed member as alive or dead.
		late := c.start(9, 1, nil)
		if err := late.Join(t.Context(), rest[0].id); err != nil {
			t.Fatal(err)
		}
		within(t, 5*time.Second, "late joiner is known", allAlive(append(rest, late)))
		if s := late.state(left.id); s == gossip.Alive || s == gossip.Dead {
			t.Errorf("the late joiner lists the departed member as %v, want left or unknown", s)
		}

		rest[0].Forget(left.id)
		rest[0].Forget(rest[1].id)
		if rest[0].state(left.id) != 0 || rest[0].state(rest[1].id) != 0 || rest[0].state(rest[2].id) != gossip.Alive {
			t.Error("Forget did not remove exactly the two given members")
		}
		time.Sleep(time.Second)
		if s := rest[2].state(rest[1].id); s != gossip.Alive {
			t.Errorf("a member that a different node forgot is %v here, want alive", s)
		}

		rest[1].setMeta(record(rest[1].identity, 2))
		within(t, time.Second, "back with a newer record", allAlive(rest))
	})
}

// A record changes just before Leave, so two goroutines send records concurrently. The leaving record must win.
func TestLeaveWithNewRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 8, lan)
		for _, n := range c.nodes[1:] {
			n.setMeta(record(n.identity, 2))
			if err := n.Leave(5 * time.Second); err != nil {
				t.Errorf("Leave: %v", err)
			}
			n.stop()
			within(t, time.Second, "left", func() bool { return c.nodes[0].state(n.id) == gossip.Left })
		}
	})
}

// A member that was disconnected while another one left learns of the departure when it calls Join.
func TestMissedLeave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 4, lan)
		alone, leaver, rest := c.nodes[0], c.nodes[1], c.nodes[2:]
		c.cut(c.nodes[:1], c.nodes[1:], true)
		if err := leaver.Leave(5 * time.Second); err != nil {
			t.Fatal(err)
		}
		leaver.stop()
		time.Sleep(time.Second)
		c.cut([]*node{alone}, rest, false)
		if err := alone.Join(t.Context(), rest[0].id); err != nil {
			t.Fatal(err)
		}
		within(t, time.Second, "left", func() bool { return alone.state(leaver.id) == gossip.Left })
	})
}

func TestMetaUpdateReachesAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 8, lan)
		n := c.nodes[2]
		for version := byte(2); version < 5; version++ {
			want := record(n.identity, version)
			n.setMeta(want)
			took := within(t, 20*time.Second, "new record", func() bool {
				return !slices.ContainsFunc(c.nodes, func(o *node) bool { return o.metaOf(n.id) != string(want) })
			})
			t.Logf("after %v", took)
		}
	})
}

// A new record costs each member only a few packets, regardless of the cluster's size. The copies that memberlist
// would send to random members are suppressed.
func TestNewRecordIsSentOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 30, lan)
		time.Sleep(time.Minute) // let the start-up traffic die down
		during := func(what func()) float64 {
			before := c.packets.Stats().Sent
			what()
			time.Sleep(10 * time.Second)
			return float64(c.packets.Stats().Sent-before) / 30
		}

		quiet := during(func() {})
		want := record(c.nodes[3].identity, 2)
		told := during(func() {
			c.nodes[3].setMeta(want)
			within(t, 2*time.Second, "new record", func() bool {
				return !slices.ContainsFunc(c.nodes, func(o *node) bool { return o.metaOf(c.nodes[3].id) != string(want) })
			})
		})

		// Each member sends the record at most once to each of its 6 neighbours. It also sends digests more often
		// for a while.
		if more := told - quiet; more < 1 || more > 6+4 {
			t.Errorf("each member sent %.1f packets, against %.1f when idle; want 1 to 10 more", told, quiet)
		}
	})
}

func TestBroadcastReachesAll(t *testing.T) {
	for _, row := range []struct {
		name string
		link memnet.Link
	}{{"lan", lan}, {"lossy", memnet.Link{Delay: 20 * time.Millisecond, Loss: 0.1}}} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, 20, row.link)
				big := string(make([]byte, gossip.MaxMessage))
				if err := c.nodes[4].Broadcast("a name as long as names may be", []byte(big)); err != nil {
					t.Fatal(err)
				}
				for i := range 5 {
					if err := c.nodes[7].Broadcast("small", fmt.Appendf(nil, "version %d", i)); err != nil {
						t.Fatal(err)
					}
				}

				took := within(t, 5*time.Second, "messages", func() bool {
					for i, n := range c.nodes {
						if i != 4 && n.got(big) == 0 {
							return false
						}
						if i != 7 && n.got("version 4") == 0 {
							return false
						}
					}
					return true
				})
				t.Logf("after %v", took)

				time.Sleep(20 * time.Second) // let the retransmissions finish
				for _, n := range c.nodes {
					if n.got(big) > 1 || n.got("version 4") > 1 {
						t.Error("a message was delivered twice")
					}
					if n.got("version 0") != 0 {
						t.Error("a superseded message was delivered")
					}
				}
				if c.nodes[4].got(big) != 0 {
					t.Error("a message was delivered to its own sender")
				}
				if s := c.packets.Stats(); s.Largest > gossip.MaxPacket {
					t.Errorf("largest packet has %d bytes, limit %d", s.Largest, gossip.MaxPacket)
				}

				before := c.packets.Stats().Sent
				time.Sleep(time.Minute)
				perNode := float64(c.packets.Stats().Sent-before) / 20 / 60
				if row.link.Loss == 0 && perNode > 1 {
					t.Errorf("each idle node sends %.2f packets/s, want at most 1", perNode)
				}
			})
		})
	}
}

// A member does not forward a message that it already knows. If most members know it, flooding it costs far fewer
// packets.
func TestKnownMessageIsNotForwarded(t *testing.T) {
	sentBy := func(known bool) (packets uint64) {
		synctest.Test(t, func(t *testing.T) {
			const members = 30
			c := newCluster(t, lan)
			for i := range members {
				n := c.start(i, 1, func(cfg *gossip.Config) {
					cfg.Known = func([]byte) bool { return known && i%10 != 0 }
				})
				if i > 0 {
					if err := n.Join(t.Context(), c.nodes[i-1].id); err != nil {
						t.Fatalf("Join: %v", err)
					}
				}
			}
			within(t, 20*time.Second, "everybody knows everybody", allAlive(c.nodes))
			time.Sleep(time.Minute)

			before := c.packets.Stats().Sent
			if err := c.nodes[0].Broadcast("news", []byte("of yesterday")); err != nil {
				t.Fatal(err)
			}
			time.Sleep(200 * time.Millisecond)
			packets = uint64(c.packets.Stats().Sent - before)

			for i, n := range c.nodes {
				got := n.got("of yesterday")
				alreadyKnows := i == 0 || (known && i%10 != 0)
				if alreadyKnows && got > 0 {
					t.Errorf("known = %v: node %d got the message %d times, want 0", known, i, got)
				}
				if !known && i > 0 && got != 1 {
					t.Errorf("node %d got the new message %d times, want 1", i, got)
				}
			}
		})
		return packets
	}

	flooded, stopped := sentBy(false), sentBy(true)
	t.Logf("%d packets, %d where it is known", flooded, stopped)
	if stopped > flooded/4 {
		t.Errorf("a known message cost %d packets, want at most a quarter of the %d for a new one", stopped, flooded)
	}
}

func TestBroadcastLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, lan)
		n := c.start(0, 1, nil)
		if err := n.Broadcast("x", make([]byte, gossip.MaxMessage+1)); err == nil {
			t.Error("Broadcast accepted a message longer than MaxMessage")
		}
		if err := n.Broadcast(string(make([]byte, gossip.MaxName+1)), nil); err == nil {
			t.Error("Broadcast accepted a name longer than MaxName")
		}
	})
}
