package consumer_test

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus/consumer"
)

const (
	ms     = time.Millisecond
	answer = "1234567"
)

// fixture wraps a Handover with a fake clock and a fake PTY.
type fixture struct {
	consumer.Handover
	t               *testing.T
	now, wake       time.Duration
	input           []byte
	isBusy, isBlind bool
	late            int
}

func (s *fixture) Unread() (int, bool, bool) { return len(s.input), s.isBusy, !s.isBlind }

func (s *fixture) TakeBack() int {
	defer func() { s.input = nil }()
	return len(s.input)
}

func (s *fixture) pass(d time.Duration) {
	end := s.now + d
	for ; s.wake <= end; s.wake = s.Step(s.now) {
		s.now = s.wake
	}
	s.now = end
}

// exchange simulates a request whose response arrives after the given delay.
func (s *fixture) exchange(took time.Duration) {
	s.NoteWrite(s.now)
	s.NoteRequest(s.now)
	asked := s.now
	s.pass(took)
	s.Offer(consumer.Response{Frame: []byte(answer), Until: asked + 5*time.Second, BlindUntil: asked + consumer.TypicalTimeout, Done: func(isGiven bool) {
		if !isGiven {
			s.late++
		}
	}})
	s.wake = s.Step(s.now)
}

// reads advances the clock and checks what the program can read.
func (s *fixture) reads(after time.Duration, want string) {
	s.t.Helper()
	if s.pass(after); string(s.input) != want {
		s.t.Fatalf("at %v the program reads %q, want %q", s.now, s.input, want)
	}
	s.input = nil
}

// bePrompt runs two fast exchanges in which the program reads the response immediately.
func (s *fixture) bePrompt() {
	for range 2 {
		s.exchange(30 * ms)
		s.reads(0, answer)
		s.pass(time.Second)
	}
}

func TestHandover(t *testing.T) {
	for name, test := range map[string]struct {
		play func(s *fixture)
		late int
	}{
		"a fast answer waits whole for a script": {func(s *fixture) {
			s.exchange(200 * ms)
			s.reads(time.Second, answer)
		}, 0},
		"a slow answer for a program that waits": {func(s *fixture) {
			s.exchange(2 * time.Second)
			s.reads(0, answer[:1])
			s.reads(ms, answer[1:])
		}, 0},
		"a program that has given up": {func(s *fixture) {
			s.bePrompt()
			s.exchange(700 * ms)
			s.reads(300*ms, "")
		}, 1},
		"the first byte is read after the next request": {func(s *fixture) {
			s.exchange(700 * ms)
			s.isBusy = true
			s.reads(100*ms, answer[:1])
			s.reads(100*ms, "")
			s.isBusy = false
			s.exchange(30 * ms) // the leftover byte of the previous response may have made the program stop reading
			s.reads(0, answer[:1])
		}, 1},
		"a stray byte makes no second one": {func(s *fixture) {
			s.exchange(1200 * ms) // the program times out after a second
			s.pass(800 * ms)
			s.exchange(600 * ms) // the program reads the stray byte, then waits 500 ms for the next
			s.reads(900*ms, "")
			s.exchange(600 * ms)
			s.reads(0, answer[:1])
			s.reads(ms, answer[1:])
		}, 2},
		"a request that the agent has read late": {func(s *fixture) {
			s.bePrompt()
			s.exchange(30 * ms)
			s.reads(20*ms, answer[:1])
			s.reads(20*ms, answer[1:])
		}, 0},
		"a script shows how long it sleeps": {func(s *fixture) {
			s.exchange(500 * ms)
			s.reads(500*ms, answer[:1])
			s.pass(time.Second) // the script does not read the rest
			s.exchange(500 * ms)
			s.reads(500*ms, answer)
		}, 0},
		"a script that repeats a failed request at once": {func(s *fixture) {
			s.exchange(500 * ms)
			s.reads(500*ms, answer[:1])
			s.exchange(30 * ms)
			s.reads(970*ms, answer[:1])
			s.pass(50 * ms)
			s.exchange(30 * ms)
			s.reads(970*ms, answer)
		}, 1},
		"a poller that reads once, just before each request": {func(s *fixture) {
			s.exchange(450 * ms)
			s.reads(50*ms, answer[:1])
			for range 8 {
				s.exchange(5 * ms)
				s.reads(495*ms, answer[:1])
			}
			for range 20 {
				s.exchange(5 * ms)
				s.reads(495*ms, answer)
			}
		}, 9},
		"a program that flushes before each request": {func(s *fixture) {
			for _, want := range []string{answer[:1], answer} { // the first flush is ignored, because any program may flush on open
				s.NoteFlush()
				s.exchange(700 * ms)
				s.reads(0, want)
			}
		}, 1},
		"a program that waits very briefly": {func(s *fixture) {
			s.NoteTimeout(100 * ms)
			s.exchange(120 * ms)
			s.reads(0, answer[:1])
		}, 0},
		"a terminal that cannot be seen": {func(s *fixture) {
			s.isBlind = true
			s.exchange(890 * ms)
			s.reads(0, answer)
			s.exchange(910 * ms)
			s.reads(time.Second, "")
		}, 1},
		"nobody reads": {func(s *fixture) {
			s.exchange(700 * ms)
			s.reads(5*time.Second, "")
		}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			s := &fixture{t: t, wake: modbus.Never}
			s.Terminal, s.Write = s, func(p []byte) { s.input = append(s.input, p...) }
			if test.play(s); s.late != test.late {
				t.Errorf("%d late answers, want %d", s.late, test.late)
			}
		})
	}
}

func TestDeadlines(t *testing.T) {
	read, write := modbus.Seal([]byte{1, 3, 0, 0, 0, 1}), modbus.Seal([]byte{1, 6, 0, 0, 0, 1})
	bus := consumer.Bus{Config: modbus.Config{Baud: 11_000, Timeout: 2 * time.Second}, RoundTrip: 100 * ms} // 1 ms per byte
	limited := bus
	limited.AnswerWithin = 300 * ms

	for name, test := range map[string]struct {
		bus          consumer.Bus
		way          consumer.Way
		request      []byte
		send, answer time.Duration
	}{
		"a read by Modbus TCP":  {bus, consumer.Numbered, read, 10_000 * ms, 12_615 * ms},
		"a write by Modbus TCP": {bus, consumer.Numbered, write, 900 * ms, 3516 * ms},
		"a read on a PTY":       {bus, consumer.PTY, read, 6500 * ms, 9115 * ms},
		"a write on a PTY":      {bus, consumer.PTY, write, 900 * ms, 3516 * ms},
		"RTU over TCP":          {bus, consumer.Stream, read, 900 * ms, 907 * ms},
		"answer_within":         {limited, consumer.Numbered, read, 300 * ms, 300 * ms},
	} {
		if send, answer := test.bus.Deadlines(test.way, test.request); send != test.send || answer != test.answer {
			t.Errorf("%s: Deadlines = %v, %v, want %v, %v", name, send, answer, test.send, test.answer)
		}
	}
}
