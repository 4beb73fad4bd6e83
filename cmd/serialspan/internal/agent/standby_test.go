package agent_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/scope"
	"github.com/serialspan/serialspan/tests/wait"
)

// When the connected host fails, a standby host takes over the gateway, and the program continues within the
// documented time. The failed host must not take the gateway back when it returns.
func TestStandbyTakesOver(t *testing.T) {
	crash := func(f *standbyFixture, n *node) func() { n.crash(); return func() { f.start(n) } }
	for _, row := range []struct {
		name   string
		fault  func(*standbyFixture, *node) (heal func())
		atRest bool
		limit  time.Duration
	}{
		{"crash", crash, false, 10 * time.Second},
		{"crash at rest", crash, true, 40 * time.Second},
		{"stop", func(f *standbyFixture, n *node) func() { n.stop(); return func() { f.start(n) } }, false, 10 * time.Second},
		{"cut", func(f *standbyFixture, n *node) func() {
			f.setCut(n, true)
			f.gateway.setWay(n.name, false)
			return func() { f.setCut(n, false); f.gateway.setWay(n.name, true) }
		}, false, 10 * time.Second},
		{"no way to the gateway", func(f *standbyFixture, n *node) func() {
			f.gateway.setWay(n.name, false)
			return func() { f.gateway.setWay(n.name, true) }
		}, false, 40 * time.Second},
	} {
		if !scope.HasCase(t, row.name == "crash" || row.name == "no way to the gateway") {
			continue
		}
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newStandbyFixture(t, "a", "b", "c")
				first := f.startAll()
				var program *poller
				if time.Sleep(time.Second); !row.atRest {
					program = f.poll(f.desk, "zwave")
				}

				heal := row.fault(f, first)
				if row.atRest {
					f.awaitDialler(row.limit, first)
					program = f.poll(f.desk, "zwave")
				}
				program.wantAnswer(row.limit)
				second := f.awaitDialler(30*time.Second, first)
				if gaps := program.port.Losses().Gaps; !row.atRest && gaps == 0 {
					t.Error("no gap is counted")
				}

				time.Sleep(2 * time.Second)
				heal()
				time.Sleep(15 * time.Second)
				program.wantAnswer(time.Second)
				f.wantCounted(program, row.name != "no way to the gateway")
				if f.wantConnections(2); f.dialler() != second {
					t.Errorf("%s has not kept the gateway: %+v", second.name, f.desk.Devices())
				}

				for _, n := range append(f.hosts, f.desk) {
					if all := problems(n); len(all) > 0 {
						t.Errorf("%s has the problems %q, want none", n.name, all)
					}
				}
				if !slices.ContainsFunc(f.desk.Events(0), func(e client.Event) bool {
					return e.Text == second.name+" took over the gateway for zwave from "+first.name
				}) {
					t.Errorf("desk has the events %+v, want one for the takeover", f.desk.Events(0))
				}
			})
		})
	}
}

func TestStandbyTakesOverAtFullSize(t *testing.T) { TestStandbyTakesOver(t) }

// If the gateway closes an idle connection, the same host reconnects. NAME@NODE works only for the host that is
// currently connected.
func TestStandbyAtRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newStandbyFixture(t, "a", "b")
		first := f.startAll()
		other := f.hosts[1-slices.Index(f.hosts, first)]
		program := f.poll(other, "zwave")

		f.gateway.closeIdle()
		program.wantAnswer(time.Second)
		if f.wantConnections(2); f.awaitDialler(30*time.Second, nil) != first {
			t.Error("another host dials after an idle close")
		}
		if _, err := f.desk.use(t.Context(), "zwave@"+other.name); err == nil || !strings.Contains(err.Error(), "it is on standby") {
			t.Errorf("open on the standby host: got %v, want an error saying that it is on standby", err)
		}

		first.stop()
		program.wantAnswer(10 * time.Second) // the remaining host takes over and serves its local program
		f.awaitDialler(30*time.Second, first)
		if _, err := f.desk.Resolve("zwave@" + other.name); err != nil {
			t.Error(err)
		}
	})
}

func TestStandbyGatewayKeepsTheOldHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newStandbyFixture(t, "a", "b")
		f.gateway.keepsOld = true
		first := f.startAll()
		other := f.hosts[1-slices.Index(f.hosts, first)]
		program := f.poll(f.desk, "zwave")

		f.setCut(first, true)
		f.gateway.setWay(first.name, false)
		time.Sleep(12 * time.Second)
		wantSays(t, other, "gateway-kept", "still holding the connection from host "+first.name, "kickolduser")

		f.setCut(first, false)
		f.gateway.setWay(first.name, true)
		program.wantAnswer(10 * time.Second)
		time.Sleep(8 * time.Second)
		if f.wantConnections(1); f.dialler() != first || len(problems(other)) > 0 {
			t.Errorf("desk lists %+v and %s reports %q; want the first host connected and no problems", f.desk.Devices(), other.name, problems(other))
		}
	})
}

// All hosts lose power, and the connected host does not return. Its access rule must still be enforced, so the
// standby host may take over only if its own rule is not wider.
func TestStandbyAfterAPowerCut(t *testing.T) {
	for _, isWider := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			f := newStandbyFixture(t, "a", "b")
			a, b, desk := f.hosts[0], f.hosts[1], f.desk.Status().ID.String()
			f.rule = func(host string, r *configs.Rule) {
				if host == "a" || !isWider {
					r.Allow = []string{desk}
				}
			}

			f.start(a)
			f.awaitDialler(15*time.Second, nil)
			f.start(b)
			f.poll(f.desk, "zwave").port.Close()
			time.Sleep(5 * time.Second)
			if says(b, "gateway-no-takeover", "the rule on host a excludes") != isWider {
				t.Errorf("b reports %s, want its takeover refused = %v", describe(statusOf(b)), isWider)
			}

			a.crash()
			b.crash()
			f.desk.crash()
			f.start(f.desk)
			f.start(b)
			time.Sleep(20 * time.Second)
			if isWider {
				f.wantConnections(1)
				wantSays(t, b, "gateway-no-takeover", "serialspan nodes remove "+a.Status().ID.String())
				wantActions(t, b, problem.Action{Kind: "remove-node", Node: a.Status().ID.String()})
			} else {
				f.poll(f.desk, "zwave")
			}
		})
	}
}

// A host that is missing from the connected host's standby list does not take over.
func TestStandbyTrustsOnlyItsList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newStandbyFixture(t, "a", "b")
		a, b := f.hosts[0], f.hosts[1]
		f.rule = func(host string, r *configs.Rule) {
			if host == "a" {
				r.Standby = []string{f.desk.Status().ID.String()}
			}
		}

		f.start(a)
		f.awaitDialler(15*time.Second, nil)
		f.start(b)
		time.Sleep(5 * time.Second)
		f.poll(f.desk, "zwave")

		a.crash()
		time.Sleep(15 * time.Second)
		f.wantConnections(1)
		wantSays(t, b, "gateway-no-takeover", "standby on host a does not list it")
	})
}

// Standby is enabled on one host at a time. The device keeps its name, and a consumer that opened it earlier can
// open it on the new host.
func TestStandbyIsAdded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newStandbyFixture(t, "a", "b")
		a, b := f.hosts[0], f.hosts[1]
		plain := []string{"a", "b"}
		f.rule = func(host string, r *configs.Rule) {
			if slices.Contains(plain, host) {
				r.Standby = nil
			}
		}
		f.gateway.keepsOld = true

		f.start(a)
		f.net.WaitFor(5*time.Second, "the gateway", f.desk.resolves("zwave"))
		time.Sleep(time.Second)
		f.poll(f.desk, "zwave").port.Close()
		f.start(b)
		time.Sleep(2 * time.Second)
		wantSays(t, f.desk, "note-gateway-twice", "zwave@a", "zwave@b", "standby: true")

		b.stop()
		plain = []string{"a"}
		f.start(b)
		time.Sleep(8 * time.Second)
		wantSays(t, b, "gateway-no-takeover", "host a connects to it without standby")
		f.wantConnections(1)

		a.stop()
		f.net.WaitFor(10*time.Second, "b to dial", func() bool { return f.gateway.connections() == 2 })
		plain = nil
		f.start(a)
		f.awaitDialler(10*time.Second, a)
		time.Sleep(5 * time.Second)
		f.poll(f.desk, "zwave")
		if f.wantConnections(2); says(f.desk, "gateway-") || says(b, "gateway-") {
			t.Errorf("desk reports %s and b reports %s, want no gateway problems", describe(statusOf(f.desk)), describe(statusOf(b)))
		}
	})
}

// Two hosts have disjoint allow lists. Restarting the connected host must not let the other take over, because
// that would give access to different hosts.
func TestStandbyOtherListStaysBarred(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newStandbyFixture(t, "a", "b")
		a, b := f.hosts[0], f.hosts[1]
		f.rule = func(host string, r *configs.Rule) {
			if r.Allow = []string{f.desk.Status().ID.String()}; host == "b" {
				r.Allow = []string{a.Status().ID.String()}
			}
		}

		f.start(a)
		f.awaitDialler(30*time.Second, nil)
		f.start(b)
		wait.InVirtualTime(t, time.Minute, "b to be barred", func() bool { return says(b, "gateway-no-takeover") })

		a.stop()
		f.gateway.setWay("a", false)
		f.start(a)
		time.Sleep(20 * time.Second)
		f.wantConnections(1)
		wantSays(t, b, "gateway-no-takeover", "the rule on host a excludes")
	})
}

// Hosts on metered links do not ping each other, but still take over in time if a program is writing.
func TestStandbyMetered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newStandbyFixture(t, "a", "b")
		f.isMetered = true
		first := f.startAll()
		time.Sleep(time.Minute)
		program := f.poll(f.desk, "zwave")
		first.crash()
		program.wantAnswer(10 * time.Second)
	})
}

// Only the connected host's rule is enforced, so both hosts report a difference between their access lists,
// whichever list is narrower.
func TestStandbyListsDiffer(t *testing.T) {
	for name, narrow := range map[string]func(*configs.Rule){
		"allow":      func(r *configs.Rule) { r.Allow = []string{"none"} },
		"allow_read": func(r *configs.Rule) { r.AllowRead = nil },
	} {
		for narrower, codeOfB := range map[string]string{"a": "gateway-no-takeover", "b": "gateway-allow"} {
			if !scope.HasCase(t, name == "allow" && narrower == "a") {
				continue
			}
			t.Run(name+" on "+narrower, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f := newStandbyFixture(t, "a", "b")
					a, b, differs := f.hosts[0], f.hosts[1], true
					f.rule = func(host string, r *configs.Rule) {
						r.Allow, r.AllowRead = []string{f.desk.Status().ID.String()}, []string{"all"}
						if differs && host == narrower {
							narrow(r)
						}
					}

					f.start(a)
					f.awaitDialler(30*time.Second, nil)
					f.start(b)
					wantSays(t, a, "gateway-allow", "host b", "use the same allow and allow_read")
					wantSays(t, b, codeOfB, "host a", "use the same allow and allow_read")

					differs = false
					corrected := map[string]*node{"a": a, "b": b}[narrower]
					corrected.stop()
					f.start(corrected)
					wait.InVirtualTime(t, time.Minute, "the problems to end", func() bool { return !says(a, "gateway-") && !says(b, "gateway-") })
				})
			})
		}
	}
}

func TestStandbyListsDifferAtFullSize(t *testing.T) { TestStandbyListsDiffer(t) }

// A removed host must not connect to the gateway. It cannot coordinate with the members, so it would keep
// disconnecting them.
func TestStandbyRemovedHostDoesNotDial(t *testing.T) {
	for name, isOff := range map[string]bool{"while it dials": false, "while it is off": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newStandbyFixture(t, "a", "b")
				f.gateway.keepsOld = !isOff // the gateway refuses new clients until the removed host disconnects
				removed := f.startAll()
				other, id := f.hosts[1-slices.Index(f.hosts, removed)], removed.Status().ID
				if isOff {
					removed.stop()
				}

				for _, n := range []*node{f.desk, other} {
					if _, err := n.RemoveNode(t.Context(), id.String()); err != nil {
						t.Fatal(err)
					}
				}
				f.awaitDialler(time.Minute, removed)

				if isOff {
					f.start(removed)
				}
				wantSays(t, removed, "identity-removed")
				time.Sleep(time.Minute)
				f.poll(f.desk, "zwave")
				f.wantConnections(2)
			})
		})
	}
}

// A clone does not connect to a gateway while the original is running, with or without standby.
func TestCopyDialsNoGateway(t *testing.T) {
	for name, standby := range map[string][]string{"standby": {"true"}, "plain": nil} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newStandbyFixture(t, "a")
				f.rule = func(_ string, r *configs.Rule) { r.Standby = standby }
				original := f.start(f.hosts[0])
				f.net.WaitFor(15*time.Second, "the gateway", f.desk.resolves("zwave"))
				time.Sleep(time.Second)
				program := f.poll(f.desk, "zwave")

				clone := f.cloneOf(original, radio(), "")
				clone.change, clone.dial = original.change, f.gateway.dialFrom("copy")
				f.start(clone)
				wantSays(t, clone, "identity-is-copy")
				time.Sleep(30 * time.Second)
				program.wantAnswer(time.Second)
				f.wantConnections(1)
				if standby == nil {
					wantSays(t, clone, "gateway-away", "treated as a copy", "fix the identity problem first")
				}

				original.crash()
				wait.InVirtualTime(t, time.Minute, "the copy to dial", func() bool { return f.gateway.connections() == 2 })
			})
		})
	}
}

// A clone that cannot reach the cluster at startup connects to the gateway. It disconnects once it learns that it
// is a clone.
func TestCopyLeavesTheGateway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newStandbyFixture(t, "a")
		f.rule = func(_ string, r *configs.Rule) { r.Standby = nil }
		f.gateway.keepsOld = true
		f.gateway.setWay("a", false)
		original := f.start(f.hosts[0])
		f.net.WaitFor(15*time.Second, "the device", func() bool { return len(f.desk.Devices()) == 1 })

		clone := f.cloneOf(original, radio(), "")
		clone.change, clone.dial = original.change, f.gateway.dialFrom("copy")
		f.setCut(clone, true)
		f.start(clone)
		f.net.WaitFor(5*time.Second, "the copy to dial", func() bool { return f.gateway.connections() == 1 })

		f.gateway.setWay("a", true)
		f.setCut(clone, false)
		wantSays(t, clone, "identity-is-copy")
		f.net.WaitFor(15*time.Second, "the original to dial", func() bool { return f.gateway.connections() == 2 })
		time.Sleep(time.Second)
		f.poll(f.desk, "zwave")
	})
}
