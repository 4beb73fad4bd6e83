package link_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/session"
)

// local is a fake link.Sink that accepts a limited number of bytes. Call let to raise the limit.
type local struct {
	mu       sync.Mutex
	changed  *sync.Cond
	room     int
	late     bool // the write deadline has passed
	got      []byte
	controls []session.Control
}

func newLocal(room int) *local {
	l := &local{room: room}
	l.changed = sync.NewCond(&l.mu)
	return l
}

func (l *local) TryWrite(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := min(len(p), l.room)
	l.room -= n
	l.got = append(l.got, p[:n]...)
	return n, nil
}

func (l *local) Write(p []byte) (int, error) {
	for done := 0; ; {
		n, _ := l.TryWrite(p[done:])
		if done += n; done == len(p) {
			return done, nil
		}
		l.mu.Lock()
		for l.room == 0 && !l.late {
			l.changed.Wait()
		}
		late := l.late
		l.mu.Unlock()
		if late {
			return done, os.ErrDeadlineExceeded
		}
	}
}

func (l *local) SetWriteDeadline(t time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.late = !t.IsZero()
	l.changed.Broadcast()
	return nil
}

func (l *local) Apply(_ context.Context, c session.Control) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.controls = append(l.controls, c)
}

func (l *local) Purge(uint64) {}

func (l *local) let(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.room += n
	l.changed.Broadcast()
}

func (l *local) have() (string, int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return string(l.got), len(l.controls)
}

var id = session.ID{1}

const window = 4096

func newOwner(to link.Sink) *link.Owner {
	return link.NewOwner(id, window, to, slog.New(slog.DiscardHandler))
}

func newConsumer(to link.Sink) *link.Consumer {
	return link.NewConsumer(id, window, to, slog.New(slog.DiscardHandler))
}

// join connects two links over a new stream. cut closes the stream, and ends waits for both Serve calls and
// returns their errors.
func join(t *testing.T, a *link.Owner, b *link.Consumer) (cut func(), ends func() (a, b error)) {
	t.Helper()
	x, y := net.Pipe()
	nextA, nextB := a.Next(x), b.Next(y)
	if err := errors.Join(a.Connect(x, nextB, window), b.Connect(y, nextA, window)); err != nil {
		t.Fatal(err)
	}
	endA, endB := make(chan error, 1), make(chan error, 1)
	go func() { endA <- a.Serve(x, link.NewFrameReader(x)) }()
	go func() { endB <- b.Serve(y, link.NewFrameReader(y)) }()
	return func() { _ = x.Close() }, func() (error, error) { return <-endA, <-endB }
}

// TestLink checks that bytes and controls arrive exactly once and in order across a broken stream, and are held
// back while the local side is blocked.
func TestLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		far := newLocal(4)
		a, b := newOwner(newLocal(0)), newConsumer(far)
		cut, ends := join(t, a, b)

		if n, err := a.Send([]byte("one ")); n != 4 || err != nil {
			t.Fatalf("Send = %d, %v, want 4, nil", n, err)
		}
		_, _ = a.Send([]byte("two "))
		if err := a.Control(session.Control{Kind: session.KindLine, Line: "9600n81"}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if have, controls := far.have(); have != "one " || controls != 0 {
			t.Errorf("%q, %d controls; want the first four bytes and no control", have, controls)
		}

		cut()
		if errA, errB := ends(); errA == nil || errB == nil {
			t.Errorf("Serve returned %v and %v on a broken stream, want two errors", errA, errB)
		}
		_, _ = a.Send([]byte("three"))
		if _, connected := a.View(); connected {
			t.Error("connected without a stream")
		}

		_, ends = join(t, a, b)
		far.let(100)
		if !a.WaitDelivered(t.Context(), time.Minute) {
			t.Error("delivery was not confirmed within a minute")
		}
		if have, controls := far.have(); have != "one two three" || controls != 1 {
			t.Errorf("received %q and %d controls, want %q and 1", have, controls, "one two three")
		}

		if lost := a.Close(session.CloseError{Code: session.CodeKicked}); lost != 0 {
			t.Errorf("Close lost %d bytes, want 0", lost)
		}
		errA, errB := ends()
		if !errors.Is(errA, link.ErrClosed) || !errors.Is(errB, session.CodeKicked) {
			t.Errorf("Serve returned %v and %v, want ErrClosed and CodeKicked", errA, errB)
		}
		if _, err := a.Send([]byte("more")); !errors.Is(err, net.ErrClosed) {
			t.Errorf("Send on a closed link: got %v, want net.ErrClosed", err)
		}

		b.Close(session.CloseError{})
		a.Wait()
		b.Wait()
	})
}

// TestSuspend checks that a restored link continues the suspended session, and that the peer resends the bytes
// that the local side had not accepted.
func TestSuspend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := newLocal(4), newLocal(100)
		a, b := newConsumer(near), newOwner(far)
		_, ends := join(t, b, a)

		_, _ = b.Send([]byte("one two"))
		synctest.Wait()
		words := bytes.Repeat([]byte("more than there is room for"), 2*window/27)
		sending := make(chan error)
		go func() {
			far.let(0)
			_, _, err := a.SendStamped(words, 0, age.Stamp{})
			sending <- err
		}()
		synctest.Wait()

		a.Suspend()
		a.Suspend()
		if err := <-sending; err != nil {
			t.Errorf("Send failed during the suspend: %v", err)
		}
		_, _ = ends()
		a.Wait()

		saved, born := a.Save()
		a, err := link.Restore(id, window, saved, born, near, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}

		near.let(100)
		far.let(len(words))
		_, ends = join(t, b, a)
		if !b.WaitDelivered(t.Context(), time.Minute) || !a.Finish(time.Minute, nil) {
			t.Error("delivery was not confirmed within a minute")
		}
		if have, _ := near.have(); have != "one two" {
			t.Errorf("restored link received %q, want %q", have, "one two")
		}
		if have, _ := far.have(); have != string(words) {
			t.Errorf("%d of %d bytes sent", len(have), len(words))
		}

		a.Close(session.CloseError{Code: session.CodeNormal})
		_, _ = ends()
		b.Close(session.CloseError{})
		a.Wait()
		b.Wait()
	})
}

// The reader's buffer starts small. Frames of every size must survive its growth, wherever a Read ends.
func TestFrameReaderGrows(t *testing.T) {
	var stream []byte
	var want []string
	for size := range 200 {
		want = append(want, strings.Repeat(string(rune('a'+size%26)), size))
		stream = session.AppendClose(stream, session.CloseError{Code: session.CodeNormal, Text: want[size]})
	}

	for _, from := range []io.Reader{bytes.NewReader(stream), iotest.HalfReader(bytes.NewReader(stream)), iotest.OneByteReader(bytes.NewReader(stream))} {
		r := link.NewFrameReader(from)
		for _, text := range want {
			f, err := r.Next()
			if err != nil {
				t.Fatal(err)
			}
			if c, err := session.ParseClose(f.Payload); err != nil || c.Text != text {
				t.Fatalf("%T: ParseClose = %+v, %v, want the text %q", from, c, err, text)
			}
		}
	}
}

func TestFrameReader(t *testing.T) {
	var stream []byte
	for _, code := range []session.Code{session.CodeNormal, session.CodeKicked} {
		stream = session.AppendClose(stream, session.CloseError{Code: code, Text: "because"})
	}

	for _, test := range []struct {
		name   string
		from   io.Reader
		frames int
		want   error
	}{
		{"at once", bytes.NewReader(stream), 2, io.EOF},
		{"byte by byte", iotest.OneByteReader(bytes.NewReader(stream)), 2, io.EOF},
		{"cut short", bytes.NewReader(stream[:len(stream)-1]), 1, io.ErrUnexpectedEOF},
		{"broken", iotest.ErrReader(net.ErrClosed), 0, net.ErrClosed},
	} {
		t.Run(test.name, func(t *testing.T) {
			r := link.NewFrameReader(test.from)
			for n := 0; ; n++ {
				f, err := r.Next()
				if err != nil {
					if n != test.frames || !errors.Is(err, test.want) {
						t.Errorf("%d frames, then %v; want %d, %v", n, err, test.frames, test.want)
					}
					return
				}
				if c, err := session.ParseClose(f.Payload); err != nil || c.Text != "because" {
					t.Errorf("ParseClose = %+v, %v, want the text because", c, err)
				}
			}
		})
	}
}
