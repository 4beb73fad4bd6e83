package session_test

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// TestAckNow checks that AckNow sends a delayed ACK immediately, and does nothing if no ACK is pending.
func TestAckNow(t *testing.T) {
	connected := func() *peer {
		p := &peer{end: session.NewEnd(0)}
		if err := p.end.Connect(0, 0, session.DefaultWindow); err != nil {
			t.Fatal(err)
		}
		return p
	}
	a, b := connected(), connected()
	const now = 5 * time.Millisecond

	b.end.AckNow(now)
	if b.end.Due(now) {
		t.Error("an ACK is due and nothing was received")
	}

	if ok, err := a.end.Control(session.Control{Kind: session.KindMark}); !ok || err != nil {
		t.Fatalf("Control = %v, %v, want true, nil", ok, err)
	}
	a.flush(now)
	if err := b.arrive(now, a, len(a.wire)); err != nil {
		t.Fatal(err)
	}
	b.end.Delivered(now, 1)
	if b.end.Due(now) {
		t.Error("the ACK is due immediately, want it delayed")
	}

	b.end.AckNow(now)
	if !b.end.Due(now) {
		t.Error("the ACK still waits after AckNow")
	}
	b.flush(now)
	if err := a.arrive(now, b, len(b.wire)); err != nil || a.end.Unacknowledged() != 0 {
		t.Errorf("Unacknowledged = %d with error %v, want 0 and nil", a.end.Unacknowledged(), err)
	}
}

// TestAckAfterWritten checks that the ACK is sent after the bytes written before the call, and before later ones.
// A subsequent AckAfterReport must not move it.
func TestAckAfterWritten(t *testing.T) {
	a, b := &peer{end: session.NewEnd(0)}, &peer{end: session.NewEnd(0)}
	for _, p := range []*peer{a, b} {
		if err := p.end.Connect(0, 0, session.DefaultWindow); err != nil {
			t.Fatal(err)
		}
	}

	a.end.Write(0, []byte("?"))
	a.flush(0)
	if err := b.arrive(0, a, len(a.wire)); err != nil {
		t.Fatal(err)
	}

	const old = 3 * session.MaxFrame
	b.end.Write(0, make([]byte, old))
	b.end.AckAfterWritten()
	b.end.Delivered(0, 1)
	b.end.AckNow(0)
	b.end.Write(0, []byte("new"))
	b.end.AckAfterReport()
	b.flush(0)

	for a.end.Unacknowledged() > 0 && len(b.wire) > 0 {
		if err := a.arrive(0, b, 1); err != nil {
			t.Fatal(err)
		}
	}
	if a.end.Unacknowledged() > 0 || a.end.Next() != old {
		t.Errorf("the ACK follows %d bytes, want %d", a.end.Next(), old)
	}
}
