package use_test

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/scope"
)

// workshop is a printer that is local or behind a gateway, with one program. The test plays the printer's part.
type workshop struct {
	*program
	*bridgetest.Fixture
	owner    publish.Config
	booted   time.Time
	gateway  *bridgetest.Gateway // nil for a local printer
	hangup   use.Hangup
	maxStale time.Duration
	isOld    bool   // the owner's ACCEPT is like that of version 0.11.0
	seen     int    // how much of the gateway's bytes received has returned
	line     string // the program's latest line
}

func inWorkshop(t *testing.T, name string, setup workshop, test func(*testing.T, *workshop)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			w, hardware := &setup, []profile.Candidate{bridgetest.Zwave}
			rule := profile.Rule{Name: busName, Match: busRule().Match, Kind: "printer", Hold: 10 * time.Minute, MaxStale: w.maxStale}
			if w.gateway != nil {
				rule.Match, hardware = profile.Match{Path: "tcp://esp:23"}, nil
				w.owner.Ports.Dial = w.gateway.Dial
			}
			w.booted = time.Now().Add(-30 * 24 * time.Hour)
			w.owner.Policy.Rules = []profile.Rule{rule}
			w.owner.Uptime = func() time.Duration { return time.Since(w.booted) }

			w.Fixture = bridgetest.NewFixture(t, w.owner, hardware...)
			defer w.Close()
			w.Kind = rule.Kind
			w.Serve = func(conn net.Conn) { _ = w.Publisher.Serve(w.Ctx, oldOwner{conn, w.isOld}, identity.NodeID{1}) }
			time.Sleep(time.Minute)

			s := &site{busFixture: &busFixture{Fixture: w.Fixture}, memory: use.NewMemory(session.TakeNormal)}
			w.program = &program{input: &input{changed: make(chan struct{})}, site: s}
			w.start(use.Options{Kind: "pty", Hangup: w.hangup}, nil)
			test(t, w)
		})
	})
}

// oldOwner removes PresentMillis from an ACCEPT.
type oldOwner struct {
	net.Conn
	isOn bool
}

func (o oldOwner) Write(p []byte) (int, error) {
	f, _, _ := session.Decode(p)
	if !o.isOn || f.Type != session.TypeAccept {
		return o.Conn.Write(p)
	}
	accept, _ := session.ParseAccept(f.Payload)
	accept.PresentMillis = 0
	frame, _ := session.AppendAccept(nil, accept)
	_, err := o.Conn.Write(frame)
	return len(p), err
}

// received returns what the printer has got since the last call, or since it was plugged in.
func (w *workshop) received() string {
	synctest.Wait()
	if w.gateway != nil {
		got := w.gateway.Received()[w.seen:]
		w.seen += len(got)
		return got
	}
	port := w.Port(bridgetest.Zwave.Path)
	got, _ := bridgetest.ReadExactly(port.ToDevice, port.ToDevice.Len())
	return string(got)
}

// exchange sends a request, which the printer must get, and then answers.
func (w *workshop) exchange(request, response string) {
	w.T.Helper()
	w.write([]byte(request))
	time.Sleep(100 * time.Millisecond)
	if got := w.received(); got != request {
		w.T.Fatalf("the printer got %q, want %q", got, request)
	}
	if w.gateway != nil {
		w.gateway.Send(response)
	} else {
		_, _ = w.Port(bridgetest.Zwave.Path).FromDevice.Write([]byte(response))
	}
	w.read(len(response), time.Second)
	time.Sleep(3 * time.Second)
}

func (w *workshop) nextLine() string {
	w.polls++
	w.line = fmt.Sprintf("G1 X%d\n", w.polls)
	return w.line
}

func (w *workshop) print() {
	for range 5 {
		w.exchange(w.nextLine(), "ok\n")
	}
}

func (w *workshop) move() { w.write([]byte(w.nextLine())) }

func (w *workshop) offline(meanwhile func()) {
	w.Set(func() { w.Down = true })
	w.Cut()
	meanwhile()
	w.Set(func() { w.Down = false })
}

func (w *workshop) switchOff(d time.Duration) {
	w.Unplug()
	time.Sleep(d)
	w.Plug(bridgetest.Zwave)
	time.Sleep(10 * time.Second)
}

// stopOwner stops the owner's agent for d. The program writes a line meanwhile.
func (w *workshop) stopOwner(d time.Duration, reboots bool) {
	w.RestartOwnerWith(func() publish.Config {
		time.Sleep(d / 2)
		w.move()
		if reboots {
			w.booted = time.Now()
		}
		time.Sleep(d / 2)
		return w.owner
	})
}

// crashOwner replaces the owner's agent unannounced, after d.
func (w *workshop) crashOwner(d time.Duration) {
	w.offline(func() {
		time.Sleep(d)
		w.RestartOwner(w.owner)
	})
}

// stopConsumer restarts the agent on the program's host.
func (w *workshop) stopConsumer(meanwhile func()) {
	w.cancel(use.ErrShutdown)
	w.use.Wait()
	saved := w.use.Save()
	began := time.Now()
	meanwhile()
	saved.Born -= time.Since(began) // the host's clock is not virtual
	w.start(use.Options{Kind: "pty", Hangup: w.hangup}, saved)
}

func TestJobEndsWhenItsPrinterLosesPower(t *testing.T) {
	for name, c := range map[string]struct {
		hasGateway bool
		fault      func(*workshop)
	}{
		"in a pause": {fault: func(w *workshop) { w.switchOff(10 * time.Second) }},
		"in an outage": {fault: func(w *workshop) {
			w.offline(func() { w.move(); w.switchOff(5 * time.Second) })
		}},
		"in an outage with timeouts": {fault: func(w *workshop) {
			w.offline(func() { w.move(); w.switchOff(5 * time.Second); w.move(); w.move() })
		}},
		"with a line at the owner": {fault: func(w *workshop) {
			w.Set(func() { w.Streams[0].In.Freeze() })
			w.Unplug()
			synctest.Wait()
			w.move()
			time.Sleep(100 * time.Millisecond)
			w.offline(func() { w.switchOff(5 * time.Second) })
		}},
		"with its host":            {fault: func(w *workshop) { w.crashOwner(12 * time.Second) }},
		"in a clean reboot":        {fault: func(w *workshop) { w.stopOwner(8*time.Second, true) }},
		"while the consumer stops": {fault: func(w *workshop) { w.stopConsumer(func() { w.switchOff(2 * time.Second) }) }},
		"with its host, while the consumer stops": {fault: func(w *workshop) {
			w.stopConsumer(func() { w.crashOwner(12 * time.Second); w.booted = time.Now().Add(-time.Second) })
		}},
		"after a restart of the consumer": {fault: func(w *workshop) { w.stopConsumer(func() {}); w.switchOff(time.Second) }},
		"after a restart of the owner": {fault: func(w *workshop) {
			w.RestartOwner(w.owner)
			time.Sleep(10 * time.Second)
			w.crashOwner(12 * time.Second)
		}},
		"with its gateway":          {true, func(w *workshop) { w.gateway.Fail(); time.Sleep(time.Minute); w.gateway.Reboot() }},
		"with its gateway, at once": {true, func(w *workshop) { w.gateway.Reboot() }},
	} {
		for mode, hangup := range map[string]use.Hangup{"auto": use.HangupAuto, "replug": use.HangupReplug} {
			setup := workshop{hangup: hangup}
			if c.hasGateway {
				setup.gateway = new(bridgetest.Gateway)
			}
			inWorkshop(t, name+"/"+mode, setup, func(t *testing.T, w *workshop) {
				w.print()
				c.fault(w)
				time.Sleep(20 * time.Second)
				if !w.isHungUp() {
					t.Fatal("the program still has its port")
				}
				if err := <-w.ended; !strings.Contains(err.Error(), "may have lost power") {
					t.Errorf("it was hung up because %q, want a loss of power", err)
				}
				if got := w.received(); got != "" {
					t.Errorf("the printer got %q, want nothing", got)
				}
			})
		}
	}
}

func TestJobSurvivesHarmlessFaults(t *testing.T) {
	outage := func(w *workshop) { w.offline(func() { w.move(); time.Sleep(9*time.Minute + 50*time.Second) }) }
	restart := func(w *workshop) { w.stopOwner(2*time.Second, false) }
	replug := func(w *workshop) { w.offline(func() { w.switchOff(5 * time.Second); w.move() }) }
	auto := workshop{hangup: use.HangupAuto}
	behindGateway := func() workshop { return workshop{hangup: use.HangupAuto, gateway: new(bridgetest.Gateway)} }
	for name, c := range map[string]struct {
		setup workshop
		fault func(*workshop) // writes one line
	}{
		"an outage":                   {auto, outage},
		"a restart of the owner":      {auto, restart},
		"a slow upgrade of the owner": {auto, func(w *workshop) { w.stopOwner(3*time.Minute, false) }},
		"an outage after a restart":   {auto, func(w *workshop) { w.RestartOwner(w.owner); time.Sleep(3 * time.Second); outage(w) }},
		"a short crash in a pause":    {auto, func(w *workshop) { w.crashOwner(2 * time.Second); time.Sleep(10 * time.Second); w.move() }},
		"a restart of the consumer":   {auto, func(w *workshop) { w.stopConsumer(func() { time.Sleep(time.Minute) }); w.move() }},
		"a restart of both": {auto, func(w *workshop) {
			w.stopConsumer(func() { time.Sleep(time.Minute); w.RestartOwner(w.owner) })
			w.move()
		}},
		"a gateway's outage":              {behindGateway(), func(w *workshop) { w.gateway.Fail(); w.move(); time.Sleep(110 * time.Second); w.gateway.Recover() }},
		"a gateway's idle timeout":        {behindGateway(), func(w *workshop) { w.gateway.CloseConnections(); time.Sleep(10 * time.Second); w.move() }},
		"a restart of a gateway's owner":  {behindGateway(), restart},
		"an outage with an old owner":     {workshop{hangup: use.HangupAuto, isOld: true}, outage},
		"a restart of an old owner":       {workshop{hangup: use.HangupAuto, isOld: true}, restart},
		"an outage with hangup: replug":   {workshop{hangup: use.HangupReplug}, outage},
		"a power cut with hangup: never":  {workshop{hangup: use.HangupNever}, replug},
		"a power cut with hangup: outage": {workshop{hangup: use.HangupOutage}, replug},
	} {
		inWorkshop(t, name, c.setup, func(t *testing.T, w *workshop) {
			w.print()
			c.fault(w)
			time.Sleep(20 * time.Second)
			if got := w.received(); w.isHungUp() || got != w.line {
				t.Fatalf("hung up: %t, and the printer got %q; want false and %q", w.isHungUp(), got, w.line)
			}
			w.print()
		})
	}
}

func TestTillKeepsItsPortWhileItsPrinterIsOff(t *testing.T) {
	for name, c := range map[string]struct{ polls, status string }{
		"no polls":           {},
		"ESC/POS":            {"\x10\x04\x01 \x10\x04\x02 \x10\x04\x04", "\x12"},
		"a status as text":   {"~HS ~HQES ~HI", "030,0,0\r\n"},
		"a status that's ok": {"STATUS\n", "OK\r\n"},
	} {
		inWorkshop(t, name, workshop{hangup: use.HangupAuto}, func(t *testing.T, w *workshop) {
			w.exchange("first receipt\n", "")
			for range 5 {
				for poll := range strings.FieldsFuncSeq(c.polls, func(r rune) bool { return r == ' ' }) {
					w.exchange(poll, c.status)
				}
			}
			w.switchOff(9 * time.Minute)
			w.exchange("second receipt\n", "")
			if w.isHungUp() {
				t.Error("the till was hung up")
			}
		})
	}
}

func TestIdleTillKeepsItsPortOvernight(t *testing.T) {
	night := 20 * time.Minute
	if scope.IsFullSize(t) {
		night = 8 * time.Hour
	}

	inWorkshop(t, "with polls", workshop{hangup: use.HangupAuto}, func(t *testing.T, w *workshop) {
		for range 5 {
			w.exchange("~HS", "030,0,0\r\n")
		}
		w.switchOff(night)
		w.exchange("receipt\n", "")
	})
}

func TestIdleTillKeepsItsPortOvernightAtFullSize(t *testing.T) { TestIdleTillKeepsItsPortOvernight(t) }

// The owner's clock for a printer begins at its host's uptime.
func TestMaxStaleAtAPrinter(t *testing.T) {
	inWorkshop(t, "1 s", workshop{hangup: use.HangupAuto, maxStale: time.Second}, func(t *testing.T, w *workshop) {
		w.print()
		w.offline(func() { w.move(); time.Sleep(10 * time.Second) })
		time.Sleep(10 * time.Second)
		w.print() // fails if the stale line has arrived
	})
}
