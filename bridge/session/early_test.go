package session_test

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

var ticket = session.Ticket{Process: 0x01020304, Millis: 90_000}

// earlyEnd returns a consumer's End that has sent its OPEN at the time 0.
func earlyEnd() (*session.End, *session.EarlySender) {
	e := session.NewEnd(0)
	return e, session.NewEarlySender(e, 0, 300*time.Millisecond)
}

// earlyFrames returns the frames of the golden files about early bytes.
func earlyFrames(t testing.TB) map[string][]byte {
	open := session.Open{Protocol: 1, Device: "meter", ID: id, Window: session.DefaultWindow, Kind: "pty", Attempt: 1}
	open.Early = &session.Early{SentAt: ticket, RoundTripMillis: 300}
	first, firstErr := session.AppendOpen(nil, open)

	open.Attempt, open.Early = 2, &session.Early{SentAt: ticket, IsRepeated: true}
	repeated, repeatedErr := session.AppendOpen(nil, open)

	accept := session.Accept{Protocol: 1, ID: id, Window: session.DefaultWindow, Ticket: &ticket, TakesEarly: true}
	takes, takesErr := session.AppendAccept(nil, accept)

	accept.TakesEarly, accept.NeverTookEarly = false, true
	never, neverErr := session.AppendAccept(nil, accept)

	e, early := earlyEnd()
	_, controlErr := e.Control(session.Control{Kind: session.KindLine, Line: "9600n81"})
	e.Write(2*time.Millisecond, []byte("MEAS?\n"))
	if err := errors.Join(firstErr, repeatedErr, takesErr, neverErr, controlErr); err != nil {
		t.Fatal(err)
	}

	return map[string][]byte{
		"open-early": first, "open-early-repeated": repeated, "accept-takes-early": takes, "accept-never-took": never,
		"early": early.Output(2*time.Millisecond, nil),
	}
}

func TestEarlyFramesWaitForAByteAndAreBounded(t *testing.T) {
	e, early := earlyEnd()
	_, _ = e.Control(session.Control{Kind: session.KindLine, Line: "9600n81"})
	if wire := early.Output(0, nil); len(wire) > 0 {
		t.Errorf("a control alone was sent: % x", wire)
	}

	e.Write(0, make([]byte, session.MaxEarly-1))
	if wire := early.Output(0, nil); early.Sent() != session.MaxEarly {
		t.Errorf("%d offsets were sent in %d bytes, want %d offsets", early.Sent(), len(wire), session.MaxEarly)
	}

	e.Write(0, []byte{1})
	if wire := early.Output(0, nil); len(wire) > 0 {
		t.Errorf("a byte beyond MaxEarly was sent: % x", wire)
	}
}

func TestEarlyBytesNeverMoveToAnotherSession(t *testing.T) {
	e, early := earlyEnd()
	session.SettleUnsent(e, 0)
	e.Write(0, []byte("START\n"))
	if !e.CanMove(0, time.Minute) {
		t.Fatal("unsent bytes cannot move")
	}
	if early.Output(0, nil); e.CanMove(0, time.Minute) {
		t.Error("bytes that were sent early can move, and so arrive twice")
	}
}

// An End treats EARLY like any unknown frame, so bytes count only where a reader has unwrapped them.
func TestEndSkipsEarlyFrames(t *testing.T) {
	wrapped, _, _ := session.Decode(earlyFrames(t)["early"])
	owner := session.NewEnd(0)
	if err := owner.Connect(0, 0, session.DefaultWindow); err != nil {
		t.Fatal(err)
	}
	if _, err := owner.Input(0, wrapped); err != nil || owner.Next() != 0 {
		t.Errorf("the next offset is %d, error %v; want 0 and none", owner.Next(), err)
	}

	var data []byte
	for f := range session.Unwrap(wrapped) {
		event, err := owner.Input(0, f)
		if err != nil {
			t.Fatal(err)
		}
		data = append(data, event.Data...)
	}
	if string(data) != "MEAS?\n" || !wrapped.BeginsCommand() {
		t.Errorf("the frame holds %q, and begins a command: %t; want the query, and true", data, wrapped.BeginsCommand())
	}
}

func TestEarlyIsPrompt(t *testing.T) {
	first := session.Early{SentAt: ticket, RoundTripMillis: 300}
	after := func(millis int64) session.Ticket {
		return session.Ticket{Process: ticket.Process, Millis: uint64(int64(ticket.Millis) + millis)}
	}
	for name, test := range map[string]struct {
		early session.Early
		now   session.Ticket
		want  bool
	}{
		"after a round trip":          {first, after(300), true},
		"at the limit":                {first, after(798), true},
		"beyond it":                   {first, after(799), false},
		"from the future":             {first, after(-3), false},
		"for a different process":     {first, session.Ticket{Process: 9, Millis: ticket.Millis}, false},
		"repeated":                    {session.Early{SentAt: ticket, IsRepeated: true}, after(1), false},
		"with an inflated round trip": {session.Early{SentAt: ticket, RoundTripMillis: 60_000}, after(7000), false},
	} {
		if age, got := test.early.Age(test.now); got != test.want {
			t.Errorf("%s: the age is %v, prompt: %t; want %t", name, age, got, test.want)
		}
	}
}

func TestCheckEarly(t *testing.T) {
	all := frames(t)
	for name, test := range map[string]struct {
		payload []byte
		isValid bool
	}{
		"empty":            {nil, true},
		"data and a ping":  {slices.Concat(all["data"], all["ping"]), true},
		"an unknown frame": {[]byte{200, 0, 1, 7}, true},
		"half a frame":     {all["data"][:len(all["data"])-1], false},
		"nested":           {all["early"], false},
		"an OPEN":          {all["open"], false},
		"an ACK":           {all["ack"], false},
		"a CLOSE":          {all["close"], false},
	} {
		if err := session.CheckEarly(test.payload); (err == nil) != test.isValid || (err != nil && !errors.Is(err, session.ErrProtocol)) {
			t.Errorf("%s: the error is %v, want none: %t", name, err, test.isValid)
		}
	}
}

// FuzzUnwrap checks that the frames in an EARLY frame stay inside it, and that a valid one consists of nothing else.
func FuzzUnwrap(f *testing.F) {
	for _, frame := range frames(f) {
		f.Add(frame)
		f.Add(frame[session.HeaderSize:])
	}

	f.Fuzz(func(t *testing.T, payload []byte) {
		err := session.CheckEarly(payload)
		var again []byte
		for inner := range session.Unwrap(session.Frame{Type: session.TypeEarly, Payload: payload}) {
			if err == nil && (inner.Type == session.TypeEarly || inner.Type == session.TypeOpen) {
				t.Fatalf("a valid frame contains %v", inner.Type)
			}
			again = append(again, byte(inner.Type), byte(len(inner.Payload)>>8), byte(len(inner.Payload)))
			again = append(again, inner.Payload...)
		}

		if !bytes.HasPrefix(payload, again) || (err == nil && len(again) != len(payload)) {
			t.Fatalf("% x unwraps to % x, with the error %v", payload, again, err)
		}
	})
}
