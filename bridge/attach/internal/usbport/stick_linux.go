package usbport

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/attach/internal/local"
	"github.com/serialspan/serialspan/bridge/attach/internal/tty"
	"github.com/serialspan/serialspan/bridge/internal/uart"
	"github.com/serialspan/serialspan/bridge/internal/usb/ftdi"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// stick connects a chip with the kernel and with the uses of its applications. It is their Sink.
//
// One goroutine, read, answers the kernel. It never waits for a session, because the driver gives up a
// request after a second. The other one, forward, passes the chip's events on to the use.
type stick struct {
	port   *Port
	socket Socket
	number int                     // of the controller's port
	began  time.Time               // of the chip's clock
	end    context.CancelCauseFunc // ends read and forward
	pause  tty.ReadPause           // during the last close; only forward uses it

	mu             sync.Mutex
	changed        *sync.Cond // signals changes of chip, and the fields below
	chip           *ftdi.Chip
	timer          *time.Timer   // calls chip.Tick; nil: none was needed yet
	wake           time.Duration // when timer fires
	use            *use.Use      // nil: no application; only forward changes it
	hold           time.Duration // of the last use; 0: there was none
	reopened       chan struct{} // is closed when the next application opens; nil: nobody waits for that
	deadlinePassed bool          // the write deadline has passed
	isFrozen       bool          // the chip must not change any more
}

func newStick(p *Port, socket Socket, number int, chip *ftdi.Chip) *stick {
	s := &stick{port: p, socket: socket, number: number, chip: chip, began: time.Now()}
	s.changed = sync.NewCond(&s.mu)
	return s
}

// update calls f with mu held, and sends the chip's replies.
func (s *stick) update(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isFrozen {
		f()
		s.flushLocked()
	}
}

// flushLocked carries out what follows from a change of the chip. mu is held.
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
	return fmt.Errorf(`the kernel disconnected it: %w; "dmesg" may say why`, err)
}

// interrupt makes read and forward notice that their context is done.
func (s *stick) interrupt() {
	_ = s.socket.SetReadDeadline(time.Unix(1, 0)) // long ago: Read returns at once
	s.update(func() {})
}

// read gives the chip what the kernel sends, until ctx is done.
func (s *stick) read(ctx context.Context) {
	buf := make([]byte, 4096)
	for s.await(ctx, func() bool { return !s.chip.IsFull() }) {
		n, err := s.socket.Read(buf)
		if n > 0 {
			s.update(func() { err = s.chip.Input(time.Since(s.began), buf[:n]) })
		}
		if err != nil {
			s.end(errDisconnected(err)) // without effect if ctx is done
		}
	}
}

// await waits until isReady, which it calls with mu held. It returns false when ctx is done.
func (s *stick) await(ctx context.Context, isReady func() bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ctx.Err() == nil && !isReady() {
		s.changed.Wait()
	}
	return ctx.Err() == nil
}

// forward passes on the chip's events until ctx is done. That also ends or suspends the use.
func (s *stick) forward(ctx context.Context, workers *sync.WaitGroup) {
	if s.port.terminal.Suspended() != nil {
		s.begin(ctx, workers)
	}
	var e ftdi.Event
	for s.await(ctx, func() (ok bool) { e, ok = s.chip.Next(); return ok }) {
		if e.Kind == ftdi.Opened {
			s.begin(ctx, workers)
		} else if s.use != nil && !s.forwardEvent(e) {
			return
		}
		s.update(s.chip.Done)
	}
}

// forwardEvent gives an event to the use. It returns false if the next process has to go on with it. The
// kernel has told the application long ago that its call has worked, so only the status shows a refusal.
func (s *stick) forwardEvent(e ftdi.Event) bool {
	switch e.Kind {
	case ftdi.Written:
		_ = s.use.Send(e.Data) // fails if the use is over; then the stick is unplugged next
	case ftdi.LineSet:
		s.port.terminal.SetWanted(e.Line)
		s.use.SetLine(e.Line)
	case ftdi.Driven:
		s.use.Drive(e.Mask, e.On)
	case ftdi.Dropped:
		s.use.Control(uart.Closed())
	case ftdi.BreakChanged:
		if e.IsBreak {
			s.use.Control(uart.BeginBreak())
		} else {
			s.use.Control(uart.EndBreak())
		}
	case ftdi.Closed:
		return s.finish()
	}
	return true
}

// begin starts a use for the application that has opened the tty.
func (s *stick) begin(ctx context.Context, workers *sync.WaitGroup) {
	u := s.port.terminal.StartUse(ctx, workers, local.UseSpec{
		Sink: s, Options: use.Options{OnEvent: s.noteInputs}, Prepare: s.port.noteUse,
		Ended: func(err error) {
			if err != use.ErrLocalClosed {
				s.end(fmt.Errorf("%w: %w", errHungUp, err)) // without effect if ctx has ended the use
			}
		},
	})
	s.pause.ReportTo(u)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.use = u
}

// finish ends the use of an application that has closed the tty, after its bytes are delivered. It
// returns false if the use is suspended.
func (s *stick) finish() bool {
	defer s.pause.EndsNow(time.Now())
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

// holdTime returns the hold time of the device as far as it is known, and whether there is a use.
func (s *stick) holdTime() (hold time.Duration, inUse bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.hold, s.port.attachment.Devices.Use.Hold), s.use != nil
}

// noteInputs gives the chip the inputs for the driver's queries, as soon as the owner reports them.
func (s *stick) noteInputs(e use.Event) {
	switch {
	case e.Kind == uart.ModemReported:
		s.update(func() { s.chip.SetInputs(e.Status.Reported) })
	case e.Kind == uart.Answered && !e.Status.HasSignals:
		s.update(func() { s.chip.SetInputs(0) })
	}
}

// Apply reports a change of the inputs at its place in the data.
func (s *stick) Apply(_ context.Context, c session.Control) {
	if c.Kind == session.KindModem {
		s.update(func() { s.chip.ReportInputs(line.ModemLines(c.Bits)) })
	}
}

// TryWrite writes what the driver asks for now.
func (s *stick) TryWrite(p []byte) (n int, err error) {
	s.update(func() { n = s.chip.Receive(p) })
	return n, nil
}

// Write waits until the driver has taken all of p.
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

// SetWriteDeadline ends Write at once for any time but zero. Package link needs no other deadlines.
func (s *stick) SetWriteDeadline(t time.Time) error {
	s.update(func() { s.deadlinePassed = !t.IsZero() })
	return nil
}

// Purge does nothing: the chip keeps no bytes.
func (s *stick) Purge(uint64) {}
