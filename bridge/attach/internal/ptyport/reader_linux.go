package ptyport

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/attach/internal/local"
	"github.com/serialspan/serialspan/bridge/attach/internal/tty"
	"github.com/serialspan/serialspan/bridge/internal/pty"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/use"
)

// reader reads the PTY, and passes on to a use what applications write and set.
type reader struct {
	port      *Port
	master    *pty.PTY
	workers   *sync.WaitGroup
	use       *use.Use      // nil: no application has it open
	sink      *sink         // of use
	eventLine line.Settings // in the last event
	linesOff  bool          // the application has set B0
	closing   bool          // it has closed, but its last bytes wait for the next process
	pause     tty.ReadPause // during the last close
}

func (r *reader) run(ctx context.Context) {
	defer func() {
		if r.use == nil {
			return
		}
		if !errors.Is(context.Cause(ctx), use.ErrShutdown) { // which ends the use already
			r.use.Cancel(use.ErrLocalClosed)
		}
		r.use.Wait()
	}()
	r.resume(ctx)
	r.master.Dedicate()
	buf := make([]byte, 4096) // pty.Read returns no more
	for {
		n, event, err := r.master.Read(buf)
		if n > 0 && r.use != nil {
			_ = r.use.Send(buf[:n]) // fails if the use is over; then the terminal is hung up next
		}
		if event.What != 0 {
			r.handle(ctx, event)
		}
		if err != nil {
			return
		}
	}
}

func (r *reader) handle(ctx context.Context, e pty.Event) {
	if e.What.Has(pty.LineShown) {
		r.eventLine = e.Line
		r.port.Terminal.SetInitial(e.Line)
		return
	}
	if e.What.Has(pty.Opened) && r.use == nil {
		r.begin(ctx)
	}
	// If an application opens the PTY and sets it at once, the event may lack LineChanged.
	changed := e.What&(pty.LineChanged|pty.LineRepeated) != 0 || e.Line != r.eventLine
	r.eventLine = e.Line
	r.port.parity.note(e, changed)
	if r.use == nil {
		return
	}
	if changed {
		r.forwardLine(e)
	}
	// PurgeOutput is ignored. Some applications write, drain and flush; node-serialport does
	// so at each change of the baud rate. On a real port the drain waits until the bytes have
	// left, so the flush drops nothing. On a PTY the drain ends at once, so passing on the
	// flush would drop bytes that are still on their way.
	if e.What.Has(pty.PurgeInput) {
		r.sink.handleFlush(r.use)
	}
	if e.What.Has(pty.Closed) {
		if e.HangUpOnClose && !e.LinesOff {
			r.use.LowerOutputs()
		}
		r.linesOff = false
		r.close(ctx)
		r.master.Show(r.port.untouchedLine()) // the session may have told the rule's line
	}
}

// begin starts a use for an application that has opened the PTY.
func (r *reader) begin(ctx context.Context) {
	r.sink = &sink{PTY: r.master}
	r.use = r.port.Terminal.StartUse(ctx, r.workers, local.UseSpec{
		Sink: r.sink, Options: use.Options{Frameless: r.port.followsRule()}, UnreadSince: r.pause.UnreadSince(),
		Ended: func(err error) {
			if err != use.ErrLocalClosed && !errors.Is(err, use.ErrShutdown) {
				r.port.Terminal.Drop()
				_ = r.master.Close() // hangs up the application; the Port then makes a new PTY
			}
		},
	})
	r.pause.ReportTo(r.use)
}

// close ends the use of an application that has closed the PTY, after its bytes are delivered.
func (r *reader) close(ctx context.Context) {
	defer r.pause.EndsNow(time.Now())
	next, stopPolling := r.awaitNext()
	defer stopPolling()
	defer r.use.YieldTo(next)()
	r.use.LowerOutputsAtClose(ctx)
	r.use.Finish(r.use.HoldTime(), next)
	r.closing = r.use.IsSuspended()
	if !r.closing {
		r.use = nil
	}
}

// nextPoll is how often awaitNext looks for the next application.
const nextPoll = 50 * time.Millisecond

// awaitNext returns a channel that is closed when the next application opens the terminal.
// The reader cannot notice that itself: it does not read while the last bytes are delivered.
func (r *reader) awaitNext() (next <-chan struct{}, stop func()) {
	opened, stopped := make(chan struct{}), make(chan struct{})
	r.workers.Go(func() {
		tick := time.Tick(nextPoll)
		for !isOpen(r.master) {
			select {
			case <-tick:
			case <-stopped:
				return
			}
		}
		close(opened)
	})
	return opened, func() { close(stopped) }
}

// isOpen reports whether an application has the terminal open: then poll(2) does not return
// POLLHUP for its master.
func isOpen(master *pty.PTY) (is bool) {
	raw, err := master.SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) {
		fds := []unix.PollFd{{Fd: int32(fd)}}
		n, err := unix.Poll(fds, 0)
		is = err == nil && (n == 0 || fds[0].Revents&unix.POLLHUP == 0)
	}) // fails when the terminal was closed
	return is
}

// forwardLine passes on the line settings that an application has set, after the bytes written before. Speed B0 switches DTR
// and RTS off until the application sets another speed (termios(3)).
func (r *reader) forwardLine(e pty.Event) {
	if r.linesOff != e.LinesOff {
		r.linesOff = e.LinesOff
		on := line.ModemOutputs
		if e.LinesOff {
			on = 0
		}
		r.use.Drive(line.ModemOutputs, on)
	}
	r.port.Terminal.SetWanted(e.Line)
	r.use.SetLine(e.Line) // also equal settings: another consumer may have changed the line
}
