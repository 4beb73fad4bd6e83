package ptyuart

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/modbus/consumer"
	"github.com/serialspan/serialspan/bridge/internal/pty"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/rawio"
)

// input writes the device's bytes to the PTY. It drops them while no program has the PTY open.
type input struct {
	use       *use.Use
	isSending atomic.Bool // bytes may have been read from the PTY that have not been passed to the Use yet

	mu       sync.Mutex // held during each write system call
	tty      *pty.Bare  // always set before isOpen first becomes true
	isOpen   bool
	flushes  int
	received uint64
}

func (in *input) setTerminal(tty *pty.Bare) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.tty = tty
	in.isOpen = false
}

// setOpen records the first open or the last close. At a close it drops unread input, so that the next
// program does not receive it.
func (in *input) setOpen(is bool) {
	in.mu.Lock()
	in.isOpen = is
	in.mu.Unlock()
	if !is {
		if in.use.IsModbus() { // also drop the response to any outstanding request of the closing program
			in.use.Purge(session.PurgeReceive)
		}
		in.flush(false)
	}
}

// flush drops the bytes that the program has not read. If isPurging is set, it also drops all bytes that
// arrive before the owner has acknowledged the next control.
func (in *input) flush(isPurging bool) {
	l := in.use.Link()
	var until uint64
	if isPurging {
		sent, _ := l.Offsets()
		until = sent + 1
	}
	in.mu.Lock()
	in.flushes++
	tty := in.tty
	in.mu.Unlock()
	l.DiscardUntil(until)
	if tty != nil {
		_ = tty.Slave.Control(func(fd uintptr) { _ = unix.IoctlSetInt(int(fd), unix.TCFLSH, unix.TCIFLUSH) })
	}
}

// writeLocked performs one non-blocking write, and returns the number of bytes consumed. If the terminal
// is closed or the write fails, it discards b and counts it all as consumed.
func (in *input) writeLocked(b []byte) int {
	n := len(b)
	if in.isOpen {
		_ = in.tty.Master.Control(func(fd uintptr) {
			if taken, err := rawio.Write(fd, b); err == nil || err == unix.EAGAIN {
				n = taken
			}
		})
		in.received += uint64(n)
	}
	return n
}

// TryWrite implements link.Sink.
func (in *input) TryWrite(b []byte) (int, error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.writeLocked(b), nil
}

// Write implements link.Sink. A flush drops the rest of b.
func (in *input) Write(b []byte) (int, error) {
	in.mu.Lock()
	tty := in.tty
	flushes := in.flushes
	done := in.writeLocked(b)
	in.mu.Unlock()

	for done < len(b) {
		err := tty.Master.Write(isWritable)
		in.mu.Lock()
		if errors.Is(err, os.ErrDeadlineExceeded) && in.flushes == flushes {
			in.mu.Unlock()
			return done, err
		}
		if err != nil || in.flushes != flushes {
			done = len(b)
		}
		done += in.writeLocked(b[done:])
		in.mu.Unlock()
	}
	return done, nil
}

// SetWriteDeadline implements link.Sink.
func (in *input) SetWriteDeadline(t time.Time) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.tty == nil {
		return nil
	}
	return in.tty.Master.SetWriteDeadline(t)
}

// Unread implements consumer.Terminal.
func (in *input) Unread() (n int, isBusy, isKnown bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.isOpen {
		n, isBusy, isKnown = in.tty.Unread()
	}
	return n, isBusy || in.isSending.Load(), isKnown
}

// TakeBack implements consumer.Terminal.
func (in *input) TakeBack() int {
	in.mu.Lock()
	defer in.mu.Unlock()
	if !in.isOpen {
		return 0
	}
	return in.tty.TakeBack()
}

func (in *input) count() uint64 {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.received
}

func isWritable(fd uintptr) bool {
	n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLOUT}}, 0)
	return n > 0 || err != nil
}

// sink is the link.Sink of a connection's Use. It also reports lost bytes to the user.
type sink struct {
	*input
	note func(error)
	// lost counts the lost bytes in both directions.
	lost *atomic.Uint64
}

var (
	_ use.SessionObserver = sink{}
	_ use.LossObserver    = sink{}
	_ consumer.Terminal   = sink{}
)

// Purge implements link.Sink. It does nothing, because owners never send a purge.
func (sink) Purge(uint64) {}

// Apply implements link.Sink.
func (s sink) Apply(_ context.Context, c session.Control) {
	switch c.Kind {
	case session.KindGap:
		s.noteLoss("from", c.Lost, c.Unknown)
	case session.KindLoss:
		s.noteLoss("for", c.Lost, c.Unknown)
	}
}

// SessionBegins warns that bytes from the device may have been lost between two sessions, if afterGap is set.
func (s sink) SessionBegins(afterGap bool) {
	if afterGap {
		s.noteLoss("from", 0, true)
	}
}

// BytesLost warns that up to n bytes for the device were lost when a session ended.
func (s sink) BytesLost(n uint64) { s.noteLoss("for", n, false) }

// noteLoss warns of a loss. Identical notes are printed only once, so later losses include the total. On a Modbus bus
// they do not, because a program may repeat an invalid request for ever.
func (s sink) noteLoss(direction string, n uint64, unknown bool) {
	switch total := s.lost.Add(n); {
	case unknown:
		s.note(fmt.Errorf("bytes %s the device may have been lost", direction))
	case total == n || s.use.IsModbus():
		s.note(fmt.Errorf("up to %d bytes %s the device were lost", n, direction))
	default:
		s.note(fmt.Errorf("up to %d bytes %s the device were lost (%d in total)", n, direction, total))
	}
}
