package use_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// Frames of the Z-Wave Serial API that decide the width of node IDs.
const (
	zwaveSet16      = "\x01\x05\x00\x0b\x80\x02\x73"
	zwaveSet8       = "\x01\x05\x00\x0b\x80\x01\x70"
	zwaveIsSet      = "\x01\x05\x01\x0b\x80\x01\x71"
	zwaveStarted    = "\x01\x06\x00\x0a\x07\x00\x01\xf5"
	zwaveReset      = "\x01\x03\x00\x08\xf4"
	zwaveBootLoader = "\x01\x03\x00\x27\xdb"
)

// powerFixture connects a program to a Z-Wave stick that can lose power. The stick acknowledges each frame, and
// confirms SetNodeIDType.
type powerFixture struct {
	t       *testing.T
	fixture *bridgetest.Fixture
	owner   publish.Config
	assist  session.Assist
	memory  *use.Memory
	use     *use.Use
	stop    context.CancelCauseFunc
	inbox   inbox
	port    *bridgetest.Port // the port on which the stick is running

	mu     sync.Mutex
	isDeaf bool
	frames []string // what the stick has received
	events []incident.Incident
}

// forEachAssist runs a test in virtual time without an assist, as for an ESPHome client, and with the full assist.
func forEachAssist(t *testing.T, name string, test func(*powerFixture)) {
	for way, assist := range map[string]session.Assist{"plain": session.AssistNone, "ESPHome": session.AssistStick, "assist": session.AssistBoth} {
		t.Run(name+"/"+way, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(newPowerFixture(t, assist, "zwave", "")) })
		})
	}
}

func newPowerFixture(t *testing.T, assist session.Assist, kind string, busy profile.Busy) *powerFixture {
	z := &powerFixture{t: t, assist: assist, memory: use.NewMemory(session.TakeNormal)}
	z.owner.Policy.Rules = []profile.Rule{{
		Match: profile.Match{VID: bridgetest.Zwave.Hardware.VID}, Name: "stick", MaxStale: 1500 * time.Millisecond, Hold: 2 * time.Minute, Busy: busy,
	}}
	z.fixture = bridgetest.NewFixture(t, z.owner, bridgetest.Zwave)
	z.fixture.Kind = kind
	t.Cleanup(z.fixture.Close)

	synctest.Wait()
	z.open(func(*use.Use) {})
	z.run(time.Second)
	return z
}

func (z *powerFixture) open(prepare func(*use.Use)) {
	config := z.fixture.Uses(1, session.DefaultHold)
	config.Report = func(i incident.Incident) {
		z.mu.Lock()
		defer z.mu.Unlock()
		z.events = append(z.events, i)
	}

	z.use = use.New(&config, z.fixture.Logger("consumer"), &z.inbox, z.memory, use.Options{Device: "stick", Assist: z.assist, SurvivesRestart: true})
	prepare(z.use)
	ctx, stop := context.WithCancelCause(z.fixture.Ctx)
	z.stop = stop
	z.use.Start(ctx, &z.fixture.Running, func(error) {})
}

// run lets d pass. The stick starts whenever the owner has opened its port again.
func (z *powerFixture) run(d time.Duration) {
	const step = 20 * time.Millisecond
	for range d / step {
		if port := z.fixture.Port(bridgetest.Zwave.Path); port != nil && port != z.port {
			z.port = port
			z.fixture.Running.Go(func() { z.runStick(port) })
		}
		time.Sleep(step)
	}
	synctest.Wait()
}

func (z *powerFixture) runStick(port *bridgetest.Port) {
	for {
		first, err := bridgetest.ReadExactly(port.ToDevice, 1)
		if err != nil {
			return
		}
		if first[0] != 1 {
			continue
		}
		length, _ := bridgetest.ReadExactly(port.ToDevice, 1)
		rest, _ := bridgetest.ReadExactly(port.ToDevice, int(length[0]))
		frame := string(slices.Concat(first, length, rest))

		z.mu.Lock()
		z.frames = append(z.frames, frame)
		isDeaf := z.isDeaf
		z.mu.Unlock()

		switch {
		case isDeaf:
		case frame == zwaveSet16, frame == zwaveSet8:
			_, _ = port.FromDevice.Write([]byte(zwaveACK + zwaveIsSet))
		default:
			_, _ = port.FromDevice.Write([]byte(zwaveACK))
		}
	}
}

func (z *powerFixture) writes(p string) {
	z.t.Helper()
	if err := z.use.Send([]byte(p)); err != nil {
		z.t.Fatal(err)
	}
}

// asks lets the program send p and read the replies, and then forgets that traffic.
func (z *powerFixture) asks(p string) {
	z.writes(p)
	z.run(time.Second)
	if strings.Contains(string(z.inbox.read()), zwaveIsSet) {
		z.writes(zwaveACK)
	}
	z.received()
}

func (z *powerFixture) says(p string) {
	_, _ = z.port.FromDevice.Write([]byte(p))
	z.run(time.Second)
}

// received returns the frames that the stick has received since the last call.
func (z *powerFixture) received() (frames []string) {
	synctest.Wait()
	z.mu.Lock()
	defer z.mu.Unlock()
	frames, z.frames = z.frames, nil
	return frames
}

func (z *powerFixture) wantFrames(want ...string) {
	z.t.Helper()
	if got := z.received(); !slices.Equal(got, want) {
		z.t.Errorf("the stick received %x, want %x", got, want)
	}
}

func (z *powerFixture) wantRead(want string) {
	z.t.Helper()
	if got := string(z.inbox.read()); got != want {
		z.t.Errorf("the program read %x, want %x", got, want)
	}
}

// wantEvents checks the number of harmless and of alarming events about node IDs.
func (z *powerFixture) wantEvents(harmless, alarming int) {
	z.t.Helper()
	z.mu.Lock()
	defer z.mu.Unlock()
	count := map[bool]int{}
	for _, i := range z.events {
		if i.Kind == incident.Assist {
			count[i.Wrong]++
		}
	}
	if count[false] != harmless || count[true] != alarming {
		z.t.Errorf("events = %+v, want %d harmless and %d alarming ones about node IDs", z.events, harmless, alarming)
	}
}

// cut runs f during a network outage.
func (z *powerFixture) cut(f func()) {
	z.fixture.Set(func() { z.fixture.Down = true })
	z.fixture.Cut()
	synctest.Wait()
	f()
	z.fixture.Set(func() { z.fixture.Down = false })
	z.fixture.Changed()
}

func (z *powerFixture) powerCut() {
	z.cut(func() {
		z.fixture.RestartOwner(z.owner)
		z.run(30 * time.Second)
	})
	z.run(3 * time.Second)
}

func (z *powerFixture) replug() {
	z.fixture.Unplug()
	z.run(3 * time.Second)
	z.fixture.Plug(bridgetest.Zwave)
	z.run(3 * time.Second)
}

func (z *powerFixture) reopenAfter(d time.Duration) {
	z.use.Finish(time.Second, nil)
	z.run(d)
	z.open(func(*use.Use) {})
	z.run(time.Second)
}

func (z *powerFixture) restartConsumer() {
	z.stop(use.ErrShutdown)
	z.use.Wait()
	saved := z.use.Save()

	z.memory = use.NewMemory(session.TakeNormal)
	z.open(func(u *use.Use) {
		if err := u.Resume(saved); err != nil {
			z.t.Fatal(err)
		}
	})
	z.run(time.Second)
}

// A stick that may have lost power gets the setting once, and the program sees nothing of that.
func TestNodeIDsRepeated(t *testing.T) {
	for name, happen := range map[string]func(*powerFixture){
		"a power cut":                 (*powerFixture).powerCut,
		"a replug":                    (*powerFixture).replug,
		"a reopen":                    func(z *powerFixture) { z.reopenAfter(55 * time.Second) },
		"a power cut after a restart": func(z *powerFixture) { z.restartConsumer(); z.powerCut() },
		"a replug after an idle hour": func(z *powerFixture) { time.Sleep(time.Hour); z.replug() },
		"a replug after stray bytes":  func(z *powerFixture) { z.says("\x00\xff"); z.inbox.read(); z.replug() },
		"a restart while unplugged": func(z *powerFixture) {
			z.fixture.Unplug()
			z.run(time.Second)
			z.restartConsumer()
			z.run(20 * time.Second)
			z.replug()
		},
	} {
		forEachAssist(t, name, func(z *powerFixture) {
			z.asks(zwaveSet16)

			happen(z)
			z.run(20 * time.Second)
			z.wantFrames(zwaveSet16)
			z.wantRead("")
			z.wantEvents(1, 0)

			z.writes(zwaveAsk)
			z.wantFrames(zwaveAsk)
			z.says(zwaveHome)
			z.wantRead(zwaveACK + zwaveHome)
		})
	}
}

// The stick gets no frame from the agent unless it has confirmed 16 bits and may have lost them.
func TestNodeIDsNotRepeated(t *testing.T) {
	thenPowerCut := func(f func(*powerFixture)) func(*powerFixture) {
		return func(z *powerFixture) { f(z); z.powerCut() }
	}

	for name, happen := range map[string]func(*powerFixture){
		"an idle hour":              func(*powerFixture) { time.Sleep(time.Hour) },
		"a network outage":          func(z *powerFixture) { z.cut(func() { z.run(10 * time.Second) }) },
		"a restart of the consumer": (*powerFixture).restartConsumer,
		"closed for over a minute":  func(z *powerFixture) { z.reopenAfter(61 * time.Second) },
		"a switch to 8 bits":        thenPowerCut(func(z *powerFixture) { z.asks(zwaveSet8) }),
		"a started frame":           thenPowerCut(func(z *powerFixture) { z.says(zwaveStarted) }),
		"a soft reset":              thenPowerCut(func(z *powerFixture) { z.asks(zwaveReset) }),
		"entering the bootloader":   thenPowerCut(func(z *powerFixture) { z.asks(zwaveBootLoader) }),
		"a bootloader's menu":       thenPowerCut(func(z *powerFixture) { z.says("\r\nGecko Bootloader v1.12.1\r\n") }),
		"a program with text":       thenPowerCut(func(z *powerFixture) { z.asks("2\r\n") }),
	} {
		forEachAssist(t, name, func(z *powerFixture) {
			z.asks(zwaveSet16)

			happen(z)
			z.run(10 * time.Second)
			z.wantFrames()
			z.wantEvents(0, 0)
		})
	}

	forEachAssist(t, "an 8-bit program", func(z *powerFixture) {
		z.asks(zwaveAsk)
		z.powerCut()
		z.replug()
		z.reopenAfter(time.Second)
		z.wantFrames()
	})
}

// A program that begins with a NAK is starting, and may know only 8 bits. Other NAKs say nothing about that.
func TestNodeIDsAfterNAK(t *testing.T) {
	const nak = "\x15"
	for name, c := range map[string]struct {
		before     func(*powerFixture)
		isRepeated bool
	}{
		"a new program":                {func(*powerFixture) {}, false},
		"after a frame from the stick": {func(z *powerFixture) { z.says(zwaveHome) }, true},
		"after a command":              {func(z *powerFixture) { z.asks(zwaveAsk) }, true},
		"after a restart of the agent": {(*powerFixture).restartConsumer, true},
	} {
		forEachAssist(t, name, func(z *powerFixture) {
			z.asks(zwaveSet16)
			z.reopenAfter(10 * time.Second)
			z.wantFrames(zwaveSet16) // the repeat does not wait for the program's first byte
			c.before(z)
			z.asks(nak)

			z.replug()
			if got := slices.Contains(z.received(), zwaveSet16); got != c.isRepeated {
				z.t.Errorf("the setting was repeated after the replug = %v, want %v", got, c.isRepeated)
			}
		})
	}
}

func TestNodeIDsOnlyForUnsharedZWaveSticks(t *testing.T) {
	for kind, busy := range map[string]profile.Busy{"serial": "", "zwave": "share"} {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				z := newPowerFixture(t, session.AssistNone, kind, busy)
				z.asks(zwaveSet16)
				z.replug()
				z.wantFrames()
			})
		})
	}
}

func TestNodeIDsBeforeFirstCommand(t *testing.T) {
	forEachAssist(t, "at the open", func(z *powerFixture) {
		z.asks(zwaveSet16)
		z.use.Finish(time.Second, nil)

		z.open(func(*use.Use) {})
		z.writes(zwaveOpen)
		z.run(time.Second)
		z.wantFrames(zwaveSet16, zwaveOpen)
		z.wantRead(zwaveACK)
	})

	forEachAssist(t, "of a program that closes immediately", func(z *powerFixture) {
		z.asks(zwaveSet16)
		z.use.Finish(time.Second, nil)

		z.open(func(*use.Use) {})
		z.writes(zwaveOpen)
		z.use.Finish(time.Second, nil)
		z.wantFrames(zwaveSet16, zwaveOpen)
	})
}

// The agent's frame must not carry a stale command along, or make it seem younger.
func TestNodeIDsKeepStaleLimit(t *testing.T) {
	forEachAssist(t, "unplugged", func(z *powerFixture) {
		z.asks(zwaveSet16)
		z.fixture.Unplug()
		z.run(time.Second)
		z.writes(zwaveOpen)
		z.replug()
		z.wantFrames(zwaveSet16)
	})

	forEachAssist(t, "waiting for a session", func(z *powerFixture) {
		z.asks(zwaveSet16)
		z.use.Finish(time.Second, nil)

		z.cut(func() {
			z.open(func(*use.Use) {})
			z.writes(zwaveAsk) // the assist keeps it for 10 s
			z.run(12 * time.Second)
		})
		z.run(3 * time.Second)
		z.wantFrames(zwaveSet16)
	})
}

// The assist reports a command from the lost session as failed. The program's retry follows the setting.
func TestNodeIDsAndQueuedCommand(t *testing.T) {
	const cannotSend = "\x01\x04\x01\x13\x00\xe9"
	synctest.Test(t, func(t *testing.T) {
		z := newPowerFixture(t, session.AssistBoth, "zwave", "")
		z.asks(zwaveSet16)

		z.cut(func() {
			z.writes(zwaveOpen)
			z.fixture.RestartOwner(z.owner)
			z.run(30 * time.Second)
		})
		time.Sleep(100 * time.Millisecond) // minRedialPause; the stick is not running yet
		synctest.Wait()
		z.wantRead(zwaveACK + cannotSend)

		z.writes(zwaveACK + zwaveOpen)
		z.run(10 * time.Second)
		z.wantFrames(zwaveSet16, zwaveOpen)
	})
}

// Commands wait at most 1.6 s for a stick that does not respond, and the operator learns of the failure.
func TestNodeIDsUnconfirmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		z := newPowerFixture(t, session.AssistNone, "zwave", "")
		z.asks(zwaveSet16)
		z.mu.Lock()
		z.isDeaf = true
		z.mu.Unlock()

		z.reopenAfter(time.Second) // lets the first second of the wait pass
		z.writes(zwaveOpen)
		z.run(580 * time.Millisecond)
		z.wantFrames(zwaveSet16)
		z.run(40 * time.Millisecond)
		z.wantFrames(zwaveOpen)

		z.run(time.Minute)
		z.wantFrames(zwaveSet16, zwaveSet16, zwaveSet16)
		z.wantEvents(0, 1)
	})
}
