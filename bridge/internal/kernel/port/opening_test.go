package port_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/wait"
)

func TestWatchModemWithoutModemLines(t *testing.T) {
	_, path := stick(t)
	p := open(t, port.Config{Path: path})
	err := p.WatchModem(context.Background(), func(on line.ModemLines) { t.Errorf("unexpected report of modem lines %v", on) })
	if !errors.Is(err, port.ErrNoModemLines) {
		t.Errorf("WatchModem on a PTY = %v, want ErrNoModemLines", err)
	}
	_ = p.Close()
	if err := p.WatchModem(context.Background(), func(on line.ModemLines) { t.Errorf("unexpected report of modem lines %v", on) }); err != nil {
		t.Errorf("WatchModem on a closed port = %v, want nil", err)
	}
}

func TestSetBreakAndQueued(t *testing.T) {
	_, path := stick(t)
	p := open(t, port.Config{Path: path})
	for _, to := range []line.Drive{line.DriveOn, line.DriveUnchanged, line.DriveOff} {
		if err := p.SetBreak(to); err != nil {
			t.Errorf("break %v: %v", to, err)
		}
	}
	if n, err := p.Queued(); n != 0 || err != nil {
		t.Errorf("Queued = %d, %v, want 0, nil", n, err)
	}
	_ = p.Close()
	if err := p.SetBreak(line.DriveOn); !errors.Is(err, port.ErrClosed) {
		t.Errorf("SetBreak on a closed port = %v, want ErrClosed", err)
	}
	if _, err := p.Queued(); !errors.Is(err, port.ErrClosed) {
		t.Errorf("Queued on a closed port = %v, want ErrClosed", err)
	}
}

// TestReadTaking checks that ReadTaking runs its callback before reading from the driver. The device sends its
// bytes only from within the callback.
func TestReadTaking(t *testing.T) {
	device, path := stick(t)
	p := open(t, port.Config{Path: path})
	buf := make([]byte, 100)
	for range 2 {
		asked := 0
		n, err := p.ReadTaking(buf, func() {
			if asked++; asked > 1 {
				return
			}
			if _, err := device.Write([]byte("hello")); err != nil {
				t.Error(err)
			}
		})
		if n != 5 || err != nil {
			t.Errorf("ReadTaking = %d, %v, want 5, nil", n, err)
		}
	}
}

// TestWaitForRead checks that WaitForRead waits for a read whose callback has started, but does not wait for data to
// arrive.
func TestWaitForRead(t *testing.T) {
	_, path := stick(t)
	p := open(t, port.Config{Path: path})
	var hasReturned atomic.Bool
	called, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		_, _ = p.ReadTaking(make([]byte, 1), sync.OnceFunc(func() {
			close(called)
			time.Sleep(20 * time.Millisecond)
			hasReturned.Store(true)
		}))
	}()
	wait.Receive(t, "the call", called)
	if p.WaitForRead(); !hasReturned.Load() {
		t.Error("WaitForRead has returned before the read")
	}
	_ = p.Close()
	wait.Receive(t, "the goroutine to end", ended)
}
