package slot_test

import (
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/publish/internal/slot"
)

// take returns the bytes that the device has received since the last call.
func take(t *testing.T, p *bridgetest.Port) string {
	t.Helper()
	synctest.Wait()
	b := make([]byte, p.ToDevice.Len())
	if len(b) == 0 {
		return ""
	}
	n, err := p.ToDevice.Read(b)
	if err != nil {
		t.Fatal(err)
	}
	return string(b[:n])
}

// TestWriteWaits checks that a write to an empty slot blocks until a port is added or the deadline passes.
func TestWriteWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := slot.New()
		w := s.NewWriter()
		if n := w.TryWrite([]byte("one")); n != 0 {
			t.Errorf("TryWrite to an empty slot = %d, want 0", n)
		}

		written := make(chan error, 1)
		go func() {
			_, err := w.Write([]byte("one"))
			written <- err
		}()
		synctest.Wait()
		port := bridgetest.NewPort()
		s.Put(port, func() { t.Error("the port was lost") })
		if err := <-written; err != nil {
			t.Fatal(err)
		}
		if have := take(t, port); have != "one" {
			t.Errorf("the device got %q, want one", have)
		}

		s.Remove()
		if s.Current() != nil || s.IsDead() {
			t.Error("after Remove the slot has a port or is dead, want it empty")
		}
		w.SetDeadline(time.Now().Add(time.Second))
		began := time.Now()
		if n, err := w.Write([]byte("two")); n != 0 || !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(began) != time.Second {
			t.Errorf("Write = %d, %v after %v, want ErrDeadlineExceeded after 1s", n, err, time.Since(began))
		}
		_ = port.Close()
	})
}

// TestOneWriterAtATime checks that a second writer cannot interrupt a partial write, and goes next once it is complete.
func TestOneWriterAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := slot.New()
		port := bridgetest.NewPort()
		s.Put(port, func() {})
		fill := make([]byte, 4096)
		a, b := s.NewWriter(), s.NewWriter()

		if n := a.TryWrite(append(fill, "rest"...)); n != len(fill) {
			t.Fatalf("TryWrite = %d, want %d", n, len(fill))
		}
		take(t, port)
		if n := b.TryWrite([]byte("b")); n != 0 {
			t.Error("b wrote in the middle of a's write")
		}

		done := make(chan struct{})
		go func() {
			defer close(done)
			_, _ = b.Write([]byte("b"))
		}()
		synctest.Wait()
		if n := a.TryWrite([]byte("rest")); n != 4 {
			t.Error("a could not finish its write")
		}
		a.Yield()
		<-done
		if have := take(t, port); have != "restb" {
			t.Errorf("the device got %q, want restb", have)
		}

		b.Leave()
		if n := a.TryWrite([]byte("a")); n != 1 {
			t.Error("a cannot write although no other writer is waiting")
		}

		s.Remove()
		_ = port.Close()
	})
}

// TestUncertain checks that Remove counts the bytes that the driver accepted but may not have sent, and counts
// them only once.
func TestUncertain(t *testing.T) {
	for _, test := range []struct {
		name  string
		waits time.Duration
		want  uint64
	}{
		{"just written", 0, 5},
		{"sent two ticks ago", 600 * time.Millisecond, 0},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := slot.New()
				port := bridgetest.NewPort()
				s.Put(port, func() {})
				w := s.NewWriter()
				if n := w.TryWrite([]byte("bytes")); n != 5 {
					t.Fatalf("TryWrite = %d, want 5", n)
				}

				take(t, port)
				time.Sleep(test.waits)
				if have := s.Remove(); have != test.want {
					t.Errorf("%d bytes in doubt, want %d", have, test.want)
				}
				if again := s.Remove(); again != 0 {
					t.Errorf("second Remove = %d, want 0", again)
				}
				_ = port.Close()
			})
		})
	}
}

// latePort blocks each Write until begin is closed.
type latePort struct {
	*bridgetest.Port
	begin chan struct{}
}

func (p latePort) Write(b []byte) (int, error) {
	<-p.begin
	return p.Port.Write(b)
}

// TestRemoveEndsAWrite checks that Remove interrupts a blocked write, even if the writer resets its deadline at
// the same time. The rest of the write goes to the next port.
func TestRemoveEndsAWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := slot.New()
		first, next := latePort{bridgetest.NewPort(), make(chan struct{})}, bridgetest.NewPort()
		defer first.Close()
		defer next.Close()
		s.Put(first, func() { t.Error("the port has failed") })
		w := s.NewWriter()
		go func() { _, _ = w.Write(append(make([]byte, 4096), "rest"...)) }()
		synctest.Wait()

		removed := make(chan uint64)
		go func() { removed <- s.Remove() }()
		synctest.Wait()
		w.SetDeadline(time.Time{})
		close(first.begin)
		uncertain := <-removed
		if taken := first.ToDevice.Len(); uncertain != uint64(taken) {
			t.Errorf("%d bytes in doubt, but the driver has %d", uncertain, taken)
		}

		s.Put(next, func() {})
		if have := take(t, next); have != "rest" {
			t.Errorf("the next port got %d bytes, want the rest", len(have))
		}
		s.Remove()
	})
}
