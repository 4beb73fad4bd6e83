package agent_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/tests/scope"
)

var slowNetworks = map[string]networkKind{"direct": direct, "relay": throughRelay, "WebSocket": throughWebSocket}

// A host on a high-latency link joins, never shows a problem, and serves its device without any resumes. A
// temporary queueing delay may cause a resume, but not a hang-up.
func TestSlowHostIsHealthy(t *testing.T) {
	for name, network := range slowNetworks {
		for _, roundTrip := range []time.Duration{900 * time.Millisecond, 3 * time.Second} {
			if scope.IsShort() && (network == direct) != (roundTrip < time.Second) {
				continue // with -short, test only one latency per network
			}
			if !scope.HasCase(t, network == direct && roundTrip < time.Second) {
				continue
			}
			t.Run(fmt.Sprint(name, " ", roundTrip), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f := newLatencyFixture(t, network, roundTrip, newEcho, configs.Rule{})
					look := func(when string) {
						t.Helper()
						for _, n := range []*node{f.desk, f.shed} {
							if s := statusOf(n); len(s.Problems) > 0 {
								t.Fatalf("%s: %s reports %s, want no problems", when, n.name, describe(s))
							}
						}
					}

					time.Sleep(30 * time.Second)
					for range 6 {
						look("idle")
						time.Sleep(11 * time.Second)
					}

					port, err := f.desk.use(t.Context(), "lock")
					if err != nil {
						t.Fatal(err)
					}
					talk := func(when string, limit time.Duration) {
						t.Helper()
						for _, pause := range []time.Duration{0, time.Second, 0, 7 * time.Second, 25 * time.Second, 0} {
							time.Sleep(pause)
							echo, began := make([]byte, 1), time.Now()
							if _, err := port.Write([]byte("x")); err != nil {
								t.Fatalf("%s: write: %v", when, err)
							}
							if _, err := io.ReadFull(port, echo); err != nil || echo[0] != 'x' || time.Since(began) > limit {
								t.Fatalf("%s: the echo is %q after %v, want %v at most; %v", when, echo, time.Since(began), limit, err)
							}
							look(when)
						}
					}

					talk("in use", roundTrip+time.Second)
					if all := f.shed.Sessions(); len(all) != 1 || all[0].Resumed > 0 {
						t.Errorf("the sessions are %+v, want one that was never resumed", all)
					}

					f.setLine(roundTrip+2*time.Second, false)
					talk("with a queue", 4*f.roundTrip)
					f.setLine(roundTrip, false)
					talk("after a queue", 4*f.roundTrip)

					f.shed.crash()
					f.waitFor(5*time.Second+3*roundTrip, "a problem", func() bool { return len(problems(f.desk)) > 0 })
				})
			})
		}
	}
}

func TestSlowHostIsHealthyAtFullSize(t *testing.T) { TestSlowHostIsHealthy(t) }

// doorStick records when it receives a given command. It also responds to a Zigbee reset.
type doorStick struct {
	publish.Port
	command string
	mu      *sync.Mutex
	opened  *[]time.Time
}

const (
	zigbeeReset, zigbeeResetDone = "\x1a\xc0\x38\xbc\x7e", "\x1a\xc1\x02\x0b\x0a\x52\x7e"
	zigbeeCommand                = "\x00\x43\x21\xa9\x60\x2a\x15\xb2\x59\x95\x00\x98\x7e"
)

func (d doorStick) TryWrite(p []byte) (int, error) { return d.Write(p) }

func (d doorStick) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte(zigbeeReset[1:])) {
		_, _ = d.Port.Write([]byte(zigbeeResetDone))
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if bytes.Contains(p, []byte(d.command)) {
		*d.opened = append(*d.opened, time.Now())
	}
	return len(p), nil
}

// doorKind describes one mechanism that prevents a command from being delivered late.
type doorKind struct {
	rule           configs.Rule
	options        use.Options
	first, command string
	limit          time.Duration // the command is dropped once it is this old
	isOwners       bool          // the owner enforces the limit, so it also applies to data in flight
}

var doorKinds = map[string]doorKind{
	"max_stale": {rule: configs.Rule{MaxStale: configs.Age(1500 * time.Millisecond)}, command: "open", limit: 1500 * time.Millisecond},
	"Z-Wave assist": {
		rule: configs.Rule{Kind: "zwave"}, options: use.Options{Assist: session.AssistBoth},
		command: "\x01\x03\x00\x20\xdc", limit: 10 * time.Second,
	},
	"Zigbee assist": {
		rule: configs.Rule{Profile: "skyconnect"}, options: use.Options{Assist: session.AssistZigbee},
		first: zigbeeReset, command: zigbeeCommand, limit: 6 * time.Second, isOwners: true,
	},
	"Modbus write": {
		rule: configs.Rule{Protocol: "modbus"}, options: use.Options{AnswerWithin: 5 * time.Second},
		command: "\x01\x06\x00\x01\x00\x01\x19\xca", limit: 5 * time.Second, isOwners: true,
	},
}

// sendInCut writes a command at the start of an outage. It returns the command's age on arrival at the stick, or 0
// if it never arrives.
func (k doorKind) sendInCut(f *latencyFixture, stick doorStick, cut time.Duration) time.Duration {
	config, options := f.desk.ProgramUses(0, "lock"), k.options
	config.Hold, config.Window, options.Device = time.Minute, session.DefaultWindow, "lock"
	u := use.New(&config, slog.New(slog.DiscardHandler), new(testProgram), use.NewMemory(session.TakeForce), options)
	var workers sync.WaitGroup
	defer workers.Wait()
	u.Start(context.Background(), &workers, func(error) {})
	defer u.Cancel(use.ErrLocalClosed)
	f.waitFor(time.Minute, "a session", u.HasSession)
	_ = u.Send([]byte(k.first)) // Send fails only after the use has ended
	time.Sleep(time.Second + 2*f.roundTrip)

	f.setLine(f.roundTrip, cut > 0)
	written := time.Now()
	_ = u.Send([]byte(k.command))
	time.Sleep(cut)
	f.setLine(f.roundTrip, false)
	time.Sleep(5*time.Second + 6*f.roundTrip)

	stick.mu.Lock()
	defer stick.mu.Unlock()
	if at := slices.IndexFunc(*stick.opened, written.Before); at >= 0 {
		return (*stick.opened)[at].Sub(written)
	}
	return 0
}

// A command that is already in flight can arrive after its age limit, until the path times out. On a high-latency
// link, that window may exceed the fixed timeouts by at most one round trip.
func TestStaleCommandsOnSlowLink(t *testing.T) {
	const ms = time.Millisecond
	for name, kind := range doorKinds {
		for _, line := range []struct {
			way       string
			roundTrip time.Duration
			fixed     time.Duration // when the fixed timeouts abandon the path or stream
		}{
			{"direct", 2 * ms, 1000 * ms},                     // four probe intervals of 250 ms
			{"direct", 3000 * ms, 4000 * ms},                  // four probe intervals of 1 s
			{"WebSocket", 900 * ms, session.UnackedDeadAfter}, // TCP still delivers the command, but the owner rejects it
		} {
			if scope.IsShort() && name != "max_stale" && line.roundTrip != 3000*ms {
				continue
			}
			if !scope.HasCase(t, name == "max_stale" && line.roundTrip == 2*ms) {
				continue
			}

			t.Run(fmt.Sprint(name, " ", line.way, " ", line.roundTrip), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					stick := doorStick{command: kind.command, mu: new(sync.Mutex), opened: new([]time.Time)}
					f := newLatencyFixture(t, slowNetworks[line.way], line.roundTrip, func(spec publish.PortSpec) (_ publish.Port, err error) {
						port := stick
						port.Port, err = newEcho(spec)
						return port, err
					}, kind.rule)
					latest := max(kind.limit, line.fixed+line.roundTrip) + line.roundTrip/2 // the last term is the one-way delay
					if kind.isOwners {
						latest = kind.limit
					}

					var ages []time.Duration
					for _, cut := range []time.Duration{0, 800 * ms, 2500 * ms, 4500 * ms, 6500 * ms, 9500 * ms, 18000 * ms} {
						ages = append(ages, kind.sendInCut(f, stick, cut))
					}
					if t.Logf("ages %v", ages); ages[0] == 0 || slices.Max(ages) > latest {
						t.Errorf("the command must arrive without a cut, and never later than after %v", latest)
					}
				})
			})
		}
	}
}

func TestStaleCommandsOnSlowLinkAtFullSize(t *testing.T) { TestStaleCommandsOnSlowLink(t) }

// If a program needs the WebSocket, a host reconnects within seconds after a long outage of the hub.
func TestWebSocketIsBackSoon(t *testing.T) {
	for name, begin := range map[string]func(*latencyFixture, func()){
		"its device was in use": func(f *latencyFixture, outage func()) {
			if _, err := f.desk.use(f.t.Context(), "lock"); err != nil {
				f.t.Fatal(err)
			}
			time.Sleep(15 * time.Second)
			outage()
		},
		"a program waits there": func(f *latencyFixture, outage func()) {
			outage()
			time.Sleep(2 * time.Minute)
			f.shed.waitForDevice(f.t, "meter")
		},
		"a program waits there since the start": func(f *latencyFixture, outage func()) {
			outage()
			f.shed.stop()
			f.shed.dir = f.t.TempDir()
			f.start(f.shed).waitForDevice(f.t, "meter")
		},
	} {
		for _, isSilent := range []bool{false, true} {
			durations := []time.Duration{140300 * time.Millisecond, 10 * time.Minute}
			if scope.IsShort() {
				if durations = durations[:1]; isSilent != (name == "a program waits there since the start") {
					continue
				}
			}
			if !scope.HasCase(t, name == "its device was in use") {
				continue
			}

			t.Run(fmt.Sprint(name, ", silent ", isSilent), func(t *testing.T) {
				for _, lasts := range durations {
					synctest.Test(t, func(t *testing.T) {
						f := newLatencyFixture(t, throughWebSocket, 40*time.Millisecond, newEcho, configs.Rule{})
						set := func(isAway bool) {
							if isSilent {
								f.setLine(f.roundTrip, isAway)
							} else {
								f.tcp.setDown(isAway)
							}
						}
						hasPath := func() bool {
							return slices.ContainsFunc(f.shed.Nodes(), func(n client.Node) bool { return n.Path == "websocket" })
						}

						begin(f, func() { set(true) })
						time.Sleep(lasts)
						if hasPath() {
							t.Fatal("the WebSocket path is still up during the outage")
						}

						set(false)
						t.Log(f.waitFor(5*time.Second, "the WebSocket", hasPath))
					})
				}
			})
		}
	}
}

func TestWebSocketIsBackSoonAtFullSize(t *testing.T) { TestWebSocketIsBackSoon(t) }

// waitForDevice starts a program that keeps trying to open a device.
func (n *node) waitForDevice(t *testing.T, device string) *use.Use {
	config := n.ProgramUses(0, device)
	config.Hold, config.Window = time.Hour, session.DefaultWindow
	u := use.New(&config, slog.New(slog.DiscardHandler), new(testProgram), use.NewMemory(session.TakeNormal), use.Options{Device: device})
	var workers sync.WaitGroup
	u.Start(t.Context(), &workers, func(error) {})
	t.Cleanup(workers.Wait)
	return u
}

// While no program is waiting, WebSocket reconnects use the long back-off, even after a session that closed
// normally.
func TestWebSocketRestsWithoutProgram(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newLatencyFixture(t, throughWebSocket, 40*time.Millisecond, newEcho, configs.Rule{})
		f.desk.roundTrip(t, "lock")
		time.Sleep(time.Second)
		f.tcp.setDown(true)
		time.Sleep(3 * time.Minute)
		before := f.tcp.countDials(0)
		time.Sleep(5 * time.Minute)
		if dials := f.tcp.countDials(0) - before; dials == 0 || dials > 11 {
			t.Errorf("%d dials in 5 minutes, want one in 30 s", dials)
		}
	})
}
