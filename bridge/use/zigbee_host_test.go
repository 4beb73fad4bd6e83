package use_test

import (
	"cmp"
	"context"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/tests/seeds"
)

const (
	zigbeePath = "/dev/ttyUSB0"
	zigbeeTick = 100 * time.Millisecond
	zigbeeGap  = "(gap)" // marks a gap in the recorded events
)

// inbox is a Sink that buffers a program's unread bytes. Like a PTY, it survives agent restarts.
type inbox struct {
	mu    sync.Mutex
	bytes []byte
}

func (b *inbox) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.bytes = append(b.bytes, p...)
	return len(p), nil
}

func (b *inbox) read() (p []byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	p, b.bytes = b.bytes, nil
	return p
}

func (b *inbox) TryWrite(p []byte) (int, error)       { return b.Write(p) }
func (*inbox) SetWriteDeadline(time.Time) error       { return nil }
func (*inbox) Apply(context.Context, session.Control) {}
func (*inbox) Purge(uint64)                           {}

// zigbeeFixture connects a simulated Zigbee program and stick through two agents that can be restarted.
type zigbeeFixture struct {
	t       *testing.T
	fixture *bridgetest.Fixture
	owner   publish.Config
	assist  session.Assist
	kind    string   // device kind in the consumer's registry
	use     *use.Use // nil while the consumer's agent is stopped
	stop    context.CancelCauseFunc
	inbox   inbox
	stick   zigbeeStick
	program zigbeeProgram
	isQuiet bool // the stick sends no reports
	isIdle  bool // the program sends no commands
	ticks   int
	sleep   hostSleep      // suspends the consumer's host
	gateway *zigbeeGateway // nil if the stick is on USB

	mu        sync.Mutex
	handovers map[string][]byte
	events    []string
}

func newZigbeeFixture(t *testing.T, assist session.Assist, radio string, busy profile.Busy, changes ...func(*zigbeeFixture)) *zigbeeFixture {
	z := &zigbeeFixture{t: t, assist: assist}
	z.stick.carriedOut, z.program.wishes, z.program.failed = map[int][]time.Time{}, map[int]time.Time{}, map[int]time.Time{}
	z.owner = publish.Config{Report: z.note, OnHandovers: func(all map[string][]byte) { z.handovers = all }}
	z.owner.Policy.Profiles = []profile.Profile{{Name: "a-radio", Kind: "zigbee", Radio: radio, Busy: busy, MaxStale: 2 * time.Second, Matches: []profile.Match{{VID: "10c4", PID: "ea60"}}}}
	for _, change := range changes {
		change(z)
	}
	z.fixture = bridgetest.NewFixture(t, z.owner, bridgetest.USB(zigbeePath, "10c4", "ea60", "", "1-1"))
	z.fixture.Kind = z.kind
	t.Cleanup(z.fixture.Close)
	synctest.Wait()
	z.startConsumer(func(*use.Use) {})
	z.program.restart()
	return z
}

func (z *zigbeeFixture) note(i incident.Incident) {
	z.mu.Lock()
	defer z.mu.Unlock()
	z.events = append(z.events, i.Text)
	if i.Kind == incident.Gap {
		z.events = append(z.events, zigbeeGap)
	}
}

func (z *zigbeeFixture) eventsWith(text string) int {
	z.mu.Lock()
	defer z.mu.Unlock()
	return strings.Count(strings.Join(z.events, "\n"), text)
}

func (z *zigbeeFixture) startConsumer(prepare func(*use.Use)) {
	config := z.fixture.Uses(1, session.DefaultHold)
	config.Report, config.Slept = z.note, z.sleep.total
	z.use = use.New(&config, z.fixture.Logger("consumer"), &z.inbox, use.NewMemory(session.TakeNormal), use.Options{Device: "garage-zigbee", Assist: z.assist, SurvivesRestart: true})
	prepare(z.use)
	ctx, stop := context.WithCancelCause(z.fixture.Ctx)
	z.stop = stop
	z.use.Start(ctx, &z.fixture.Running, func(error) {})
	synctest.Wait()
}

// feedStick passes the owner's output to the stick, and returns a writer for the stick's replies.
func (z *zigbeeFixture) feedStick() io.Writer {
	if z.gateway != nil {
		synctest.Wait()
		z.stick.step(z.gateway.toStick.read())
		return z.gateway.connection()
	}
	port := cmp.Or(z.fixture.Port(zigbeePath), bridgetest.NewPort()) // use a dummy port while the stick is unplugged
	toStick, _ := bridgetest.ReadExactly(port.ToDevice, port.ToDevice.Len())
	z.stick.step(toStick)
	return port.FromDevice
}

// exchange runs one step of the stick and the program, and reports whether either sent any bytes.
func (z *zigbeeFixture) exchange() bool {
	toOwner := z.feedStick()
	z.program.step(z.inbox.read())
	moved := len(z.stick.out) > 0
	_, _ = toOwner.Write(z.stick.out) // the bytes are lost if the port is closed
	z.stick.out = nil
	if z.use != nil && len(z.program.out) > 0 {
		if err := z.use.Send(z.program.out); err != nil {
			z.t.Fatal(err)
		}
		z.program.out, moved = nil, true
	}
	return moved
}

// run advances the simulation by d, with five reports and one command per second.
func (z *zigbeeFixture) run(d time.Duration) {
	for range d / zigbeeTick {
		for z.exchange() {
		}
		time.Sleep(zigbeeTick)
		if z.ticks++; z.ticks%2 == 0 && !z.isQuiet {
			z.stick.report()
		}
		if z.ticks%10 == 0 && !z.isIdle {
			z.program.wish()
		}
	}
}

// cut runs f during a silent network outage. Existing streams drop all data and never recover.
func (z *zigbeeFixture) cut(f func()) {
	z.fixture.Set(func() {
		z.fixture.Down = true
		for _, s := range z.fixture.Streams {
			s.In.Vanish()
			s.Out.Vanish()
		}
	})
	f()
	z.fixture.Set(func() { z.fixture.Down = false })
	z.fixture.Changed()
}

func (z *zigbeeFixture) restartOwner(isCrash bool) {
	z.feedStick()
	z.handovers = nil
	z.fixture.RestartOwnerWith(func() publish.Config {
		config := z.owner
		if !isCrash {
			config.Handovers = z.handovers
		}
		return config
	})
}

// restartConsumer stops the consumer's agent, calls meanwhile, and starts the agent again.
func (z *zigbeeFixture) restartConsumer(isCrash bool, meanwhile func()) {
	z.stop(use.ErrShutdown)
	z.use.Wait()
	saved, stopped := z.use.Save(), time.Now()
	z.use = nil
	meanwhile()
	saved.Born -= time.Since(stopped) // the machine's clock does not follow virtual time
	z.startConsumer(func(u *use.Use) {
		if isCrash {
			u.Replace(saved.Session)
		} else if err := u.Resume(saved); err != nil {
			z.t.Fatal(err)
		}
	})
}

// settle lets pending traffic arrive, then checks the number of resets and the invariants for commands and
// reports.
func (z *zigbeeFixture) settle(what string, resets int) {
	z.t.Helper()
	z.run(5 * time.Second)
	p, wasQuiet := &z.program, z.isQuiet
	z.isQuiet, z.isIdle = true, true
	z.run(2 * zigbeeTick)
	z.isQuiet, z.isIdle = wasQuiet, false

	if z.stick.resets != resets {
		z.t.Fatalf("%s: %d resets, want %d; status: %+v", what, z.stick.resets, resets, z.use.Status())
	}
	if len(p.faults) > 0 {
		z.t.Fatalf("%s: the program saw the faults %q, want none", what, p.faults)
	}
	if runs := len(z.stick.carriedOut[p.wished]); runs != 1 {
		z.t.Fatalf("%s: the last command ran %d times, want 1; status: %+v", what, runs, z.use.Status())
	}
	if s := z.use.Status(); s.Assist != use.AssistOn {
		z.t.Fatalf("%s: status = %+v, want the assist on", what, s)
	}

	for n, at := range z.stick.carriedOut {
		if len(at) > 1 {
			z.t.Fatalf("%s: command %d ran at %v, want once", what, n, at)
		}
		if failed, ok := p.failed[n]; ok && at[0].After(failed) {
			z.t.Fatalf("%s: command %d ran at %v, after it had failed at %v", what, n, at[0], failed)
		}
		if delay := at[0].Sub(p.wishes[n]); delay > 8*time.Second {
			z.t.Fatalf("%s: command %d ran %v after it was queued, want at most 8s", what, n, delay)
		}
	}

	if !slices.IsSorted(p.reports) || len(slices.Compact(slices.Clone(p.reports))) != len(p.reports) {
		z.t.Fatalf("%s: reports are doubled or out of order: %v", what, p.reports)
	}
}

// TestZigbeeAssistSurvivesOutagesAndRestarts checks that outages and clean restarts cause no reset and lose no reports, and that a
// crash causes exactly one reset. No command may run late or twice, or get the wrong response.
func TestZigbeeAssistSurvivesOutagesAndRestarts(t *testing.T) {
	for seed := range seeds.Few(t, 6) {
		cryptotest.SetGlobalRandom(t, seed)
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			z := newZigbeeFixture(t, session.AssistZigbee, "ezsp", "")
			upTo := func(seconds int) func() {
				return func() { z.run(time.Duration(random.IntN(10*seconds)+1) * zigbeeTick) }
			}

			type event struct {
				name   string
				resets int
				happen func()
			}
			events := []event{
				{"a short cut", 0, func() { z.cut(upTo(9)) }},
				{"a long cut", 0, func() { z.cut(func() { z.run(9 * time.Second); upTo(50)() }) }},
				{"a cut before an answer", 0, func() {
					z.program.wish()
					z.exchange()
					time.Sleep(zigbeeTick) // the owner acknowledges the command, so the stream looks healthy
					z.cut(func() { z.run(8 * time.Second); upTo(12)() })
				}},
				{"a restart of the owner", 0, func() { z.restartOwner(false) }},
				{"a restart of the owner before an answer", 0, func() { z.program.wish(); z.exchange(); z.restartOwner(false) }},
				{"a restart of the owner in a cut", 0, func() { z.cut(func() { upTo(20)(); z.restartOwner(false); upTo(2)() }) }},
				{"a restart of the consumer", 0, func() { z.restartConsumer(false, upTo(4)) }},
				{"a restart of the consumer in a cut", 0, func() { z.cut(func() { upTo(12)(); z.restartConsumer(false, upTo(1)); upTo(12)() }) }},
				{"a restart of both", 0, func() { z.restartConsumer(false, func() { upTo(2)(); z.restartOwner(false); upTo(2)() }) }},
				{"a crash of the owner", 1, func() { z.restartOwner(true) }},
				{"a crash of the consumer", 1, func() { z.restartConsumer(true, upTo(3)) }},
			}

			resets := 1
			z.settle("the start", resets)
			for _, i := range random.Perm(len(events)) {
				e, missing, gaps := events[i], z.stick.reports-len(z.program.reports), z.eventsWith(zigbeeGap)
				z.isQuiet = random.IntN(3) == 0
				upTo(1)()
				e.happen()
				resets += e.resets

				z.settle(e.name, resets)
				if lost := z.stick.reports - len(z.program.reports) - missing; e.resets == 0 && lost != 0 {
					t.Fatalf("%s: %d reports are lost", e.name, lost)
				}
				if n := z.eventsWith(zigbeeGap) - gaps; (n > 0) != (e.resets > 0) {
					t.Fatalf("%s: %d gaps reported, want gaps only after a crash; events: %q", e.name, n, z.events)
				}
			}

			if n := z.eventsWith("the assist lost sync"); n != 2 {
				t.Errorf("%d lost-sync events, want one for each of 2 crashes", n)
			}
		})
	}
}

// TestZigbeeRefusalsAreCounted checks that the status counts the commands refused during a long outage, and that
// the session outlives the default hold time.
func TestZigbeeRefusalsAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		z := newZigbeeFixture(t, session.AssistZigbee, "", "")
		z.isQuiet = true
		z.settle("the start", 1)
		z.cut(func() { z.run(5 * time.Second) })
		z.settle("5 s", 1)
		if z.program.refusals != 0 {
			t.Errorf("a 5 s outage caused %d refusals, want 0", z.program.refusals)
		}
		z.cut(func() { z.run(110 * time.Second) })
		z.settle("110 s", 1)
		if n := z.use.Status().Refusals; n != z.program.refusals || n < 109 || z.eventsWith("the assist refused") == 0 {
			t.Errorf("the status has %d refusals and the program got %d, want equal counts of at least 109, and an event", n, z.program.refusals)
		}
	})
}

// TestZigbeeFailureNamesAssist checks that an event recommends the assist when an outage makes the stick fail, but
// not when the stick fails by itself.
func TestZigbeeFailureNamesAssist(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		z := newZigbeeFixture(t, session.AssistNone, "ezsp", "")
		z.isIdle = true
		z.run(time.Second)
		z.stick.out = append(z.stick.out, ashERROR...)
		z.run(time.Second)
		if z.stick.resets != 2 || z.eventsWith("assist: zigbee") != 0 {
			t.Fatalf("failure without an outage: %d resets and events %q, want 2 and no advice to use the assist", z.stick.resets, z.events)
		}
		z.cut(func() { z.run(9 * time.Second) })
		z.isIdle = false
		z.run(5 * time.Second)
		if z.stick.resets != 3 || z.eventsWith("assist: zigbee") != 1 {
			t.Errorf("after the outage: %d resets and events %q, want 3 and one advice to use the assist", z.stick.resets, z.events)
		}
	})
}

// TestZigbeeAssistRefused checks that when the owner refuses the assist, the status gives the reason and all
// reports still arrive.
func TestZigbeeAssistRefused(t *testing.T) {
	for reason, device := range map[string]profile.Profile{
		"Texas Instruments": {Radio: "znp"}, "speaks deconz": {Radio: "deconz"}, "is shared": {Radio: "ezsp", Busy: profile.BusyShare},
	} {
		synctest.Test(t, func(t *testing.T) {
			z := newZigbeeFixture(t, session.AssistZigbee, device.Radio, device.Busy)
			z.run(3 * time.Second)
			z.run(zigbeeTick)
			if s := z.use.Status(); s.Assist != use.AssistRefused || !strings.Contains(s.AssistReason, reason) || len(z.program.reports) != z.stick.reports {
				t.Errorf("got %d of %d reports with status %+v, want all, and the assist refused with %q", len(z.program.reports), z.stick.reports, s, reason)
			}
		})
	}
}

// TestZigbeeOwnerRolledBack replaces the owner with an older version while the assist is active. The assist must
// be reported as refused, and the program must reset the stick.
func TestZigbeeOwnerRolledBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		z := newZigbeeFixture(t, session.AssistZigbee, "ezsp", "")
		z.settle("the start", 1)

		old := make(chan *bridgetest.Peer, 1)
		z.fixture.Set(func() {
			z.fixture.Serve = func(conn net.Conn) {
				if peer, err := z.fixture.Impostor(conn); err == nil {
					old <- peer
				}
			}
		})
		z.fixture.Cut()
		peer := <-old
		defer peer.Close()

		z.run(time.Second)
		if s := z.use.Status(); s.Assist != use.AssistRefused || !strings.Contains(s.AssistReason, "has not granted") || peer.Got() != ashRST {
			t.Errorf("the owner got %x with status %+v, want RST and the assist refused", peer.Got(), s)
		}
		z.fixture.Set(func() { z.fixture.Down = true })
	})
}
