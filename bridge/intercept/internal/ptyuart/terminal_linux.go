package ptyuart

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/pty"
	"github.com/serialspan/serialspan/bridge/internal/seccomp"
	"github.com/serialspan/serialspan/bridge/internal/uart"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/rawio"
)

// terminal is one PTY of a Port, until it is hung up. Linux can't open that PTY again, so the Port
// then makes the next one.
type terminal struct {
	*connection
	tty     *pty.Bare
	file    seccomp.File
	opens   *opens
	carrier carrier
	workers sync.WaitGroup
	ctx     context.Context // done when the terminal is hung up, or the use is over
	cancel  context.CancelFunc
	frame   atomic.Uint32 // the bits of c_cflag that a PTY does not keep
	speed   atomic.Pointer[customSpeed]
	final   atomic.Pointer[unix.Termios] // the modes before the hang-up, which resets them; nil until then

	// orderMu is held while opens, closes, bytes or a control are passed on.
	orderMu   sync.Mutex
	buf       [4096]byte
	openFiles int           // open files of programs
	sent      atomic.Uint64 // bytes

	// actionMu is held by a job that changes something, from its control to the owner's answer. It comes
	// before order.
	actionMu sync.Mutex
	drained  atomic.Uint64 // how many of the sent bytes have left the device's driver

	mu   sync.Mutex
	jobs map[int]*job // by thread
}

// newTerminal makes a PTY without its link. It has the modes of earlier, or the device's line settings
// if that is nil.
func newTerminal(c *connection, config pty.BareConfig, earlier *terminal) (_ *terminal, err error) {
	t := &terminal{connection: c, jobs: map[int]*job{}, carrier: carrier{lost: make(chan struct{}, 1)}}
	config.Line = cmp.Or(c.use.UART().Line, line.Default())
	t.frame.Store(frameOf(config.Line))
	t.speed.Store(new(customSpeed))
	if t.tty, err = pty.OpenBare(config); err != nil {
		return nil, err
	}
	if earlier != nil {
		if modes, err := earlier.modes(); err == nil && t.writeModes(unix.TCSETS2, bytesOf(modes)) == nil {
			t.speed.Store(earlier.speed.Load())
		}
	}
	if t.file, err = seccomp.FileAt(t.tty.Node); err == nil {
		t.opens, err = watchOpens(t.tty.Node)
	}
	if err != nil {
		_ = t.tty.Close()
		return nil, fmt.Errorf("watch terminal %q: %w", t.tty.Node, err)
	}
	t.ctx, t.cancel = context.WithCancel(c.ctx)
	return t, nil
}

// start begins to pass bytes, opens and closes.
func (t *terminal) start() {
	t.input.setTerminal(t.tty)
	t.workers.Go(func() { t.follow(t.tty.Master) })
	t.workers.Go(func() { t.follow(t.opens.file) })
}

// isTarget reports whether a call is about this terminal. file is that of the call.
func (t *terminal) isTarget(c *seccomp.Call, file seccomp.File) bool {
	if !file.IsDevTTY() {
		return file == t.file
	}
	var controlled uint32 // the session whose controlling terminal this is
	callerSession, err := unix.Getsid(c.Thread)
	return err == nil && t.ioctl(unix.TIOCGSID, bytesOf(&controlled)) == nil && int(controlled) == callerSession
}

// hangUp hangs the programs up, which counts as their last close, and joins the goroutines. It leaves
// the link and the slave to tty.Close. No call of serve may follow or run.
func (t *terminal) hangUp() {
	if !t.isJammed() {
		t.inOrder(nil)
	}
	modes, _ := t.modes()
	t.final.Store(modes)
	t.cancel()
	_ = t.tty.Master.Close()
	_ = t.opens.file.Close()
	if t.isJammed() {
		t.use.Purge(session.PurgeTransmit) // as Linux does; it also ends a Send that waits
	}
	t.workers.Wait()
	if t.openFiles > 0 {
		t.openFiles = 0
		t.closed()
	}
}

// follow passes on what programs do whenever f has something to read, until f is closed.
func (t *terminal) follow(f *rawio.File) {
	for f.Read(isReadable) == nil { // nothing may block inside Read, since Close waits for it
		t.inOrder(nil)
	}
}

// isReadable reports whether a master or an inotify instance has bytes to read.
func isReadable(fd uintptr) bool {
	var n int32
	_, _, errno := unix.RawSyscall(unix.SYS_IOCTL, fd, unix.TIOCINQ, uintptr(unsafe.Pointer(&n)))
	return errno == 0 && n > 0
}

// inOrder runs f after all that programs have done so far. f may be nil.
func (t *terminal) inOrder(f func()) {
	t.orderMu.Lock()
	defer t.orderMu.Unlock()
	t.catchUp()
	if f != nil {
		f()
	}
}

// catchUp passes on opens, closes and bytes. The kernel does not tell their order, so all bytes
// count as written before a close. order is held.
func (t *terminal) catchUp() {
	// A program may open and write right after the call of changes, and its bytes must wait for its open.
	// So a closed terminal sends only if it had bytes before that call, as from a write to /dev/tty.
	maySend := t.openFiles > 0
	if !maySend {
		_, maySend, _ = t.tty.Unread()
	}
	for _, change := range t.opens.changes() {
		switch t.openFiles = max(0, t.openFiles+change); {
		case t.openFiles == 1 && change > 0:
			t.input.setOpen(true)
			t.use.Control(uart.Opened())
			t.carrier.watch(t.use.Link())
		case t.openFiles == 0:
			t.closed()
		}
		maySend = t.openFiles > 0
	}
	if maySend {
		t.sendBytes()
	}
}

// maxBatch bounds the bytes of one sendBytes, for a program that goes on writing. It is more than a
// PTY holds.
const maxBatch = 80 << 10

// sendBytes sends what programs have written. A read that finds nothing waits for the kernel's
// worker, so no byte of a finished write is missed. order is held.
func (t *terminal) sendBytes() {
	t.input.isSending.Store(true)
	defer t.input.isSending.Store(false)
	for total := 0; total < maxBatch; {
		n := 0
		_ = t.tty.Master.Control(func(fd uintptr) { n, _ = rawio.Read(fd, t.buf[:]) })
		if n <= 0 {
			return
		}
		total += n
		_ = t.use.Send(t.buf[:n]) // fails if the use is over; then the terminal is hung up
		t.sent.Add(uint64(n))
	}
}

// closed does what a driver does at the last close of a tty. order is held.
func (t *terminal) closed() {
	modes, _ := t.modes()
	modes = cmp.Or(t.final.Load(), modes) // a program may close as soon as it is hung up
	t.carrier.ignore()
	t.input.setOpen(false)
	t.sendBytes()
	use.NoteClosed(t.use)
	if t.use.UART().IsBreaking {
		t.use.Control(uart.EndBreak())
	}
	if modes.Cflag&unix.HUPCL != 0 {
		t.use.Control(uart.Closed())
	}
}

// maxBacklog is how many bytes may wait for the owner before the output counts as jammed.
const maxBacklog = 16384

// isJammed reports whether inOrder might block.
func (t *terminal) isJammed() bool {
	sent, acknowledged := t.use.Link().Offsets()
	return sent-acknowledged > maxBacklog
}
