package bridge_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/uart"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
)

// signalScene is a program that uses the modem lines, together with the right outcome.
type signalScene struct {
	name string
	// script holds pauses such as "2s", and calls: +dtr, -dtr, +rts, -rts, +break, -break, break, open, close, write and exit.
	script      string
	waits       bool // the program waits for each change, and exits after an error
	startsOn    bool // DTR and RTS are on at the start of the session
	isUnlimited bool // otherwise max_stale is 1 s
	hasAssist   bool
	delay       time.Duration // in each direction; 1 ms by default
	cuts        []period
	restartAt   time.Duration // when the owner restarts

	want      string // the successive states of the port
	isDropped bool   // both hosts report one gap
	fails     bool   // a call returns uart.ErrExpired
}

func TestExpiredSignals(t *testing.T) {
	long, short := []period{{4 * sec, 24 * sec}}, []period{{4 * sec, 7 * sec}}
	morse := strings.Repeat("+rts 20ms -rts 20ms ", 400)

	for _, s := range []signalScene{
		{name: "a pulse", script: "5s +dtr write 500ms -dtr", cuts: long, isDropped: true},
		{name: "a pulse that the old stream delivers", script: "4100ms +rts 100ms -rts", cuts: []period{{4 * sec, 6500 * ms}}, isDropped: true},
		{name: "a pulse that two streams deliver", script: "4100ms +rts 2500ms -rts", cuts: []period{{4 * sec, 9 * sec}}, isDropped: true},
		{name: "a pulse whose end is in time", script: "5s +dtr 18800ms -dtr", cuts: long, isDropped: true},
		{name: "a pulse that switches off", script: "5s -dtr 100ms +dtr", startsOn: true, cuts: long, isDropped: true},
		{name: "a second reset", script: "2s -dtr 100ms +dtr 3s -dtr 100ms +dtr", startsOn: true, cuts: long, want: "rts, dtr+rts", isDropped: true},
		{name: "a close and an open", script: "5s close 1s open", startsOn: true, cuts: long, isDropped: true},
		{name: "more pulses than a session holds", script: "5s " + morse, cuts: long, isDropped: true},
		{name: "a pulse before an exit", script: "5s +dtr 500ms -dtr exit", cuts: []period{{4 * sec, 12 * sec}}, isDropped: true},
		{name: "a pulse with an assist", script: "5s +dtr 500ms -dtr", hasAssist: true, cuts: long, isDropped: true},
		{name: "breaks", script: "5s break +break 1s -break", cuts: long, isDropped: true},
		{name: "the final state", script: "5s +dtr 1s -dtr +rts 1s +dtr", cuts: long, want: "dtr+rts", isDropped: true},
		{name: "the final state before an exit", script: "5s +dtr exit", cuts: short, want: "dtr, none"}, // DTR was keyed
		{name: "one change", script: "5s +dtr", cuts: long, want: "dtr"},
		{name: "the end of a pulse", script: "3s +rts 2s -rts", cuts: long, want: "rts, none"},
		{name: "the end of a pulse, and another", script: "3s +rts 2s -rts 1s +rts 1s -rts", cuts: long, want: "rts, none", isDropped: true},
		{name: "the end of a break", script: "3s +break 2s -break", cuts: long, want: "break on, break off"},

		{name: "a waiting pulse", waits: true, script: "5s +dtr 500ms -dtr", cuts: long, isDropped: true, fails: true},
		{name: "a waiting pulse after the setup", waits: true, script: "-dtr 5s +dtr 500ms -dtr", startsOn: true, cuts: long,
			want: "rts", isDropped: true, fails: true},
		{name: "a waiting pulse soon after another", waits: true, script: "3s +dtr 900ms -dtr 200ms +dtr 500ms -dtr", cuts: long,
			want: "dtr, none", isDropped: true, fails: true},
		{name: "a waiting reset", waits: true, script: "5s -dtr 100ms +dtr", startsOn: true, cuts: long, isDropped: true, fails: true},
		{name: "a waiting break", waits: true, script: "5s break", cuts: long, isDropped: true, fails: true},
		{name: "a waiting pulse and a new session", waits: true, script: "5s +dtr 500ms -dtr", cuts: long, restartAt: 10 * sec,
			isDropped: true, fails: true},
		{name: "the waiting end of a pulse", waits: true, script: "1s +rts 15s -rts", cuts: long, want: "rts, none"},
		{name: "the waiting end of a reset", waits: true, script: "3s -dtr 2s +dtr", startsOn: true, cuts: long, want: "rts, dtr+rts"},
		{name: "the waiting end of a second reset", waits: true, script: "2s -dtr 100ms +dtr 1500ms -dtr 1s +dtr", startsOn: true, cuts: long,
			want: "rts, dtr+rts, rts, dtr+rts"},
		{name: "the waiting end of a pulse that began at the open", waits: true, script: "+rts 5s -rts", startsOn: true, cuts: long, want: "dtr"},
		{name: "a waiting reset after a library's setup", waits: true, script: "+dtr 5s -dtr 100ms +dtr", startsOn: true, cuts: long,
			isDropped: true, fails: true},
		{name: "a waiting call that changes nothing", waits: true, script: "5s +dtr", startsOn: true, cuts: long},
	} {
		t.Run(s.name, func(t *testing.T) { synctest.Test(t, s.play) })
	}
}

// TestSignalsInTime has scenes in which no signal may be dropped.
func TestSignalsInTime(t *testing.T) {
	const reset, states = "5s +rts 100ms +dtr -rts 50ms -dtr break", "rts, dtr+rts, dtr, none, break on, break off"

	for _, s := range []signalScene{
		{name: "a LAN"},
		{name: "a round trip of 1.9 s", delay: 950 * ms},
		{name: "a brief cut", cuts: []period{{4900 * ms, 5800 * ms}}},
		{name: "no limit", isUnlimited: true, cuts: []period{{4 * sec, 24 * sec}}},
		{name: "an assist on a slow link", hasAssist: true, delay: 400 * ms},
		{name: "behind a long break", script: "1s long-break " + reset, want: "break on, break off, " + states},
	} {
		if s.script == "" {
			s.script, s.want = reset, states
		}
		t.Run(s.name, func(t *testing.T) { synctest.Test(t, s.play) })
		s.waits = true
		t.Run(s.name+", waiting", func(t *testing.T) { synctest.Test(t, s.play) })
	}
}

// signalRun is one run of a signalScene.
type signalRun struct {
	signalScene
	*bridgetest.Fixture
	link *slowLink

	ownerGaps, consumerGaps atomic.Int32
}

func countDropped(count *atomic.Int32) func(incident.Incident) {
	return func(i incident.Incident) {
		if i.Text == incident.SignalsDropped().Text {
			count.Add(1)
		}
	}
}

func (s signalScene) play(t *testing.T) {
	r := &signalRun{signalScene: s}
	delay := constant(max(s.delay, ms))
	r.link = &slowLink{began: time.Now(), delay: delay, back: delay, cuts: s.cuts}
	r.Fixture = bridgetest.NewFixture(t, r.ownerConfig(), bridgetest.Pinned)
	defer r.link.running.Wait()
	defer r.Close()
	r.Serve = func(conn net.Conn) { _ = r.Publisher.Serve(r.Ctx, conn, identity.NodeID{1}) }
	synctest.Wait()

	u := r.start(t)
	port := r.Port(bridgetest.Pinned.Path)
	if s.startsOn {
		_ = port.SetModem(line.ModemOutputs, line.ModemOutputs) // as Linux does at the open
	}
	before := len(port.Happened())
	if s.restartAt > 0 {
		r.Running.Go(func() {
			time.Sleep(s.restartAt)
			r.RestartOwner(r.ownerConfig())
		})
	}

	err := r.runScript(u)
	time.Sleep(40 * sec)
	if errors.Is(err, uart.ErrExpired) != s.fails || (err != nil && !s.fails) {
		t.Errorf("the program's last call returns %v, want an expired call: %v", err, s.fails)
	}
	if s.restartAt > 0 {
		port, before = r.Port(bridgetest.Pinned.Path), 0
	}
	if got := r.statesOf(port.Happened()[before:]); got != s.want {
		t.Errorf("the port's states are %q, want %q; all calls: %q", got, s.want, port.Happened())
	}

	wantGaps := int32(0)
	if s.isDropped {
		wantGaps = 1
	}
	if owner, consumer := r.ownerGaps.Load(), r.consumerGaps.Load(); owner != wantGaps || consumer != wantGaps {
		t.Errorf("the owner reports %d dropped signals, and the consumer %d, want %d", owner, consumer, wantGaps)
	}
}

func (r *signalRun) ownerConfig() publish.Config {
	rule := profile.Rule{Match: profile.Match{VID: "303a"}, Name: "door", Hold: 2 * time.Minute}
	config := publish.Config{Report: countDropped(&r.ownerGaps)}
	if !r.isUnlimited {
		rule.MaxStale = sec
	}
	if !r.startsOn {
		rule.DTR, rule.RTS = line.DriveOff, line.DriveOff
	}
	config.Policy.Rules = []profile.Rule{rule}
	return config
}

func (r *signalRun) start(t *testing.T) *use.Use {
	config := r.Uses(1, session.DefaultHold)
	config.Report = countDropped(&r.consumerGaps)
	direct := config.Dial
	config.Dial = func(ctx context.Context, owner identity.NodeID) (net.Conn, error) {
		conn, err := direct(ctx, owner)
		if err != nil {
			return nil, err
		}
		return r.link.connect(conn), nil
	}

	options := use.Options{Device: "door", Kind: "rfc2217"}
	if r.hasAssist {
		options.Assist = session.AssistBoth
	}
	u := use.New(&config, r.Logger("consumer"), new(loggerProgram), use.NewMemory(session.TakeNormal), options)
	u.Start(r.Ctx, &r.Running, func(error) {})
	if err := u.Await(); err != nil {
		t.Fatal(err)
	}
	return u
}

// runScript plays the program. One that does not wait is like a socket's client, whose calls queue with their stamps.
func (r *signalRun) runScript(u *use.Use) error {
	controls := map[string]session.Control{
		"+dtr": uart.Drive(line.DTR, line.DTR), "-dtr": uart.Drive(line.DTR, 0), "+rts": uart.Drive(line.RTS, line.RTS), "-rts": uart.Drive(line.RTS, 0),
		"+break": uart.BeginBreak(), "-break": uart.EndBreak(), "break": uart.Break(250 * ms), "long-break": uart.Break(10 * sec),
		"open": uart.Opened(), "close": uart.Closed(),
	}
	queue := make(chan func(), len(r.script))
	defer close(queue)
	r.Running.Go(func() {
		for call := range queue {
			call()
		}
	})

	for word := range strings.FieldsSeq(r.script) {
		pause, err := time.ParseDuration(word)
		written := u.Clock.Now()
		switch {
		case err == nil:
			time.Sleep(pause)
		case word == "write":
			queue <- func() { _, _ = u.SendStamped([]byte("open"), written) }
		case word == "exit":
			queue <- func() { u.Finish(u.HoldTime(), nil) }
		case !r.waits:
			queue <- func() { u.Lines.ControlStamped(controls[word], written) }
		default:
			if err := u.Lines.Do(r.Ctx, controls[word]); err != nil {
				return err
			}
		}
	}
	return nil
}

// statesOf lists the changes in the result of Port.Happened.
func (r *signalRun) statesOf(calls []string) string {
	outputs, breaking := line.ModemLines(0).String(), "break off"
	if r.startsOn {
		outputs = line.ModemOutputs.String()
	}

	var states []string
	for _, call := range calls {
		_, state, _ := strings.Cut(call, " ")
		if !slices.Contains([]string{outputs, breaking}, state) {
			states = append(states, state)
		}
		if strings.HasPrefix(state, "break") {
			breaking = state
		} else {
			outputs = state
		}
	}
	return strings.Join(states, ", ")
}
