package link_test

import (
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/tests/seeds"
)

// frame returns the frames that a new End sends after do has used it.
func frame(t *testing.T, do func(*session.End)) []byte {
	t.Helper()
	e := session.NewEnd(window)
	do(e)
	if err := e.Connect(0, 0, window); err != nil {
		t.Fatal(err)
	}
	return e.Output(0, nil)
}

// TestControlFlood sends maximum-size controls while the local side is blocked. The session must end with a
// protocol error once more than session.MaxControls are pending.
func TestControlFlood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newOwner(newLocal(0))
		x, y := net.Pipe()
		if err := l.Connect(x, 0, window); err != nil {
			t.Fatal(err)
		}

		ended := make(chan error, 1)
		go func() { ended <- l.Serve(x, link.NewFrameReader(x)) }()
		told := make(chan error, 1)
		go func() {
			frames := link.NewFrameReader(y)
			for {
				f, err := frames.Next()
				if err == nil && f.Type == session.TypeClose {
					f, err := session.ParseClose(f.Payload)
					told <- errors.Join(err, f)
					return
				}
				if err != nil {
					told <- err
					return
				}
			}
		}()

		// The local side does not accept this byte, so the controls after it have to wait.
		if _, err := y.Write(frame(t, func(e *session.End) { e.Write(0, []byte{1}) })); err != nil {
			t.Fatal(err)
		}
		text := strings.Repeat("x", session.MaxText)
		control := frame(t, func(e *session.End) {
			if _, err := e.Control(session.Control{Kind: session.KindMark, Text: text, Line: text}); err != nil {
				t.Fatal(err)
			}
		})

		sent := 0
		for ; sent < window-1; sent++ {
			binary.BigEndian.PutUint64(control[session.HeaderSize:], uint64(1+sent))
			if _, err := y.Write(control); err != nil {
				break
			}
		}

		if err := <-ended; !errors.Is(err, session.ErrProtocol) || sent > session.MaxControls+1 {
			t.Errorf("ended by %v after %d controls, at most %d may wait", err, sent, session.MaxControls)
		}
		if err := <-told; !errors.Is(err, session.CodeProtocol) || !strings.Contains(err.Error(), "more than 256 unacknowledged controls") {
			t.Errorf("the peer received %v, want a protocol error about too many controls", err)
		}

		l.Close(session.CloseError{})
		l.Wait()
	})
}

// TestControlsWithinLimit checks that a well-behaved peer never exceeds the limit on pending controls, under
// random purges and discards.
func TestControlsWithinLimit(t *testing.T) {
	for seed := range seeds.Few(t, 25) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			stuck := seed%2 == 0 // the local side accepts nothing, and the peer does not purge
			far := newLocal(0)
			a, b := newConsumer(newLocal(0)), newOwner(far)
			_, ends := join(t, b, a)

			for range 2000 {
				does := random.IntN(8)
				if stuck && does > 5 {
					continue
				}
				switch does {
				case 0, 1:
					a.Offer(make([]byte, 1+random.IntN(100)))
				case 2, 3, 4:
					a.OfferControl(session.Control{Kind: session.KindLine, Line: "9600n81"})
				case 5:
					b.Discard()
				case 6:
					a.OfferControl(session.Control{Kind: session.KindPurge, Bits: session.PurgeReceive + uint64(random.IntN(3))})
				case 7:
					far.let(random.IntN(20))
				}
				if random.IntN(4) == 0 {
					synctest.Wait()
				}
			}

			far.let(1 << 20)
			if !a.Finish(time.Minute, nil) {
				t.Errorf("seed %d: not everything was confirmed", seed)
			}

			a.Close(session.CloseError{Code: session.CodeNormal})
			if err, _ := ends(); !errors.Is(err, session.CodeNormal) {
				t.Errorf("seed %d: session ended with %v, want CodeNormal", seed, err)
			}
			b.Close(session.CloseError{})
			a.Wait()
			b.Wait()
		})
	}
}
