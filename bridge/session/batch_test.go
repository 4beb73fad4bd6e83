package session_test

import (
	"encoding/binary"
	"encoding/hex"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

const milli = time.Millisecond

// wire connects two Ends with a fixed delay. It drives them as package link does, in steps of 1 ms.
type wire struct {
	t     *testing.T
	now   time.Duration
	delay time.Duration
	isCut bool
	sides [2]*side
}

type side struct {
	*session.End
	written []time.Duration // write time of each byte, by offset
	waits   []time.Duration // how long each byte waited before it was sent
	packets int             // number of packets that carried DATA
	skipped int
	flying  []packet

	busyUntil time.Duration // a write to the stream blocks until then
	rate      int           // stream throughput in bytes/s, or 0 for unlimited
	isStuck   bool          // the local side is not reading
	onData    func(n int)
}

type packet struct {
	at     time.Duration
	frames []byte
}

func newWire(t *testing.T, pace session.Pace, delay time.Duration) (w *wire, a, b *side) {
	w = &wire{t: t, now: time.Hour, delay: delay}
	for i := range w.sides {
		w.sides[i] = &side{End: session.NewEnd(0)}
		if err := w.sides[i].Connect(w.now, 0, session.DefaultWindow); err != nil {
			t.Fatal(err)
		}
		w.sides[i].SetPace(pace)
	}
	return w, w.sides[0], w.sides[1]
}

func (w *wire) write(s *side, n int) {
	for range s.Write(w.now, make([]byte, n)) {
		s.written = append(s.written, w.now)
	}
	w.flush(s)
}

func (w *wire) each(frames []byte, take func(session.Frame)) {
	for len(frames) > 0 {
		f, size, err := session.Decode(frames)
		if err != nil || size == 0 {
			w.t.Fatalf("Decode: size %d, error %v, want a complete frame", size, err)
		}
		take(f)
		frames = frames[size:]
	}
}

func (w *wire) flush(s *side) {
	for w.now >= s.busyUntil {
		out := s.Output(w.now, nil)
		if len(out) == 0 {
			return
		}

		before := len(s.waits)
		w.each(out, func(f session.Frame) {
			if f.Type == session.TypeData {
				for _, at := range s.written[binary.BigEndian.Uint64(f.Payload):][:len(f.Payload)-8] {
					s.waits = append(s.waits, w.now-at)
				}
			}
		})
		if len(s.waits) > before {
			s.packets++
		}

		if s.rate > 0 {
			s.busyUntil = w.now + time.Duration(len(out))*time.Second/time.Duration(s.rate)
		}
		if !w.isCut {
			s.flying = append(s.flying, packet{max(w.now, s.busyUntil) + w.delay, out})
		}
	}
}

// run advances the clock by d. Each writer writes piece bytes every 16 ms.
func (w *wire) run(d time.Duration, piece int, writers ...*side) {
	for until := w.now + d; w.now < until; w.now += milli {
		for i, s := range w.sides {
			if w.now%(16*milli) == 0 && slices.Contains(writers, s) {
				w.write(s, piece)
			}
			for from := w.sides[1-i]; len(from.flying) > 0 && from.flying[0].at <= w.now; {
				frames := from.flying[0].frames
				from.flying = from.flying[1:]
				w.each(frames, func(f session.Frame) { w.input(s, f) })
			}
			if w.now >= s.Wake() || w.now == s.busyUntil || s.rate > 0 {
				w.flush(s)
			}
		}
	}
}

func (w *wire) input(s *side, f session.Frame) {
	event, err := s.Input(w.now, f)
	if err != nil {
		w.t.Fatal(err)
	}
	s.skipped += event.Skipped
	if !s.isStuck {
		s.Delivered(w.now, len(event.Data)+event.Skipped)
	}
	if s.onData != nil && len(event.Data) > 0 {
		s.onData(len(event.Data))
	}
	if s.Due(w.now) {
		w.flush(s)
	}
}

func TestGatheringOfAStream(t *testing.T) {
	for _, test := range []struct {
		name        string
		pace        session.Pace
		maxStale    time.Duration
		duplex      bool
		longest     time.Duration // maximum batching delay
		mostPackets int           // maximum number of packets in 10 s
	}{
		{"a free line", session.Pace{}, 0, false, 0, 625},
		{"a full line", session.Pace{Gap: 500 * milli}, 0, false, 500 * milli, 30},
		{"a full line, both ways", session.Pace{Gap: 500 * milli}, 0, true, 500 * milli, 40},
		{"a short max_stale", session.Pace{Gap: 500 * milli}, 200 * milli, false, 100 * milli, 125},
		{"metered", session.Pace{Metered: true}, 0, false, 100 * milli, 115},
		{"metered, both ways", session.Pace{Metered: true}, 0, true, 100 * milli, 170},
	} {
		t.Run(test.name, func(t *testing.T) {
			w, a, b := newWire(t, test.pace, 90*milli)
			a.SetMaxStale(test.maxStale)
			writers := []*side{a}
			if test.duplex {
				writers = append(writers, b)
			}

			w.run(time.Second, 16, writers...)
			if wait := slices.Max(a.waits); test.pace.Gap == 0 && wait > 0 {
				t.Errorf("bytes waited for %v in the first second", wait)
			}

			a.packets = 0
			w.run(10*time.Second, 16, writers...)
			packets := a.packets
			w.run(time.Second, 0)
			if wait := slices.Max(a.waits); wait > test.longest || packets > test.mostPackets || len(a.waits) != len(a.written) {
				t.Errorf("sent %d of %d bytes in %d packets after up to %v, want all in at most %d packets and %v", len(a.waits), len(a.written), packets, wait, test.mostPackets, test.longest)
			}
		})
	}
}

// Request-response polling must not be batched like a stream, even though it never pauses for 50 ms.
func TestRequestsAndAnswersDoNotWait(t *testing.T) {
	for _, pace := range []session.Pace{{Metered: true}, {Gap: 500 * milli}} {
		w, program, device := newWire(t, pace, 10*milli)
		program.onData = func(int) { w.write(program, 8) }
		device.onData = func(int) { w.write(device, 30) }
		w.write(program, 8)
		w.run(5*time.Second, 0)
		if wait := max(slices.Max(program.waits), slices.Max(device.waits)); wait > 0 || program.packets < 200 {
			t.Errorf("%+v: %d requests with a delay of %v, want at least 200 without delay", pace, program.packets, wait)
		}
	}
}

// The first second of a response is not batched on a congested link. The congestion may come from other traffic,
// and a program can mistake a pause for the end of the response.
func TestFirstSecondOfAnAnswerDoesNotWaitOnAFullLine(t *testing.T) {
	w, program, device := newWire(t, session.Pace{Gap: 500 * milli}, 250*milli)
	w.write(program, 8)
	w.run(260*milli, 0)
	w.run(time.Second, 16, device)
	if wait := slices.Max(device.waits); wait > 0 || len(device.waits) != len(device.written) {
		t.Errorf("sent %d of %d bytes after up to %v, want all without delay", len(device.waits), len(device.written), wait)
	}
	device.packets = 0
	if w.run(10*time.Second, 16, device); device.packets > 30 {
		t.Errorf("the next 10 s took %d packets, want at most 30", device.packets)
	}
}

// A fence or the report of a silence precedes a response, and is unacknowledged for a whole round trip.
func TestAnswerAfterAControlDoesNotWaitOnAFullLine(t *testing.T) {
	for _, isSentAlone := range []bool{true, false} {
		w, program, device := newWire(t, session.Pace{Gap: 500 * milli}, 250*milli)
		w.write(program, 8)
		w.run(260*milli, 0)
		if isPlaced, err := device.Control(session.Control{Kind: session.KindFence, Number: 1}); !isPlaced {
			t.Fatalf("the control was not placed: %v", err)
		}
		device.written = append(device.written, w.now) // a control takes one offset
		if isSentAlone {
			w.flush(device)
		}

		w.run(400*milli, 16, device)
		if wait, size := slices.Max(device.waits), len(device.written)-1; wait > 0 || len(device.waits) != size {
			t.Errorf("control alone: %t; sent %d of %d bytes after up to %v, want all without delay", isSentAlone, len(device.waits), size, wait)
		}
	}
}

func TestAnswerInAMeteredStreamDoesNotWait(t *testing.T) {
	w, program, device := newWire(t, session.Pace{Metered: true}, 90*milli)
	w.run(3*time.Second, 16, device)
	w.write(program, 8)
	w.run(110*milli, 16, device)
	w.write(device, 30)
	if program.waits[0] > 0 || len(device.waits) != len(device.written) {
		t.Errorf("the request waited for %v and %d response bytes are unsent, want 0 and 0", program.waits[0], len(device.written)-len(device.waits))
	}
}

func TestBatchFlushTriggers(t *testing.T) {
	for name, end := range map[string]func(*wire, *side){
		"a control":     func(_ *wire, s *side) { _, _ = s.Control(session.Control{Kind: session.KindMark}) },
		"a full packet": func(w *wire, s *side) { s.Write(w.now, make([]byte, 800)) },
		"a request":     func(w *wire, s *side) { s.WriteWithin(w.now, []byte("?"), time.Second) },
		"an urgent ACK": func(w *wire, s *side) { s.AckNow(w.now) },
		"a check":       func(w *wire, s *side) { s.Verify(w.now) },
	} {
		w, a, _ := newWire(t, session.Pace{Gap: 500 * milli}, 90*milli)
		w.run(50*milli, 16, a)
		if a.Due(w.now) || a.packets != 1 {
			t.Fatalf("sent %d packets, want 1 with the remaining bytes held for batching", a.packets)
		}
		if end(w, a); !a.Due(w.now) || len(a.Output(w.now, nil)) < 2*16 {
			t.Errorf("%s does not flush the batched bytes", name)
		}
	}
}

// Bytes in a stream are delivered after an outage unless the stream has timed out. Batching must not increase how
// old they can be.
func TestGatheredBytesAreNoOlderAfterACut(t *testing.T) {
	for cutAfter := time.Second; cutAfter < 2*time.Second; cutAfter += 37 * milli {
		w, a, b := newWire(t, session.Pace{Gap: 800 * milli}, 10*milli)
		a.SetMaxStale(1600 * milli)
		w.run(cutAfter, 16, a, b)
		w.isCut = true
		oldest := a.written[min(len(a.waits), len(a.written)-1)] // write time of the oldest byte that the outage delays
		for a.Check(w.now) == nil {
			w.run(milli, 16, a, b)
		}
		if age := w.now - oldest; age > session.UnackedDeadAfter+50*milli {
			t.Errorf("outage after %v: the stream timed out with a byte aged %v, want at most about %v", cutAfter, age, session.UnackedDeadAfter)
		}
	}
}

func TestBytesBecomeStaleBehindAFullLine(t *testing.T) {
	w, a, b := newWire(t, session.Pace{Gap: 500 * milli}, 90*milli)
	a.SetMaxStale(2 * time.Second)
	a.rate = 1000

	w.run(30*time.Second, 32, a)
	if own, _ := a.Shortfalls(w.now); own.Written < 1900 || own.Carried > 1000 {
		t.Errorf("shortfall = %+v, want at least 1900 written and at most 1000 carried", own)
	}

	w.run(10*time.Second, 0)
	// The wait can exceed max_stale, because a 250 ms burst is always completed once it has started.
	if wait := slices.Max(a.waits); wait > 4*time.Second {
		t.Errorf("longest wait = %v, want at most 4s", wait)
	}
	if b.skipped == 0 {
		t.Error("the peer skipped no bytes, want some dropped as stale")
	}
	if uint64(b.skipped) != a.Dropped() {
		t.Errorf("the peer skipped %d bytes, want the %d that were dropped", b.skipped, a.Dropped())
	}
	if b.skipped+len(a.waits) != len(a.written) {
		t.Errorf("skipped %d bytes and sent %d, want %d in total", b.skipped, len(a.waits), len(a.written))
	}
}

// The bytes that a resume drops are acknowledged later, but the link has not carried them.
func TestBytesDroppedAtAResumeAreNotCarried(t *testing.T) {
	w, a, b := newWire(t, session.Pace{Gap: 500 * milli}, 90*milli)
	a.SetMaxStale(time.Second)
	a.rate = 1000

	for range 8 {
		w.run(5*time.Second, 160, a)
		a.Disconnect()
		w.run(2*time.Second, 160, a)
		if err := a.Connect(w.now, b.Next(), b.Window()); err != nil {
			t.Fatal(err)
		}
	}
	w.run(5*time.Second, 160, a)

	if own, _ := a.Shortfalls(w.now); own.Written < 9000 || own.Carried > 1100 {
		t.Errorf("shortfall = %+v, want about 10000 written and at most 1100 carried", own)
	}
}

func TestShortfall(t *testing.T) {
	for _, test := range []struct {
		name    string
		piece   int
		rate    int
		isStuck bool
		want    bool
	}{
		{"the line is enough", 16, 1500, false, false},
		{"twice the line", 32, 1000, false, true},
		{"the window fills", 320, 1000, false, true},
		{"the reader is slow", 32, 0, true, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			w, a, b := newWire(t, session.Pace{Gap: 500 * milli}, 90*milli)
			a.rate, b.isStuck = test.rate, test.isStuck
			w.run(40*time.Second, test.piece, a)

			own, _ := a.Shortfalls(w.now)
			_, told := b.Shortfalls(w.now)
			for _, short := range []session.Shortfall{own, told} {
				written := uint32(test.piece * 1000 / 16)
				if !test.want {
					if short != (session.Shortfall{}) {
						t.Errorf("shortfall = %+v, want none", short)
					}
					continue
				}
				if short.Written <= written*9/10 || short.Written >= written*11/10 {
					t.Errorf("Written = %d, want within 10%% of %d", short.Written, written)
				}
				if short.Carried <= 850 || short.Carried >= 1050 {
					t.Errorf("Carried = %d, want between 850 and 1050", short.Carried)
				}
			}

			a.rate = 0
			w.run(8*time.Second, test.piece, a)
			own, _ = a.Shortfalls(w.now)
			if _, told = b.Shortfalls(w.now); own != told || own != (session.Shortfall{}) {
				t.Errorf("shortfall on an uncongested link = %+v, and %+v at the peer, want none", own, told)
			}
		})
	}
}

func TestPaceOnTheWire(t *testing.T) {
	frame := session.AppendPace(nil, session.Pace{Gap: 500 * milli, Metered: true})
	if got := hex.EncodeToString(frame); got != "800005000001f401" {
		t.Errorf("frame = %s, want 800005000001f401", got)
	}

	w, a, _ := newWire(t, session.Pace{}, 0)
	for _, payload := range [][]byte{nil, {1, 2, 3, 4}} {
		w.input(a, session.Frame{Type: 128, Payload: payload})
		w.input(a, session.Frame{Type: 129, Payload: payload})
	}
	if _, told := a.Shortfalls(w.now); a.IsLineFull() || told != (session.Shortfall{}) {
		t.Error("a truncated frame took effect, want it ignored")
	}

	w.input(a, session.Frame{Type: 128, Payload: []byte{255, 255, 255, 255, 0, 9}})
	w.isCut = true
	w.run(1500*milli, 1, a)
	if wait := slices.Max(a.waits); wait < 900*milli || wait > time.Second {
		t.Errorf("with the largest gap, bytes waited for %v, want 900ms to 1s", wait)
	}
}

// The rest of a partly sent command must not be batched, because after an outage it would be sent regardless of
// its age.
func TestRestOfACommandDoesNotWait(t *testing.T) {
	w, a, _ := newWire(t, session.Pace{Gap: 500 * milli}, 90*milli)
	a.SetMaxStale(1500 * milli)
	w.run(60*milli, 4, a)
	if len(a.written) < 12 || len(a.waits) != len(a.written) || slices.Max(a.waits) > 0 {
		t.Errorf("wrote %d bytes with waits %v, want at least 12, all sent without delay", len(a.written), a.waits)
	}
}

// A brief backlog from one large write is not reported as a shortfall, even after idle time or a pause of the
// process.
func TestOneBacklogIsNoShortfall(t *testing.T) {
	for name, write := range map[string]func(*wire, *side){
		"after silence": func(w *wire, s *side) { w.run(20*time.Second, 0); w.write(s, 200000) },
		"with a pause":  func(w *wire, s *side) { w.write(s, 200000); w.now += 20 * time.Second },
	} {
		w, a, _ := newWire(t, session.Pace{}, milli)
		a.rate = 1000000
		write(w, a)
		w.run(time.Second, 0)
		if own, _ := a.Shortfalls(w.now); own != (session.Shortfall{}) || a.Unacknowledged() > 0 {
			t.Errorf("%s: shortfall = %+v with %d bytes unacknowledged, want none", name, own, a.Unacknowledged())
		}
	}
}
