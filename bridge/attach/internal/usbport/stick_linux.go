package usbport

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/attach/internal/local"
	"github.com/serialspan/serialspan/bridge/internal/protocol/ftdi"
	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/internal/uart"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/problem"
)

// stick connects an emulated chip to the kernel on one side, and to the Use of its current program on
// the other. It is the Sink of that Use.
//
// The read goroutine responds to the kernel. It never waits for a session, because the driver abandons a
// request after a second. The forward goroutine passes the chip's events to the Use.
type stick struct {
	port   *Port
	socket Socket
	number int                     // the controller port that the stick is plugged into
	began  time.Time               // the zero point of the chip's clock
	end    context.CancelCauseFunc // stops the read and forward goroutines
	source *age.Source             // stamps the reads of socket

	mu             sync.Mutex
	changed        *sync.Cond // signals changes of chip and of the fields below
	chip           *ftdi.Chip
	stamps         writeStamps
	timer          *time.Timer   // calls chip.Tick; nil until first needed
	wake           time.Duration // when timer fires, on the chip's clock
	use            *use.Use      // the current Use; nil while no program has the tty open; only forward changes it
	hold           time.Duration // the hold time of the last Use; 0 before the first
	reopened       chan struct{} // closed when the next program opens the tty; nil unless finish is waiting
	deadlinePassed bool          // the write deadline has passed
	isFrozen       bool          // the chip must not change any more
}

// newStick returns a stick. unread is the stamp of the bytes that already wait in the chip or the kernel.
func newStick(p *Port, socket Socket, number int, chip *ftdi.Chip, unread age.Stamp) *stick {
	s := &stick{port: p, socket: socket, number: number, chip: chip, began: time.Now()}
	s.source = age.NewSocketSource(unread, socket)
	s.stamps.oldest = unread
	s.changed = sync.NewCond(&s.mu)
	return s
}

// update calls f with mu held, and then sends the chip's replies to the kernel. It does nothing once the
// stick is frozen.
func (s *stick) update(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isFrozen {
		f()
		s.flushLocked()
	}
}

// flushLocked must be called after each change of the chip. It sends the chip's replies, reschedules the
// timer, and wakes waiting goroutines. The caller holds mu.
func (s *stick) flushLocked() {
	if out := s.chip.Output(); len(out) > 0 {
		if _, err := s.socket.Write(out); err != nil {
			s.end(errDisconnected(err))
		}
	}
	if wake := s.chip.Wake(); wake != s.wake {
		s.stopTimerLocked()
		s.wake = wake
		if wake != 0 {
			s.timer = time.AfterFunc(wake-time.Since(s.began), func() { s.update(func() { s.chip.Tick(time.Since(s.began)) }) })
		}
	}
	if s.reopened != nil && s.chip.IsOpen() {
		close(s.reopened)
		s.reopened = nil
	}
	s.changed.Broadcast()
}

func (s *stick) stopTimerLocked() {
	if s.timer != nil {
		s.timer.Stop()
	}
}

func errDisconnected(err error) error {
	return problem.Advise(fmt.Errorf("the kernel disconnected it: %w", err), `"dmesg" may say why`)
}

// interrupt makes read and forward notice that their context is done.
func (s *stick) interrupt() {
	_ = s.socket.SetReadDeadline(time.Unix(1, 0)) // a deadline in the past interrupts Read
	s.update(func() {})
}

// read passes the kernel's commands to the chip, until ctx is done.
func (s *stick) read(ctx context.Context) {
	buf := make([]byte, 4096)
	for s.await(ctx, func() bool { return !s.chip.IsFull() }) {
		n, written, err := s.source.ReadSocket(s.socket, buf)
		s.update(func() {
			s.stamps.noteRead(written, s.chip.HasWrites())
			if n > 0 {
				err = s.chip.Input(time.Since(s.began), buf[:n])
			}
		})
		if err != nil {
			s.end(errDisconnected(err)) // has no effect if ctx is already done
		}
	}
}

// await waits until isReady returns true, and calls it with mu held. It returns false if ctx is done.
func (s *stick) await(ctx context.Context, isReady func() bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ctx.Err() == nil && !isReady() {
		s.changed.Wait()
	}
	return ctx.Err() == nil
}

// forward passes the chip's events to the Use until reading is done. The end of ctx ends or suspends the Use.
func (s *stick) forward(ctx, reading context.Context, workers *sync.WaitGroup) {
	if s.port.terminal.Suspended() != nil {
		s.begin(ctx, workers)
	}
	var e ftdi.Event
	for s.await(reading, func() (ok bool) { e, ok = s.chip.Next(); return ok }) {
		if e.Kind == ftdi.Opened {
			s.begin(ctx, workers)
		} else if s.use != nil && !s.forwardEvent(e) {
			return
		}
		s.update(s.chip.Done)
	}
}

// forwardEvent passes one event to the Use. It returns false if the event must be left for the next
// process to complete.
//
// The kernel has already reported success to the program by now. So if the device refuses a setting,
// only the attachment's status shows it.
func (s *stick) forwardEvent(e ftdi.Event) bool {
	switch e.Kind {
	case ftdi.Written:
		s.send(e.Data)
	case ftdi.LineSet:
		s.port.terminal.SetWanted(e.Line)
		s.use.Lines.SetLine(e.Line)
	case ftdi.Driven:
		s.use.Lines.Drive(e.Mask, e.On)
	case ftdi.Dropped:
		s.use.Lines.Control(uart.Closed())
	case ftdi.BreakChanged:
		if e.IsBreak {
			s.use.Lines.Control(uart.BeginBreak())
		} else {
			s.use.Lines.Control(uart.EndBreak())
		}
	case ftdi.Closed:
		return s.finish()
	}
	return true
}

// send passes one write of the driver to the Use.
func (s *stick) send(p []byte) {
	s.mu.Lock()
	written := s.stamps.oldest
	s.mu.Unlock()

	unsent, _ := s.use.SendStamped(p, written) // fails if the Use has ended, and the stick is then unplugged
	s.port.attachment.CountUnsent(unsent)

	s.mu.Lock()
	defer s.mu.Unlock()
	s.stamps.noteCompleted(len(p))
}

// begin starts a Use for the program that has opened the tty.
func (s *stick) begin(ctx context.Context, workers *sync.WaitGroup) {
	u := s.port.terminal.StartUse(ctx, workers, local.UseSpec{
		Sink: s, Options: use.Options{OnEvent: s.noteInputs}, Prepare: s.port.noteUse,
		Ended: func(err error) {
			if err != use.ErrLocalClosed {
				s.end(fmt.Errorf("%w: %w", errHungUp, err)) // has no effect if the Use ended because ctx is done
			}
		},
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	s.use = u
}

// finish ends the Use of a program that has closed the tty, after its bytes are delivered. It returns
// false if the Use is suspended.
func (s *stick) finish() bool {
	next := make(chan struct{})
	s.update(func() { s.reopened = next })
	s.use.Finish(s.use.HoldTime(), next)
	if s.use.IsSuspended() {
		return false
	}
	hold := s.use.HoldTime()
	s.update(func() {
		s.hold = hold
		s.use = nil
		s.reopened = nil
	})
	return true
}

// holdTime returns the device's last known hold time, or else the default. inUse is true if there is a Use.
func (s *stick) holdTime() (hold time.Duration, inUse bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.hold, s.port.attachment.Devices.Use.Hold), s.use != nil
}

// noteInputs passes the modem inputs to the chip as soon as the owner reports them, so that the chip can
// respond to the driver's queries.
func (s *stick) noteInputs(e use.Event) {
	switch {
	case e.Kind == uart.ModemReported:
		s.update(func() { s.chip.SetInputs(e.Status.Reported) })
	case e.Kind == uart.Answered && !e.Status.HasSignals:
		s.update(func() { s.chip.SetInputs(0) })
	}
}

// Apply reports a change of the modem inputs to the driver, in order with the data.
func (s *stick) Apply(_ context.Context, c session.Control) {
	if c.Kind == session.KindModem {
		s.update(func() { s.chip.ReportInputs(line.ModemLines(c.Bits)) })
	}
}

// TryWrite writes as much of p as the driver's pending reads can hold, without blocking.
func (s *stick) TryWrite(p []byte) (n int, err error) {
	s.update(func() { n = s.chip.Receive(p) })
	return n, nil
}

// Write blocks until the driver has accepted all of p.
func (s *stick) Write(p []byte) (done int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for !s.deadlinePassed {
		if n := s.chip.Receive(p[done:]); n > 0 {
			done += n
			s.flushLocked()
		}
		if done == len(p) {
			return done, nil
		}
		s.changed.Wait()
	}
	return done, os.ErrDeadlineExceeded
}

// SetWriteDeadline treats any non-zero time as already passed, so a blocked Write fails immediately.
// Package link needs no other deadlines.
func (s *stick) SetWriteDeadline(t time.Time) error {
	s.update(func() { s.deadlinePassed = !t.IsZero() })
	return nil
}

// Purge does nothing, because the chip buffers no bytes from the device.
func (s *stick) Purge(uint64) {}
