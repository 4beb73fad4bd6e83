package consumer_test

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/modbus"
	"github.com/serialspan/serialspan/bridge/internal/modbus/consumer"
)

// lagScript feeds a Lag on a fast network, where each request has reached the device before the next is sent.
type lagScript struct {
	consumer.Lag
	now time.Time
}

func (s *lagScript) requestAfter(d time.Duration) {
	s.now = s.now.Add(d)
	s.NoteRequest(s.now, false)
}

func (s *lagScript) respond() {
	s.now = s.now.Add(20 * time.Millisecond)
	s.NoteReceived(s.now, modbus.Seal([]byte{1, 3, 2, 0, 7}))
}

// newBehindScript returns a script whose program has timed out once, and now has a response in its input.
func newBehindScript() *lagScript {
	s := &lagScript{now: time.Now()}
	s.requestAfter(0)
	s.requestAfter(consumer.ShortestTimeout)
	s.respond()
	s.respond()
	return s
}

// A program that is behind reads an old response at once, and sends its next request. From then until its pause, its
// exchanges look ordinary.
func TestLagLastsThroughBursts(t *testing.T) {
	for _, size := range []int{2, 6, 100} {
		s := newBehindScript()
		for burst := range 3 {
			s.requestAfter(time.Second)
			for range size - 1 {
				s.requestAfter(time.Millisecond)
				s.respond()
				if !s.IsBehind() {
					t.Fatalf("with %d requests in a row, the program is in step during burst %d", size, burst)
				}
			}

			s.respond()
			if !s.IsBehind() {
				t.Fatalf("with %d requests in a row, the program is in step after burst %d", size, burst)
			}
		}
	}
}

func TestLagEndsAfterOrdinaryExchanges(t *testing.T) {
	for pause, want := range map[time.Duration]int{consumer.Reaction: 3, consumer.Reaction - time.Millisecond: 200} {
		s := newBehindScript()
		s.requestAfter(time.Second) // its response is missing, and the program reads the old one

		got := 0
		for ; s.IsBehind() && got < 1000; got++ {
			s.requestAfter(pause)
			s.respond()
		}
		if got != want {
			t.Errorf("with pauses of %v, the program is in step after %d exchanges, want %d", pause, got, want)
		}
	}
}
