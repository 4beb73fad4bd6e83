package session_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// TestMaxStale checks that on resume the sender drops stale bursts whole, but completes a burst that was partly
// received.
func TestMaxStale(t *testing.T) {
	const old, limit = 100 * time.Second, 1500 * time.Millisecond
	ms := func(n int) time.Duration { return old + time.Duration(n)*time.Millisecond }
	type write struct {
		at   time.Duration
		text string // "!" is a control
	}
	tests := []struct {
		name   string
		writes []write
		arrive int // how many bytes arrive before the stream breaks
		resume time.Duration
		want   string
	}{
		{"nothing is old", []write{{ms(0), "abc"}, {ms(1000), "def"}}, 0, ms(1400), "abcdef"},
		{"the old burst goes", []write{{ms(0), "abc"}, {ms(1000), "def"}}, 0, ms(1600), "def"},
		{"all go", []write{{ms(0), "abc"}, {ms(1000), "def"}}, 0, ms(9000), ""},
		{"a burst in pieces is one", []write{{ms(0), "a"}, {ms(15), "b"}, {ms(30), "c"}, {ms(1000), "d"}}, 0, ms(1520), "abcd"},
		{"and goes as one", []write{{ms(0), "a"}, {ms(15), "b"}, {ms(30), "c"}, {ms(1000), "d"}}, 0, ms(1531), "d"},
		{"what has begun is completed", []write{{ms(0), "abc"}, {ms(100), "def"}}, 1, ms(9000), "abc"},
		{"controls stay", []write{{ms(0), "ab"}, {ms(0), "!"}, {ms(5), "cd"}, {ms(900), "!"}, {ms(1000), "ef"}}, 0, ms(1600), "!!ef"},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			a, b := &peer{end: session.NewEnd(0)}, &peer{end: session.NewEnd(0)}
			a.end.SetMaxStale(limit)
			connect(t, old, a, b)

			arrived := false
			for _, w := range test.writes {
				if w.text == "!" {
					if ok, err := a.end.Control(session.Control{Kind: session.KindBreak, Millis: 1}); !ok || err != nil {
						t.Fatalf("Control = %v, %v, want true, nil", ok, err)
					}
				} else {
					a.end.Write(w.at, []byte(w.text))
					a.wrote = append(a.wrote, w.text...)
				}
				if !arrived && test.arrive > 0 {
					b.end.Delivered(w.at, receive(t, b.end, a.end.Output(w.at, nil), w.at, test.arrive))
					arrived = true
				}
			}

			var have bytes.Buffer
			have.WriteString(string(a.wrote[:test.arrive]))
			for range 2 { // the first new stream breaks before anything arrives
				a.end.Disconnect()
				connect(t, test.resume, a, b)
			}

			lost := 0
			for wire := a.end.Output(test.resume, nil); len(wire) > 0; {
				f, size, err := session.Decode(wire)
				if err != nil {
					t.Fatal(err)
				}
				wire = wire[size:]
				event, err := b.end.Input(test.resume, f)
				if err != nil {
					t.Fatal(err)
				}
				have.Write(event.Data)
				if event.Control.Kind != 0 {
					have.WriteByte('!')
				}
				lost += event.Skipped
			}

			if have.String() != test.want {
				t.Errorf("the receiver has %q, want %q", have.String(), test.want)
			}
			got := len(bytes.ReplaceAll([]byte(test.want), []byte("!"), nil))
			if want := len(a.wrote) - got; lost != want || a.end.Dropped() != uint64(want) {
				t.Errorf("%d bytes skipped, %d given up, want %d", lost, a.end.Dropped(), want)
			}
		})
	}
}

// receive feeds the first n bytes of a DATA frame to end.
func receive(t *testing.T, end *session.End, wire []byte, now time.Duration, n int) int {
	t.Helper()
	f, _, err := session.Decode(wire)
	if err != nil {
		t.Fatal(err)
	}
	f.Payload = f.Payload[:8+n]
	event, err := end.Input(now, f)
	if err != nil {
		t.Fatal(err)
	}
	return len(event.Data)
}

// TestUnackedIsNoticedSooner checks that a silent stream times out after 2 s instead of 6 s while an ACK is
// outstanding.
func TestUnackedIsNoticedSooner(t *testing.T) {
	a, b := &peer{end: session.NewEnd(0)}, &peer{end: session.NewEnd(0)}
	connect(t, 0, a, b)
	const at = time.Second // time of the write; the peer sends nothing before it
	a.end.Write(at, []byte("?"))
	a.flush(at)
	if wake, want := a.end.Wake(), at+session.UnackedPingAfter; wake != want {
		t.Errorf("wake at %v, want %v", wake, want)
	}
	if err := a.end.Check(at + session.UnackedDeadAfter - 1); err != nil {
		t.Errorf("given up too early: %v", err)
	}
	if a.end.Check(at+session.UnackedDeadAfter) == nil {
		t.Error("a silent peer is not noticed")
	}
}

// TestRoundTrip checks that the round trip is measured from a PING to its PONG.
func TestRoundTrip(t *testing.T) {
	a, b := &peer{end: session.NewEnd(0)}, &peer{end: session.NewEnd(0)}
	connect(t, 0, a, b)
	if a.end.Ping(); !a.end.Due(0) {
		t.Fatal("a PING is not due")
	}
	a.flush(time.Millisecond)
	if err := b.arrive(10*time.Millisecond, a, 100); err != nil {
		t.Fatal(err)
	}
	b.flush(10 * time.Millisecond)
	if err := a.arrive(31*time.Millisecond, b, 100); err != nil {
		t.Fatal(err)
	}
	if trip := a.end.RoundTrip(); trip != 30*time.Millisecond {
		t.Errorf("RoundTrip = %v, want 30ms", trip)
	}
}

// TestWriteWithinExpiry checks that bytes written with WriteWithin expire at their own age limit, regardless of their order
// and of max_stale.
func TestWriteWithinExpiry(t *testing.T) {
	a := session.NewEnd(0)
	a.SetMaxStale(time.Second)
	a.WriteWithin(0, []byte("long"), 40*time.Second)
	a.WriteWithin(0, []byte("short"), 10*time.Second)
	a.WriteWithin(0, []byte("LONG"), 40*time.Second)
	a.Write(0, []byte("none"))

	for _, step := range []struct {
		at   time.Duration
		want string
	}{
		{900 * time.Millisecond, "longshortLONGnone"},
		{9 * time.Second, "longshortLONG"},
		{11 * time.Second, "longLONG"},
		{41 * time.Second, ""},
	} {
		if err := a.Connect(step.at, 0, session.DefaultWindow); err != nil {
			t.Fatal(err)
		}

		have := ""
		receiver := session.NewEnd(0)
		for wire := a.Output(step.at, nil); len(wire) > 0; {
			f, size, err := session.Decode(wire)
			if err != nil {
				t.Fatal(err)
			}
			wire = wire[size:]
			event, err := receiver.Input(step.at, f)
			if err != nil {
				t.Fatal(err)
			}
			have += string(event.Data)
		}

		if have != step.want {
			t.Errorf("at %v the receiver gets %q, want %q", step.at, have, step.want)
		}
		a.Disconnect()
	}

	if a.Dropped() != 17 {
		t.Errorf("%d bytes given up, want 17", a.Dropped())
	}
}
