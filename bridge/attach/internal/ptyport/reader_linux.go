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

// reader reads the PTY, and forwards the program's bytes and settings to a Use.
type reader struct {
	port      *Port
	master    *pty.PTY
	workers   *sync.WaitGroup
	use       *use.Use      // the current Use; nil while no program has the PTY open
	sink      *sink         // the Sink of use
	eventLine line.Settings // the line settings in the last event
	linesOff  bool          // the program has set B0
	closing   bool          // the program has closed the PTY, and the next process must deliver its last bytes
	pause     tty.ReadPause // the time for which the last close kept the reader from reading
}

func (r *reader) run(ctx context.Context) {
	defer func() {
		if r.use == nil {
			return
		}
		if !errors.Is(context.Cause(ctx), use.ErrShutdown) { // a shutdown already ends the Use
			r.use.Cancel(use.ErrLocalClosed)
		}
		r.use.Wait()
	}()
	r.resume(ctx)
	r.master.Dedicate()
	buf := make([]byte, 4096) // pty.Read never returns more than this
	for {
		n, event, err := r.master.Read(buf)
		if n > 0 && r.use != nil {
			_ = r.use.Send(buf[:n]) // fails if the Use has ended, and the terminal is then hung up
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
	// If a program configures the PTY immediately after opening it, the event may lack LineChanged.
	changed := e.What&(pty.LineChanged|pty.LineRepeated) != 0 || e.Line != r.eventLine
	r.eventLine = e.Line
	r.port.parity.note(e, changed)
	if r.use == nil {
		return
	}
	if changed {
		r.forwardLine(e)
	}
	// PurgeOutput is ignored. Some programs write, drain and then flush; node-serialport does so at each
	// change of the baud rate. On a real port the drain waits until the bytes have been sent, so the
	// flush drops nothing. On a PTY the drain returns immediately, so forwarding the flush would drop
	// bytes that are still in flight.
	if e.What.Has(pty.PurgeInput) {
		r.sink.handleFlush(r.use)
	}
	if e.What.Has(pty.Closed) {
		if e.HangUpOnClose && !e.LinesOff {
			r.use.LowerOutputs()
		}
		r.linesOff = false
		r.close(ctx)
		r.master.Show(r.port.untouchedLine()) // the session may have revealed the rule's line settings
	}
}

// begin starts a Use for a program that has opened the PTY.
func (r *reader) begin(ctx context.Context) {
	r.sink = &sink{PTY: r.master}
	r.use = r.port.Terminal.StartUse(ctx, r.workers, local.UseSpec{
		Sink: r.sink, Options: use.Options{Frameless: r.port.followsRule()}, UnreadSince: r.pause.UnreadSince(),
		Ended: func(err error) {
			if err != use.ErrLocalClosed && !errors.Is(err, use.ErrShutdown) {
				r.port.Terminal.Drop()
				_ = r.master.Close() // hangs up the program; the Port then creates a new PTY
			}
		},
	})
	r.pause.ReportTo(r.use)
}

// close ends the Use of a program that has closed the PTY, after its bytes are delivered.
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

// nextPoll is the interval at which awaitNext checks whether the next program has opened the PTY.
const nextPoll = 50 * time.Millisecond

// awaitNext returns a channel that is closed when the next program opens the terminal. The reader cannot
// notice that itself: it does not read while the last bytes are delivered.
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

// isOpen reports whether a program has the terminal open. In that case poll(2) on the master does not
// return POLLHUP.
func isOpen(master *pty.PTY) (is bool) {
	raw, err := master.SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) {
		fds := []unix.PollFd{{Fd: int32(fd)}}
		n, err := unix.Poll(fds, 0)
		is = err == nil && (n == 0 || fds[0].Revents&unix.POLLHUP == 0)
	}) // Control fails if the terminal has been closed
	return is
}

// forwardLine sends the line settings that a program has set to the device, after the bytes that it
// wrote earlier. The speed B0 switches DTR and RTS off until the program sets another speed
// (termios(3)).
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
	r.use.SetLine(e.Line) // even if they are unchanged, because another consumer may have changed the line
}
