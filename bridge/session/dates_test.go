package session_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// datedPair is a consumer and an owner whose clock is ahead of the consumer's.
type datedPair struct {
	t               testing.TB
	consumer, owner *session.End
	now, ahead      time.Duration
}

func newDatedPair(t testing.TB, handshake time.Duration) *datedPair {
	p := &datedPair{t: t, consumer: session.NewEnd(0), owner: session.NewEnd(0), now: 10 * time.Second, ahead: time.Hour}
	p.owner.ReportClock(p.clock)
	p.consumer.StartDating(p.now, new(p.clock()), handshake)
	if err := errors.Join(p.consumer.Connect(p.now, 0, 1<<18), p.owner.Connect(p.now, 0, 1<<18)); err != nil {
		t.Fatal(err)
	}
	return p
}

func (p *datedPair) clock() session.OwnerClock {
	return session.OwnerClock{Millis: uint32((p.now + p.ahead).Milliseconds()), LimitMillis: 1000}
}

// feed passes frames to an End, and returns the events with data.
func (p *datedPair) feed(to *session.End, wire []byte) (events []session.Event) {
	for len(wire) > 0 {
		f, n, _ := session.Decode(wire)
		event, err := to.Input(p.now, f)
		if err != nil {
			p.t.Fatal(err)
		}
		if len(event.Data) > 0 {
			events = append(events, event)
		}
		wire = wire[n:]
	}
	return events
}

// send writes text with an age, and returns what the owner receives.
func (p *datedPair) send(text string, age session.WriteAge) []session.Event {
	p.consumer.WriteCommand(p.now, []byte(text), 0, age)
	return p.feed(p.owner, p.consumer.Output(p.now, nil))
}

func (p *datedPair) ping() {
	p.consumer.Ping()
	p.feed(p.owner, p.consumer.Output(p.now, nil))
	p.feed(p.consumer, p.owner.Output(p.now, nil))
}

// wantAge checks the age that the owner sees for a fresh command.
func (p *datedPair) wantAge(least, most time.Duration) {
	p.t.Helper()
	events := p.send("x", session.WriteAge{})
	if len(events) != 1 {
		p.t.Fatalf("the owner received %d frames, want 1", len(events))
	}
	if age := time.Duration(int32(p.clock().Millis-events[0].Date.Millis)) * time.Millisecond; age < least || age > most {
		p.t.Errorf("a fresh command has the age %v, want %v to %v", age, least, most)
	}
}

func TestDatesOnTheWire(t *testing.T) {
	open, _ := session.AppendOpen(nil, session.Open{Protocol: 1, Device: "lock", ID: session.ID{1}, Window: 1, Dates: true})
	clock := &session.OwnerClock{Millis: 1, LimitMillis: 2, ExcusedMillis: 3, Dropped: 4, IsExcusing: true, HeldMillis: 6}
	accept, _ := session.AppendAccept(nil, session.Accept{Protocol: 1, ID: session.ID{1}, Window: 1, Clock: clock, IsShared: true})

	p := newDatedPair(t, 0)
	p.consumer.WriteCommand(p.now, []byte("go"), 0, session.WriteAge{AtMost: 16 * time.Millisecond})
	written := p.consumer.Output(p.now, nil)
	p.feed(p.owner, written)
	p.owner.Delivered(p.now, 2)

	for want, frames := range map[string][]byte{
		"182bf5": open,
		"182ba60101020203030404" + "05f50606" + "182cf5":                           accept,
		"84000700371580" + "03e800" + "03000a0000000000000000676f":                 written,
		"83001100371590000003e80000000000000000" + "02" + "0400080000000000000002": p.owner.AppendFinal(p.now, nil),
	} {
		if golden, _ := hex.DecodeString(want); !bytes.HasSuffix(frames, golden) {
			t.Errorf("got %x, want it to end with %s", frames, want)
		}
	}
}

// A date may be too early, but never too late.
func TestDatesFollowTheOwnersClock(t *testing.T) {
	const ms = time.Millisecond
	p := newDatedPair(t, 0)
	p.wantAge(0, 0)

	p.now += 100 * time.Second
	p.ahead -= 50 * ms // the owner's clock is slower
	p.wantAge(0, 100*ms)

	p.now += time.Second
	p.ahead -= 10 * time.Second // it has stopped, as that of a virtual machine can
	p.ping()
	p.wantAge(0, 0)

	p.now += time.Second
	p.ahead += time.Minute
	p.consumer.AddSleep(time.Minute)
	p.wantAge(0, 100*ms)
}

// The reading in an ACCEPT that was delayed would make fresh commands look old.
func TestSlowAcceptWaitsForPong(t *testing.T) {
	p := newDatedPair(t, 3*time.Second)
	p.ahead += 3 * time.Second
	if events := p.send("x", session.WriteAge{}); len(events) != 0 {
		t.Fatalf("the owner received %+v before a PONG, want nothing", events)
	}

	p.ping()
	if events := p.feed(p.owner, p.consumer.Output(p.now, nil)); len(events) != 1 || events[0].Date.Millis != p.clock().Millis {
		t.Errorf("after the PONG, the owner received %+v, want one frame with the date %d", events, p.clock().Millis)
	}
}

func TestWritesFormCommands(t *testing.T) {
	const ms = time.Millisecond
	p := newDatedPair(t, 0)
	for i, step := range []struct {
		pause     time.Duration
		size      int
		age       time.Duration
		continues bool
		transfer  bool
	}{
		{pause: time.Second, size: 1},
		{pause: 20 * ms, size: 1, continues: true},
		{pause: 21 * ms, size: 1023},
		{pause: ms, size: 1, continues: true, transfer: true},
		{pause: 500 * ms, size: 1, age: 400 * ms}, // from a kernel buffer
		{pause: 100 * ms, size: 1, age: 500 * ms, continues: true},
		{pause: 10 * ms, size: 1, continues: true},
		{pause: 30 * ms, size: 1},
	} {
		p.now += step.pause
		date := p.send(string(make([]byte, step.size)), session.WriteAge{AtMost: step.age})[0].Date
		if date.Continues != step.continues || date.IsTransfer != step.transfer {
			t.Errorf("write %d has the date %+v, want %+v", i, date, step)
		}
	}
}

// A busy reader cannot tell a program's pauses from its own delays. The first command that it trusts must still
// begin at such a pause, and soon.
func TestDoubtfulPausesDoNotSplitCommands(t *testing.T) {
	const ms = time.Millisecond
	p := newDatedPair(t, 0)
	p.now += time.Second
	began := p.now
	p.send("backlog", session.WriteAge{AtMost: 900 * ms})

	for i := 1; p.now-began <= 2*session.MaxBurst; i++ {
		pause, isFirstPiece := 3*ms, i%9 == 0
		if isFirstPiece {
			pause = 25 * ms
		}
		p.now += pause

		if date := p.send("ab", session.WriteAge{AtMost: pause})[0].Date; !date.Continues {
			if !isFirstPiece || p.now-began <= session.MaxBurst {
				t.Errorf("piece %d begins a command after %v, want the first piece after 250 ms", i%9, p.now-began)
			}
			return
		}
	}
	t.Error("no new command began within 500 ms")
}

// A backlog of small commands is no transfer, however long it is. Otherwise each command would excuse the next.
func TestBacklogIsNoTransfer(t *testing.T) {
	p := newDatedPair(t, 0)
	for range session.DefaultWindow * 3 / 4 / 500 {
		p.now += 50 * time.Millisecond
		p.consumer.WriteCommand(p.now, make([]byte, 500), 0, session.WriteAge{})
	}

	events := p.send("last", session.WriteAge{})
	if len(events) == 0 || slices.ContainsFunc(events, func(e session.Event) bool { return e.Date.IsTransfer }) {
		t.Errorf("the owner received %d frames, want the fresh ones, and no transfer among them", len(events))
	}
}

func TestFreshTailOfSkippedCommandIsHeadless(t *testing.T) {
	p := newDatedPair(t, 0)
	p.send("un", session.WriteAge{AtMost: 5 * time.Second})
	p.now += time.Millisecond

	if events := p.send("lock", session.WriteAge{}); p.consumer.Dropped() != 2 || len(events) != 1 || !events[0].Date.IsHeadless {
		t.Errorf("%d bytes were skipped and the owner received %+v, want 2 and a headless frame", p.consumer.Dropped(), events)
	}
}

// A command whose start was lost with the previous session, or discarded, must not continue in the next one.
func TestTailOfLostCommandIsDropped(t *testing.T) {
	for pause, wantDropped := range map[time.Duration]uint64{session.BurstPause: 4, 2 * session.BurstPause: 0} {
		previous := session.NewEnd(0)
		previous.DiscardCommand(time.Hour, 2, session.WriteAge{})
		p := newDatedPair(t, 0)
		p.consumer.Follow(p.now, previous, time.Hour, false)

		p.now += pause
		if p.send("lock", session.WriteAge{}); p.consumer.Dropped() != wantDropped {
			t.Errorf("after a pause of %v, %d bytes were dropped, want %d", pause, p.consumer.Dropped(), wantDropped)
		}
	}
}

// Only bytes that certainly have not reached the device move to the next session.
func TestBytesMoveOnlyAfterCleanStop(t *testing.T) {
	for _, isClean := range []bool{true, false} {
		p := newDatedPair(t, 0)
		p.send("delivered,", session.WriteAge{})
		p.owner.Delivered(p.now, len("delivered,"))
		p.now += time.Second
		p.send("refused", session.WriteAge{})

		var last []byte
		if isClean {
			last = p.owner.AppendFinal(p.now, nil)
		}
		p.feed(p.consumer, session.AppendClose(last, session.CloseError{Code: session.CodeShuttingDown}))
		if p.consumer.CanMove(p.now, time.Second) != isClean || p.consumer.CanMove(p.now+2*time.Second, time.Second) {
			t.Fatalf("clean stop %v: want CanMove only after a clean stop, and within its limit", isClean)
		}
		if isClean && p.consumer.MoveTo(p.now, session.NewEnd(0), 0) != len("refused") {
			t.Error("want exactly the refused bytes moved")
		}
	}
}

// FuzzDates passes arbitrary frames to both ends of a session with dates.
func FuzzDates(f *testing.F) {
	seed := newDatedPair(f, 0)
	seed.consumer.WriteCommand(seed.now, []byte("go"), 0, session.WriteAge{})
	f.Add(seed.consumer.Output(seed.now, nil))
	f.Add(session.AppendClose(seed.owner.AppendFinal(seed.now, nil), session.CloseError{Code: session.CodeShuttingDown}))

	f.Fuzz(func(t *testing.T, wire []byte) {
		p := newDatedPair(t, 0)
		p.send("command", session.WriteAge{})
		for {
			frame, n, err := session.Decode(wire)
			if err != nil || n == 0 {
				return
			}
			wire = wire[n:]

			event, _ := p.owner.Input(p.now, frame)
			if event.Date.Allowance > session.MaxAllowance {
				t.Fatalf("the owner accepts the allowance %v, want at most %v", event.Date.Allowance, session.MaxAllowance)
			}
			if _, err := p.consumer.Input(p.now, frame); err != nil {
				return
			}

			p.now += time.Second
			p.consumer.WriteCommand(p.now, []byte("more"), 0, session.WriteAge{})
			p.consumer.Output(p.now, nil)
			if _, err := session.Restore(0, p.consumer.Save()); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// The owner of an unplugged device drops every command, however fast the link is.
func TestOwnersDropsAreNoShortfall(t *testing.T) {
	const command = "unlock"
	p := newDatedPair(t, 0)
	var dropped uint32
	p.owner.ReportClock(func() session.OwnerClock {
		clock := p.clock()
		clock.Dropped = dropped
		return clock
	})

	p.send(command, session.WriteAge{}) // from now on, one command is always waiting for the device
	for range 30 {
		p.now += time.Second
		p.send(command, session.WriteAge{})
		dropped += uint32(len(command))
		p.owner.Delivered(p.now, len(command))
		p.owner.AckNow(p.now)
		p.feed(p.consumer, p.owner.Output(p.now, nil))
	}

	if got := p.consumer.Dropped(); got != uint64(dropped) {
		t.Errorf("the consumer counts %d dropped bytes, want %d", got, dropped)
	}
	if own, _ := p.consumer.Shortfalls(p.now); own != (session.Shortfall{}) {
		t.Errorf("the link has the shortfall %+v, want none", own)
	}
}
