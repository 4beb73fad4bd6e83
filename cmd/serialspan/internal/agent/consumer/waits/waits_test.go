package waits_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/waits"
	"github.com/serialspan/serialspan/mesh/identity"
)

// wire is a fake connection that discards writes, and serves reads from its next field.
type wire struct {
	net.Conn
	next []byte
}

func (w *wire) Write(p []byte) (int, error) { return len(p), nil }
func (w *wire) Close() error                { return nil }

func (w *wire) Read(p []byte) (int, error) {
	n := copy(p, w.next)
	w.next = w.next[n:]
	return n, nil
}

// observed is a stream watched by a Tracker. The test simulates both of its ends.
type observed struct {
	net.Conn
	wire *wire
}

func dial(tracker *waits.Tracker) observed {
	w := &wire{}
	config := tracker.Observe(waits.Key{Consumer: waits.User(1), Device: "lock"}, use.Config{
		Dial: func(context.Context, identity.NodeID) (net.Conn, error) { return w, nil },
	})
	conn, _ := config.Dial(context.Background(), identity.NodeID{1})
	return observed{conn, w}
}

// fromOwner delivers p from the owner in 5-byte reads, so that frames are split.
func (o observed) fromOwner(p []byte) {
	for o.wire.next = p; len(o.wire.next) > 0; {
		o.Read(make([]byte, 5))
	}
}

// begin simulates the start of a session: OPEN, ACCEPT and the first PONG.
func begin(t testing.TB, tracker *waits.Tracker, wanted, inForce string) (o observed, open, accept []byte) {
	o, id := dial(tracker), session.ID{1}
	open, openErr := session.AppendOpen(nil, session.Open{Protocol: session.Protocol, Device: "lock", ID: id, Window: 1024, Line: wanted})
	accept, acceptErr := session.AppendAccept(nil, session.Accept{Protocol: session.Protocol, ID: id, Window: 1024, Line: inForce})
	if err := errors.Join(openErr, acceptErr); err != nil {
		t.Fatal(err)
	}
	o.Write(open)
	o.fromOwner(append(accept, pong...))
	return o, open, accept
}

var (
	pong     = []byte{byte(session.TypePong), 0, 8, 0, 0, 0, 0, 0, 0, 0, 1}
	oneByte  = []byte{byte(session.TypeData), 0, 9, 0, 0, 0, 0, 0, 0, 0, 0, 'x'}
	ackOfOne = []byte{byte(session.TypeAck), 0, 8, 0, 0, 0, 0, 0, 0, 0, 1}
)

// idle sleeps for d while the owner sends a PONG every second.
func (o observed) idle(d time.Duration) {
	for range d / time.Second {
		time.Sleep(time.Second)
		o.fromOwner(pong)
	}
}

func TestOtherSpeed(t *testing.T) {
	for inForce, isWrong := range map[string]bool{"9600n81": true, "115200e71": false, "115384n81": false} {
		synctest.Test(t, func(t *testing.T) {
			tracker := waits.New()
			o, _, _ := begin(t, tracker, "115200n81", inForce)
			o.idle(waits.Limit)
			all := tracker.Waits()
			if isWrong != (len(all) == 1 && all[0].IsProblem && all[0].Cause.Error() == "the program has set 115200n81, but the device is using "+inForce) {
				t.Errorf("device uses %s: waits are %+v, want a speed mismatch reported = %v", inForce, all, isWrong)
			}
		})
	}
}

// At a low baud rate, the driver's buffer takes a long time to drain, so the timeout for a stuck device is longer.
func TestStuckDependsOnTheSpeed(t *testing.T) {
	for settings, after := range map[string]time.Duration{"115200n81": waits.Limit, "9600n81": waits.Limit, "1200n81": 82 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			tracker := waits.New()
			o, _, _ := begin(t, tracker, "", settings)
			o.Write(oneByte)
			o.idle(after - time.Second)
			if all := tracker.Waits(); len(all) > 0 {
				t.Errorf("%s: waits before the timeout are %+v, want none", settings, all)
			}

			o.idle(time.Second)
			if all := tracker.Waits(); len(all) != 1 || !errors.Is(all[0].Cause, waits.ErrStuck) {
				t.Errorf("%s: waits after %v are %+v, want one with ErrStuck", settings, after, all)
			}

			o.fromOwner(ackOfOne)
			if all := tracker.Waits(); len(all) > 0 {
				t.Errorf("%s: waits after an ACK are %+v, want none", settings, all)
			}
		})
	}
}

// Bytes that are still undelivered after a program has closed the port are reported as ErrTailStuck, until they
// are delivered.
func TestTailIsForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tracker := waits.New()
		o, _, _ := begin(t, tracker, "", "115200n81")
		o.Write(oneByte)
		end := session.NewEnd(0)
		_ = end.Connect(0, 0, session.DefaultWindow)
		_, _ = end.Control(session.Control{Kind: session.KindDone})
		o.Write(end.Output(0, nil))

		o.idle(2 * waits.Limit)
		if all := tracker.Waits(); len(all) != 1 || all[0].Cause != waits.ErrTailStuck || !all[0].IsProblem {
			t.Errorf("waits while the device is paused are %+v, want one problem with ErrTailStuck", all)
		}

		o.fromOwner(ackOfOne)
		o.Write(session.AppendClose(nil, session.CloseError{Code: session.CodeNormal}))
		if all := tracker.Waits(); len(all) > 0 {
			t.Errorf("waits after the delivery are %+v, want none", all)
		}
	})
}

// Time during which the local host was suspended is not reported as a network problem.
func TestSuspendIsNotAProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tracker := waits.New()
		o, _, _ := begin(t, tracker, "", "")
		o.Write(oneByte)
		time.Sleep(time.Minute)
		o.Close()
		if all := tracker.Waits(); len(all) != 1 || all[0].IsProblem {
			t.Errorf("waits are %+v, want one that is not a problem", all)
		}
	})
}

// A program in another container holds the port, which only an actual open can detect. A background check that
// finds the port free must not keep resetting the wait.
func TestHiddenProgramKeepsTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tracker := waits.New()
		_, open, _ := begin(t, waits.New(), "", "")
		for range 3 {
			o := dial(tracker)
			o.Write(open)
			o.fromOwner(session.AppendClose(nil, session.CloseError{Code: session.CodeOccupied}))
			time.Sleep(8 * time.Second)
			if all := tracker.Waits(); all[0].Idle {
				tracker.Checked(all[0], nil)
			}
		}
		if all := tracker.Waits(); len(all) != 1 || !all[0].IsProblem || all[0].For != 24*time.Second {
			t.Errorf("waits are %+v, want one problem that has lasted 24s", all)
		}
	})
}

// With busy set to "wait", the owner delays its response to an OPEN by 3 s. An attempt that is aborted within that
// time must not be reported as ErrNoAnswer, but one that times out must be.
func TestQueuedOpenIsNotATimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tracker := waits.New()
		_, open, _ := begin(t, waits.New(), "", "")
		o := dial(tracker)
		o.Write(open)
		time.Sleep(3 * time.Second)
		o.fromOwner(session.AppendClose(nil, session.CloseError{Code: session.CodeBusy}))

		for i, want := range []error{session.CodeBusy, use.ErrNoAnswer} {
			o, lasts := dial(tracker), []time.Duration{2900 * time.Millisecond, 5 * time.Second}[i]
			o.Write(open)
			time.Sleep(lasts)
			o.Close()
			if all := tracker.Waits(); len(all) != 1 || !errors.Is(all[0].Cause, want) {
				t.Errorf("waits after an attempt of %v are %+v, want one caused by %v", lasts, all, want)
			}
		}
	})
}

// A program that has exited is soon no problem any more. One that keeps restarting stays a problem between its attempts.
func TestProblemEndsWhenTheProgramIsGone(t *testing.T) {
	const s = time.Second
	for name, test := range map[string]struct {
		pauses    []time.Duration // the time after each attempt
		isProblem bool
	}{
		"it has exited":                   {append(slices.Repeat([]time.Duration{s}, 30), 11*s), false},
		"it has just exited":              {append(slices.Repeat([]time.Duration{s}, 30), 9*s), true},
		"it has come back":                {append(slices.Repeat([]time.Duration{s}, 30), 50*s, s), true},
		"it restarts every 40 s":          {[]time.Duration{40 * s, 40 * s, 39 * s}, true},
		"its restarts back off":           {[]time.Duration{4 * s, 8 * s, 16 * s, 31 * s}, true},
		"it has missed two of its pauses": {[]time.Duration{15 * s, 15 * s, 31 * s}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			tracker := waits.New()
			config := tracker.Observe(waits.Key{Consumer: waits.User(1), Device: "lock"}, use.Config{
				Resolve: func(context.Context, string) (use.Target, error) { return use.Target{}, errors.New("no such device") },
			})
			for _, pause := range test.pauses {
				config.Resolve(t.Context(), "")
				time.Sleep(pause)
			}

			if all := tracker.Waits(); len(all) != 1 || all[0].IsProblem != test.isProblem {
				t.Errorf("%s: waits are %+v, want one with IsProblem = %v", name, all, test.isProblem)
			}
		})
	}
}

func TestWaitsAreBoundedAndEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tracker := waits.New()
		for i := range 1500 {
			tracker.Observe(waits.Key{Consumer: waits.User(1), Device: fmt.Sprint(i)}, use.Config{
				Resolve: func(context.Context, string) (use.Target, error) { return use.Target{}, errors.New("no such device") },
			}).Resolve(t.Context(), "")
		}
		if n := len(tracker.Waits()); n != 1024 {
			t.Errorf("got %d waits, want 1024", n)
		}
		time.Sleep(2 * time.Minute)
		if n := len(tracker.Waits()); n != 0 {
			t.Errorf("got %d waits after the programs gave up, want 0", n)
		}
	})
}

// An observed stream must accept arbitrary data from both ends, and leave at most one wait behind after it is
// closed.
func FuzzStream(f *testing.F) {
	_, open, accept := begin(f, waits.New(), "9600n81", "9600n81")
	f.Add(open, accept, oneByte, ackOfOne)
	f.Add(oneByte, pong, open, session.AppendClose(nil, session.CloseError{Code: session.CodeBusy}))
	f.Fuzz(func(t *testing.T, out1, in1, out2, in2 []byte) {
		tracker := waits.New()
		o := dial(tracker)
		for _, turn := range [][2][]byte{{out1, in1}, {out2, in2}} {
			if n, err := o.Write(turn[0]); n != len(turn[0]) || err != nil {
				t.Fatalf("wrote %d of %d bytes: %v", n, len(turn[0]), err)
			}
			o.fromOwner(turn[1])
		}
		o.Close()
		if all := tracker.Waits(); len(all) > 1 {
			t.Errorf("waits are %+v, want at most one", all)
		}
	})
}

// On a path that drops large packets, each new stream looks healthy at first: PINGs get through, and the stale
// data was discarded. The wait must persist until data is acknowledged.
func TestWaitPersistsAfterStaleDrop(t *testing.T) {
	for _, pause := range []time.Duration{100 * time.Millisecond, 5 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			tracker := waits.New()
			for began := time.Now(); time.Since(began) < waits.Limit+pause; {
				o, _, _ := begin(t, tracker, "", "115200n81")
				time.Sleep(pause)
				if all := tracker.Waits(); pause > session.PingAfter && len(all) > 0 {
					t.Errorf("waits on an idle stream are %+v, want none", all)
				}
				o.Write(oneByte)
				time.Sleep(session.UnackedDeadAfter)
				o.Close()
			}
			if all := tracker.Waits(); len(all) != 1 || !all[0].IsProblem {
				t.Errorf("waits with a pause of %v are %+v, want one problem", pause, all)
			}

			o, _, _ := begin(t, tracker, "", "115200n81")
			o.Write(oneByte)
			o.fromOwner(ackOfOne)
			if all := tracker.Waits(); len(all) > 0 {
				t.Errorf("waits after an ACK are %+v, want none", all)
			}
		})
	}
}

// On a congested link, a consumer keeps a silent stream open for longer than Limit. Its program is waiting all the same.
func TestSilentOpenStream(t *testing.T) {
	ping := slices.Concat([]byte{byte(session.TypePing)}, pong[1:])
	for name, test := range map[string]struct {
		eachSecond func(o observed, second int)
		isProblem  bool
	}{
		"its PINGs get no response": {func(o observed, _ int) { o.Write(ping) }, true},
		"its writes are blocked": {func(o observed, second int) {
			if second == 0 {
				o.Write(oneByte)
			}
		}, true},
		"it is idle": {func(o observed, _ int) { o.Write(ping); o.fromOwner(pong) }, false},
		"its PONGs take 8 s": {func(o observed, second int) {
			if o.Write(ping); second%8 == 0 {
				o.fromOwner(pong)
			}
		}, false},
		"its program is stopped": {func(observed, int) {}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			tracker := waits.New()
			o, _, _ := begin(t, tracker, "", "")
			isProblem := false
			for second := range int(waits.Limit / time.Second) {
				test.eachSecond(o, second)
				time.Sleep(time.Second)
				isProblem = slices.ContainsFunc(tracker.Waits(), func(w waits.Wait) bool { return w.IsProblem })
			}
			if isProblem != test.isProblem {
				t.Errorf("%s: waits are %+v, want a problem = %v", name, tracker.Waits(), test.isProblem)
			}

			o.fromOwner(slices.Concat(pong, ackOfOne))
			if all := tracker.Waits(); len(all) > 0 {
				t.Errorf("%s: waits after a response are %+v, want none", name, all)
			}
		})
	}
}
