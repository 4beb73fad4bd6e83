package modbus_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
)

type request = modbus.Request[string]

// bus wraps a modbus.Bus with a fake clock and records its events.
type bus struct {
	modbus.Bus[string]
	now, wake time.Duration
	events    []string
	answer    []byte // the last response
	changes   []modbus.UnitChange
	sent      []byte // the last bytes written to the port
}

func newBus(c modbus.Config) *bus {
	b := new(bus)
	b.Config = c
	return b
}

func (b *bus) step() {
	var report modbus.Report[string]
	report, b.wake = b.Step(b.now, func(p []byte) bool { b.sent = p; return true })
	for _, r := range report.Ended {
		if r.Outcome == modbus.Answered {
			b.answer = r.Response
		}
		b.note([]string{"answered", "broadcast", "timeout", "damaged", "unsent", "cancelled"}[r.Outcome], r.Request)
	}
	if report.Sent != nil {
		b.note("send", *report.Sent)
	}
	b.changes = append(b.changes, report.Changes...)
}

func (b *bus) note(what string, r request) {
	b.events = append(b.events, fmt.Sprintf("%v %s %s%d", b.now.Truncate(ms), what, r.From, r.Number))
}

func (b *bus) pass(d time.Duration) {
	end := b.now + d
	for b.step(); b.wake <= end; b.step() {
		if b.wake <= b.now {
			panic("the bus spins")
		}
		b.now = b.wake
	}
	b.now = end
}

func (b *bus) queue(r request) {
	if r.Until == 0 {
		r.Until = modbus.Never
	}
	b.Add(b.now, r)
	b.step()
}

func (b *bus) add(from string, number uint64, frame []byte) {
	b.queue(request{From: from, Number: number, Frame: frame})
}

// next queues a request that replaces the previous one, as an RTU program's does.
func (b *bus) next(from string, number uint64, frame []byte) {
	b.queue(request{From: from, Number: number, Replaces: number - 1, Frame: frame})
}

func (b *bus) hear(after time.Duration, p []byte) {
	b.pass(after)
	b.Receive(b.now, p)
	b.step()
}

// warmUpUnits makes each unit respond to one read after 10 ms. It then advances the clock to 10 s and clears the recorded
// events.
func (b *bus) warmUpUnits(units ...byte) {
	for _, unit := range units {
		b.add("", 0, readOf(unit, 0, 1))
		b.hear(10*ms, valueOf(unit, 0))
		b.pass(time.Second - 10*ms)
	}
	b.pass(10*time.Second - b.now)
	b.events = nil
}

func readOf(unit, address, count byte) []byte {
	return modbus.Seal([]byte{unit, 3, 0, address, 0, count})
}
func valueOf(unit, value byte) []byte { return modbus.Seal([]byte{unit, 3, 2, 0, value}) }
func writeOf(unit, value byte) []byte { return modbus.Seal([]byte{unit, 6, 0, 0, 0, value}) }

func TestBus(t *testing.T) {
	one, two, wide := readOf(1, 1, 1), readOf(1, 2, 1), readOf(1, 3, 2)
	wideValue, written := frame("01 03 04 0003 0004"), frame("01 10 0000 0001")
	block := func(value byte) []byte { return modbus.Seal([]byte{1, 16, 0, 0, 0, 1, 2, 0, value}) }

	for name, test := range map[string]struct {
		config modbus.Config
		play   func(b *bus)
		events string
		answer []byte // the last response, or nil to skip the check
	}{
		"consumers take turns": {config: modbus.Config{Pause: 5 * ms}, play: func(b *bus) {
			for n := range uint64(3) {
				b.add("a", n+1, one)
			}
			b.add("b", 1, one)
			for range 4 {
				b.hear(10*ms, valueOf(1, 1))
			}
		}, events: "0s send a1, 10ms answered a1, 15ms send b1, 20ms answered b1, 25ms send a2, 30ms answered a2, 35ms send a3, 40ms answered a3"},
		"clients of one consumer take turns": {config: modbus.Config{Pause: 5 * ms}, play: func(b *bus) {
			b.add("a", 1, one)
			b.add("a", 2, one)
			b.queue(request{From: "a", Client: 1, Number: 3, Frame: one})
			for range 3 {
				b.hear(10*ms, valueOf(1, 1))
			}
		}, events: "0s send a1, 10ms answered a1, 15ms send a3, 20ms answered a3, 25ms send a2, 30ms answered a2"},
		"a request expires in the queue": {play: func(b *bus) {
			b.warmUpUnits(1)
			b.add("a", 1, one)
			b.queue(request{From: "b", Number: 1, Frame: one, Until: b.now + 900*ms})
		}, events: "10s send a1, 10.9s unsent b1, 11s timeout a1"},
		"a read of the same size waits for the late answer": {play: func(b *bus) {
			b.add("a", 1, one)
			b.add("b", 1, two)
			b.hear(2500*ms, valueOf(1, 1))
			b.hear(30*ms, valueOf(1, 2))
		}, events: "0s send a1, 1s timeout a1, 2.52s send b1, 2.53s answered b1", answer: valueOf(1, 2)},
		"an overdue answer does not put the bus out of step": {play: func(b *bus) {
			b.add("a", 1, one)
			b.add("b", 1, two)
			b.hear(3500*ms, valueOf(1, 1))
			b.hear(20*ms, valueOf(1, 2))
		}, events: "0s send a1, 1s timeout a1, 3s send b1, 3.52s answered b1", answer: valueOf(1, 2)},
		"a lost answer delays the next by a moment": {play: func(b *bus) {
			b.warmUpUnits(1)
			b.add("a", 1, one)
			b.add("b", 1, two)
			b.hear(3010*ms, valueOf(1, 2))
		}, events: "10s send a1, 11s timeout a1, 13s send b1, 13.11s answered b1", answer: valueOf(1, 2)},
		"another size goes on, and its answer ends the wait": {play: func(b *bus) {
			b.warmUpUnits(1)
			b.add("a", 1, one)
			b.add("b", 1, two)
			b.add("c", 1, wide)
			b.hear(1010*ms, wideValue)
			b.hear(10*ms, valueOf(1, 2))
		}, events: "10s send a1, 11s timeout a1, 11.001s send c1, 11.01s answered c1, 11.011s send b1, 11.02s answered b1"},
		"the same read goes on once while another waits": {play: func(b *bus) {
			b.warmUpUnits(1)
			b.add("a", 1, one)
			b.add("b", 1, two)
			b.add("a", 2, one)
			b.add("a", 3, one)
			b.hear(1010*ms, valueOf(1, 1))
			b.hear(3*time.Second, valueOf(1, 2))
			b.hear(110*ms, valueOf(1, 1))
		}, events: "10s send a1, 11s timeout a1, 11.001s send a2, 11.01s answered a2, 14.001s send b1, 14.11s answered b1, 14.111s send a3, 14.12s answered a3"},
		"a late exception is not that of the next read": {play: func(b *bus) {
			b.warmUpUnits(1)
			b.add("a", 1, one)
			b.add("b", 1, wide)
			b.hear(1010*ms, frame("01 83 02"))
			b.hear(10*ms, wideValue)
		}, events: "10s send a1, 11s timeout a1, 11.001s send b1, 11.02s answered b1", answer: wideValue},
		"a late answer confirms no other write": {play: func(b *bus) {
			b.add("a", 1, block(1))
			b.add("b", 1, block(2))
			b.hear(1010*ms, written)
		}, events: "0s send a1, 1s timeout a1, 1.001s send b1, 2.001s timeout b1"},
		"an answer to unit 0 is not that of the next read": {play: func(b *bus) {
			b.add("a", 1, readOf(0, 1, 1))
			b.add("b", 1, two)
			b.hear(300*ms, valueOf(1, 1))
			b.hear(30*ms, valueOf(1, 2))
		}, events: "0s broadcast a1, 0s send a1, 320ms send b1, 330ms answered b1", answer: valueOf(1, 2)},
		"unit 0 as an ordinary unit": {config: modbus.Config{UnitZero: true}, play: func(b *bus) {
			b.add("a", 1, readOf(0, 1, 1))
			b.hear(300*ms, valueOf(0, 1))
		}, events: "0s send a1, 300ms answered a1"},
		"a broadcast has no answer": {play: func(b *bus) {
			b.add("a", 1, writeOf(0, 1))
			b.add("a", 2, writeOf(1, 1))
			b.hear(110*ms, writeOf(1, 1))
		}, events: "0s broadcast a1, 0s send a1, 100ms send a2, 210ms answered a2"},
		"a second master's exchange may end": {play: func(b *bus) {
			b.hear(0, two)
			b.add("a", 1, one)
			b.hear(200*ms, valueOf(1, 2))
			b.hear(30*ms, valueOf(1, 1))
		}, events: "220ms send a1, 230ms answered a1", answer: valueOf(1, 1)},
		"a second master asks at the same time": {play: func(b *bus) {
			b.add("a", 1, one)
			b.hear(5*ms, two)
			b.hear(20*ms, valueOf(1, 2))
		}, events: "0s send a1, 5ms damaged a1"},
		"after a crash": {play: func(b *bus) {
			b.ExpectLateResponses(0)
			b.add("a", 1, one)
			b.hear(2*time.Second, valueOf(1, 2))
		}, events: "3s send a1, 4s timeout a1"},
		"a stall of the port prolongs the doubts": {play: func(b *bus) {
			b.warmUpUnits(1, 2)
			b.add("a", 1, one)
			b.add("b", 1, two)
			b.add("c", 1, readOf(2, 1, 1))
			b.pass(1100 * ms)
			for range 500 {
				b.Delay(b.now)
				b.pass(10 * ms)
			}
			b.hear(0, valueOf(2, 1))
			b.hear(500*ms, valueOf(1, 1))
		}, events: "10s send a1, 11s timeout a1, 11.001s send c1, 16.1s answered c1, 16.62s send b1, 17.62s timeout b1"},
		"other answers do not count": {play: func(b *bus) {
			b.add("a", 1, one)
			for _, other := range []string{"02 03 02 002a", "01 04 02 002a", "01 84 02"} {
				b.hear(50*ms, frame(other))
			}
		}, events: "0s send a1, 1s timeout a1"},
		"a confirmation with another address": {play: func(b *bus) {
			b.add("a", 1, frame("01 06 0258 0007"))
			b.hear(10*ms, writeOf(1, 7))
		}, events: "0s send a1, 10ms answered a1", answer: writeOf(1, 7)},
		"another address and another value are a second master's": {play: func(b *bus) {
			b.add("a", 1, frame("01 06 0258 0007"))
			b.hear(10*ms, writeOf(1, 8))
		}, events: "0s send a1, 10ms damaged a1"},
		"another address, after a write was given up": {play: func(b *bus) {
			b.add("a", 1, frame("01 10 0001 0001 02 0007"))
			b.add("b", 1, frame("01 10 0002 0001 02 0007"))
			b.hear(1010*ms, written)
		}, events: "0s send a1, 1s timeout a1, 1.001s send b1, 2.001s timeout b1"},
		"a doubled confirmation is not that of the next write": {play: func(b *bus) {
			b.add("a", 1, block(1))
			b.add("b", 1, frame("01 10 0002 0001 02 0007"))
			b.hear(10*ms, written)
			b.hear(10*ms, written)
		}, events: "0s send a1, 10ms answered a1, 11ms send b1, 1.011s timeout b1"},
		"unit 255 answers as 1": {play: func(b *bus) {
			b.add("a", 1, readOf(255, 1, 1))
			b.hear(10*ms, valueOf(1, 1))
		}, events: "0s send a1, 10ms answered a1", answer: valueOf(1, 1)},
		"unit 1 answers as 255, but not with another size": {play: func(b *bus) {
			b.add("a", 1, one)
			b.hear(10*ms, frame("ff 03 04 0003 0004"))
			b.hear(10*ms, valueOf(255, 1))
		}, events: "0s send a1, 20ms answered a1", answer: valueOf(255, 1)},
		"a late answer for unit 255 is not that of the next read": {play: func(b *bus) {
			b.add("a", 1, readOf(255, 1, 1))
			b.add("b", 1, two)
			b.hear(1500*ms, valueOf(1, 1))
			b.hear(30*ms, valueOf(1, 2))
		}, events: "0s send a1, 1s timeout a1, 1.52s send b1, 1.53s answered b1", answer: valueOf(1, 2)},
		"a dead unit 255 holds back no other for long": {play: func(b *bus) {
			for range 4 {
				b.add("a", 1, readOf(255, 1, 1))
				b.pass(1500 * ms)
			}
			b.events = nil
			b.add("b", 1, two)
			b.hear(10*ms, valueOf(1, 2))
		}, events: "6s send b1, 6.01s answered b1"},
		"beside a second master, unit and address must be right": {play: func(b *bus) {
			b.hear(0, two)
			b.hear(10*ms, valueOf(1, 2))
			b.add("a", 1, frame("01 10 0002 0001 02 0007"))
			b.add("a", 2, readOf(255, 1, 1))
			b.hear(30*ms, written)
			b.hear(time.Second, valueOf(1, 1))
		}, events: "30ms send a1, 1.03s timeout a1, 1.031s send a2, 2.031s timeout a2"},
		"a vendor's frame holds the bus only while it lasts": {play: func(b *bus) {
			for range 2 {
				b.hear(0, frame("01 41 0102"))
				b.add("a", 1, readOf(255, 1, 1))
				b.hear(30*ms, valueOf(1, 1))
			}
		}, events: "20ms send a1, 30ms answered a1, 50ms send a1, 60ms answered a1"},
		"an unusual byte count": {play: func(b *bus) {
			b.add("a", 1, one)
			b.hear(10*ms, wideValue)
		}, events: "0s send a1, 10ms answered a1", answer: wideValue},
		"a byte count that is not the size": {play: func(b *bus) {
			b.add("a", 1, one)
			b.hear(10*ms, frame("01 03 02 0003 0004"))
		}, events: "0s send a1, 30ms answered a1", answer: frame("01 03 02 0003 0004")},
		"an unusual byte count that is another's": {play: func(b *bus) {
			b.warmUpUnits(1)
			b.add("a", 1, wide)
			b.add("b", 1, one)
			b.hear(1010*ms, wideValue)
		}, events: "10s send a1, 11s timeout a1, 11.001s send b1, 12.001s timeout b1"},
		"an echo is no answer to a write": {config: modbus.Config{Echo: true}, play: func(b *bus) {
			b.add("a", 1, writeOf(1, 1))
			b.hear(ms, writeOf(1, 1))
		}, events: "0s send a1, 1s timeout a1"},
		"a read shows the echo": {play: func(b *bus) {
			b.add("a", 1, one)
			b.add("a", 2, writeOf(9, 1))
			b.hear(10*ms, slices.Concat(one, valueOf(1, 1)))
			b.hear(10*ms, writeOf(9, 1))
		}, events: "0s send a1, 10ms answered a1, 11ms send a2, 1.011s timeout a2"},
		"a wrong CRC ends the wait": {play: func(b *bus) {
			b.add("a", 1, one)
			b.add("b", 1, two)
			b.hear(10*ms, raw("01 03 02 002a 0000"))
		}, events: "0s send a1, 30ms damaged a1, 110ms send b1, 1.11s timeout b1"},
		"a slow line has time for a long answer": {config: modbus.Config{Baud: 1100}, play: func(b *bus) { // 10 ms per byte
			b.add("a", 1, frame("01 03 0000 007d"))
			b.pass(time.Second)
			for _, c := range modbus.Seal(append(raw("01 03 fa"), make([]byte, 250)...)) {
				b.hear(10*ms, []byte{c})
			}
		}, events: "0s send a1, 3.55s answered a1"},
		"a new request cancels a read, and a repeat replaces a write": {play: func(b *bus) {
			b.warmUpUnits(1)
			b.add("x", 1, writeOf(1, 9))
			for n, r := range [][]byte{one, writeOf(1, 1), writeOf(1, 1), writeOf(1, 2), writeOf(0, 3), writeOf(0, 3)} {
				b.next("a", uint64(n+1), r)
			}
			for _, value := range []byte{9, 1, 2} {
				b.hear(10*ms, writeOf(1, value))
			}
		}, events: "10s send x1, 10s cancelled a1, 10s cancelled a2, 10.01s answered x1, 10.011s send a3, 10.02s answered a3, 10.021s send a4, 10.03s answered a4, " +
			"10.031s broadcast a5, 10.031s send a5, 10.131s broadcast a6, 10.131s send a6"},
		"a write goes ahead of others' reads": {play: func(b *bus) {
			b.add("a", 1, one)
			b.add("b", 1, one)
			b.add("c", 1, writeOf(1, 1))
			b.hear(10*ms, valueOf(1, 1))
			b.hear(10*ms, writeOf(1, 1))
			b.hear(10*ms, valueOf(1, 1))
		}, events: "0s send a1, 10ms answered a1, 11ms send c1, 20ms answered c1, 21ms send b1, 30ms answered b1"},
		"a write does not expire behind the first poll of a dead unit": {play: func(b *bus) {
			b.add("a", 1, readOf(9, 1, 1))
			b.queue(request{From: "b", Number: 1, Frame: writeOf(1, 1), Until: 900 * ms})
			b.hear(810*ms, writeOf(1, 1))
		}, events: "0s send a1, 800ms timeout a1, 801ms send b1, 810ms answered b1"},
		"a program's next request ends the wait for its last": {play: func(b *bus) {
			b.next("a", 1, readOf(9, 1, 1))
			b.pass(500 * ms)
			b.next("a", 2, one)
			b.hear(10*ms, valueOf(1, 1))
		}, events: "0s send a1, 500ms timeout a1, 501ms send a2, 510ms answered a2"},
		"a client in a hurry learns of a dead unit in time": {play: func(b *bus) {
			b.queue(request{From: "a", Number: 1, Frame: readOf(9, 1, 1), Hurry: 970 * ms})
			b.pass(980 * ms)
			b.add("b", 1, one)
			b.queue(request{From: "a", Number: 2, Frame: readOf(9, 1, 1), Hurry: b.now + 970*ms})
			b.hear(990*ms, valueOf(1, 1))
		}, events: "0s send a1, 970ms timeout a1, 980ms send b1, 1.95s unsent a2, 1.97s answered b1"},
		"a repeat gets the answer of a unit that is known to be slow": {play: func(b *bus) {
			b.next("a", 1, one)
			b.hear(700*ms, valueOf(1, 1))
			b.pass(300 * ms)
			b.next("a", 2, one)
			b.pass(500 * ms)
			b.next("a", 3, one)
			b.hear(200*ms, valueOf(1, 1))
		}, events: "0s send a1, 700ms answered a1, 1s send a2, 1.7s cancelled a2, 1.7s answered a3"},
	} {
		b := newBus(test.config)
		test.play(b)
		b.pass(time.Minute)

		if got := strings.Join(b.events, ", "); got != test.events || test.answer != nil && !bytes.Equal(b.answer, test.answer) {
			t.Errorf("%s:\ngot  %s, last answer % x\nwant %s", name, got, b.answer, test.events)
		}
	}
}

// A program waits only 50 ms, and then moves on to unit 1.
func TestQuickProgramMovesOn(t *testing.T) {
	for name, c := range map[string]struct {
		from   string
		first  []byte
		misses uint64
		want   time.Duration // until the read of unit 1 is sent
	}{
		"from a unit that is down": {from: "a", first: readOf(2, 0, 1), misses: 1, want: 50 * ms},
		"from a new unit":          {from: "a", first: readOf(2, 0, 1), want: 250 * ms},
		"from a write":             {from: "a", first: writeOf(2, 1), misses: 1, want: 250 * ms},
		"another program waits":    {from: "b", first: readOf(2, 0, 1), misses: 1, want: 250 * ms},
	} {
		b := newBus(modbus.Config{})
		b.warmUpUnits(1)
		for range c.misses {
			b.add("c", 1, readOf(2, 0, 1))
			b.pass(time.Minute)
		}

		b.add(c.from, 1, c.first)
		began := b.now
		b.pass(50 * ms)
		for b.next("a", 2, readOf(1, 0, 1)); b.sent[0] != 1; {
			b.pass(ms)
		}
		if got := b.now - began; got < c.want || got > c.want+10*ms {
			t.Errorf("%s: unit 1 was read after %v, want %v", name, got, c.want)
		}
	}
}

func TestStrayByteAfterAnAnswer(t *testing.T) {
	for _, e := range exchanges {
		b, answer := newBus(modbus.Config{}), frame(e.answer)
		for _, stray := range []string{"", "00", "ff", "ff00"} {
			b.answer = nil
			b.add("a", 1, frame(e.request))
			b.hear(10*ms, append(frame(e.answer), raw(stray)...))
			if b.pass(time.Second); !bytes.Equal(b.answer, answer) {
				t.Errorf("response %s followed by %q: got % x, want % x", e.answer, stray, b.answer, answer)
			}
		}
	}
}

// Five clients continuously poll one dead unit each, and a sixth polls a healthy unit. The dead units must take
// about a fifth of the bus time, and be served within 30 s of recovering.
func TestShareOfUnitsThatAreDown(t *testing.T) {
	for _, knows := range []bool{false, true} {
		b := newBus(modbus.Config{})
		if knows {
			b.warmUpUnits(1, 2, 3, 4, 5)
		}

		start := b.now
		// The dead units recover 90 s into the test. down adds up the bus time lost to timeouts in the minute before.
		var down time.Duration
		var answerAt time.Duration
		var answer []byte
		back := map[byte]time.Duration{}
		for unit := range byte(6) {
			b.Add(b.now, request{From: fmt.Sprint(unit), Frame: readOf(unit+1, 0, 1), Until: modbus.Never})
		}

		for b.now < start+2*time.Minute {
			report, wake := b.Step(b.now, func([]byte) bool { return true })
			since := b.now - start
			for _, r := range report.Ended {
				if r.Outcome == modbus.TimedOut && since > 30*time.Second && since < 90*time.Second {
					down += r.Took
				} else if r.Outcome == modbus.Answered && back[r.Frame[0]] == 0 {
					back[r.Frame[0]] = since - 90*time.Second
				}
				b.Add(b.now, r.Request)
				wake = min(wake, b.now+ms)
			}

			if r := report.Sent; r != nil && (r.Frame[0] == 6 || since > 90*time.Second) {
				answer, answerAt = valueOf(r.Frame[0], 0), b.now+30*ms
			}
			if b.now = wake; answer != nil && answerAt <= wake {
				b.now = answerAt
				b.Receive(b.now, answer)
				answer = nil
			}
		}

		if share := float64(down) / float64(time.Minute); share > 0.21 || share < 0.15 {
			t.Errorf("known %v: dead units take %.2f of the bus time, want 0.15 to 0.21", knows, share)
		}
		for unit := byte(1); unit <= 5; unit++ {
			if back[unit] <= 0 || back[unit] > 30*time.Second {
				t.Errorf("known %v: unit %d is served again after %v, want within 30s", knows, unit, back[unit])
			}
		}
	}
}

func TestFaults(t *testing.T) {
	one := readOf(1, 1, 1)
	poll := func(b *bus, times int, request []byte, after time.Duration, reply []byte) {
		for range times {
			b.add("a", 1, request)
			if b.pass(after); reply != nil {
				b.hear(0, reply)
			}
			b.pass(1500*ms - after)
		}
	}

	for name, test := range map[string]struct {
		play func(b *bus)
		want []modbus.FaultKind
	}{
		"healthy":              {func(b *bus) { poll(b, 30, one, 10*ms, valueOf(1, 1)) }, nil},
		"nine requests":        {func(b *bus) { poll(b, 9, one, 0, nil) }, nil},
		"ten requests":         {func(b *bus) { poll(b, 10, one, 0, nil) }, []modbus.FaultKind{modbus.NeverAnswered}},
		"a late answer":        {func(b *bus) { poll(b, 1, one, 1200*ms, valueOf(1, 1)) }, []modbus.FaultKind{modbus.AnswersLate}},
		"an echo":              {func(b *bus) { poll(b, 1, one, 10*ms, slices.Concat(one, valueOf(1, 1))) }, []modbus.FaultKind{modbus.Echoes}},
		"unit 0 answers":       {func(b *bus) { poll(b, 1, readOf(0, 1, 1), 10*ms, valueOf(0, 1)) }, []modbus.FaultKind{modbus.AnswersAtZero}},
		"another unit answers": {func(b *bus) { poll(b, 10, one, 10*ms, valueOf(2, 1)) }, []modbus.FaultKind{modbus.Misfit}},
		"a unit sleeps":        {func(b *bus) { b.warmUpUnits(1); poll(b, 30, one, 0, nil) }, []modbus.FaultKind{modbus.Asleep}},
		"a wrong address":      {func(b *bus) { b.warmUpUnits(2); poll(b, 15, one, 0, nil) }, []modbus.FaultKind{modbus.Silent}},
		"not for 20 s":         {func(b *bus) { b.warmUpUnits(2); poll(b, 13, one, 0, nil) }, nil},
		"answers with noise":   {func(b *bus) { b.warmUpUnits(1); poll(b, 15, one, 10*ms, raw("01 03 02 002a 0000")) }, []modbus.FaultKind{modbus.Garbled}},
		"the bus is never silent": {func(b *bus) {
			for range 2200 {
				b.hear(10*ms, []byte{0x55})
				b.queue(request{From: "a", Frame: one, Until: b.now + ms})
			}
		}, []modbus.FaultKind{modbus.Starved}},
	} {
		b := newBus(modbus.Config{})
		test.play(b)

		kinds := func(after time.Duration) (all []modbus.FaultKind) {
			b.pass(after)
			for _, f := range b.Faults(b.now) {
				all = append(all, f.Kind)
			}
			return all
		}
		if now, soon, later := kinds(0), kinds(58*time.Second), kinds(3*time.Second); !slices.Equal(now, test.want) || !slices.Equal(soon, test.want) || later != nil {
			t.Errorf("%s: %v, then %v, then %v; want %v for a minute", name, now, soon, later, test.want)
		}
	}
}

func TestSleepIsReportedOnce(t *testing.T) {
	b := newBus(modbus.Config{})
	b.warmUpUnits(1)
	for range 5 {
		b.add("a", 1, readOf(1, 1, 1))
		b.pass(5 * time.Second)
	}
	b.add("a", 1, readOf(1, 1, 1))
	b.hear(10*ms, valueOf(1, 1))
	if want := []modbus.UnitChange{{Unit: 1, IsAsleep: true}, {Unit: 1}}; !slices.Equal(b.changes, want) {
		t.Errorf("unit changes = %v, want %v", b.changes, want)
	}
}
