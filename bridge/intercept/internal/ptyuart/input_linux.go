package ptyuart

import (
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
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

// hasProgram reports whether a program has the terminal open.
func (in *input) hasProgram() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.isOpen
}

// flush drops the bytes that the program has not read. If isPurging is set, it also drops all bytes that
// arrive before the owner has acknowledged the next control.
func (in *input) flush(isPurging bool) {
	l := in.use.Link()
	var until uint64
	if isPurging && !in.use.View().IsInLongWait { // in a long wait, no control follows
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

// PauseOutput implements dialogue.Terminal.
func (in *input) PauseOutput() (resume func(), ok bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if !in.isOpen {
		return nil, false
	}
	return in.tty.PauseOutput()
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
