package ptyuart

import (
	"errors"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/uart"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// begin sends a control.
func (t *terminal) begin(c session.Control) use.Call {
	if c.Kind == session.KindModem && c != uart.Drain() && t.use.IsModbus() {
		t.use.Control(c) // only the rule moves the lines of a bus, and the program need not know
		return use.Call{}
	}
	return t.use.Begin(t.ctx, c)
}

// sendAndWait sends a control after all that programs have done so far, and waits for the owner.
func (t *terminal) sendAndWait(c session.Control) error {
	var call use.Call
	t.inOrder(func() { call = t.begin(c) })
	return call.Wait(t.ctx)
}

// sendAndWaitUnlessStalled is ask for a call that a driver carries out without waiting for its output. If the
// device takes no bytes, it succeeds early. The control still acts after the bytes that the session has.
func (t *terminal) sendAndWaitUnlessStalled(c session.Control) error {
	begin := sync.OnceValue(func() use.Call { return t.begin(c) })
	result, left := make(chan error), make(chan struct{})
	defer close(left)
	t.workers.Go(func() {
		t.inOrder(func() { begin() })
		err := begin().Wait(t.ctx)
		select {
		case result <- err:
		case <-left:
			if errors.Is(err, uart.ErrRefused) {
				t.note(err)
			}
		}
	})
	for {
		l := t.use.Link()
		_, before := l.Offsets()
		select {
		case err := <-result:
			return err
		case <-time.After(t.stallTime()):
		}
		_, now := l.Offsets()
		seen := t.use.View()
		isStalled := now == before && seen.Connected && seen.Failure == nil
		if isStalled && l == t.use.Link() && t.undrained() > 0 {
			begin()
			return nil
		}
	}
}

const (
	// minStallTime is longer than a session needs to notice an outage, in which calls wait.
	minStallTime = session.UnackedDeadAfter + time.Second
	// maxBytesPerAck is the most that a device sends between two ACKs: the owner's write, and the buffer of
	// its driver.
	maxBytesPerAck = 2 * 4096
	// bitsPerByte has a start bit, a parity bit and two stop bits.
	bitsPerByte = 12
)

// stallTime returns how long a device that takes bytes may need for its next ACK.
func (t *terminal) stallTime() time.Duration {
	baud := t.use.UART().Line.Baud
	least := minStallTime + t.use.View().RoundTrip
	if baud == 0 {
		return least
	}
	return least + time.Duration(min(t.undrained(), maxBytesPerAck))*bitsPerByte*time.Second/time.Duration(baud)
}

// undrained returns how many bytes may not have left the device's driver.
func (t *terminal) undrained() uint64 {
	drained := t.drained.Load()
	return t.sent.Load() - drained
}

// signal asks for modem lines or a break. A device without them is like a tty without them.
func (t *terminal) signal(c session.Control) (err error) {
	if !t.hasSignals() {
		return unix.ENOTTY
	}
	if c.Kind == session.KindBreak { // Linux drains before a break
		err = t.sendAndWait(c)
	} else {
		t.actionMu.Lock()
		defer t.actionMu.Unlock()
		err = t.sendAndWaitUnlessStalled(c)
	}
	if errors.Is(err, uart.ErrRefused) {
		t.note(err)
	}
	return err
}

// drain waits until the device's driver has sent all bytes that were written so far.
func (t *terminal) drain() error {
	var sent uint64
	var call use.Call
	t.inOrder(func() {
		sent = t.sent.Load()
		if sent != t.drained.Load() {
			call = t.begin(uart.Drain())
		}
	})
	err := call.Wait(t.ctx)
	if err == nil {
		t.drained.Store(sent) // an older value from another thread costs only a needless drain
	}
	return err
}
