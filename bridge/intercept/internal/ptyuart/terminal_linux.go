package ptyuart

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/bridge/internal/kernel/seccomp"
	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/internal/uart"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/rawio"
)

// terminal is one PTY of a Port, and lasts until it is hung up. Linux cannot reopen a PTY after a
// hang-up, so the Port then creates a new terminal.
type terminal struct {
	*connection
	tty     *pty.Bare
	source  *age.Source // stamps the bytes that programs write to tty
	file    seccomp.File
	opens   *opens
	carrier carrier
	workers sync.WaitGroup
	ctx     context.Context // done when the terminal is hung up, or the Use is over
	cancel  context.CancelFunc
	frame   atomic.Uint32 // the bits of c_cflag that a PTY does not keep
	speed   atomic.Pointer[customSpeed]
	final   atomic.Pointer[unix.Termios] // the modes just before the hang-up, which resets them; nil until then

	wasOpened atomic.Bool // a program has opened the terminal at some time
	search    programSearch

	// orderMu is held while opens, closes, bytes or a control are forwarded, to keep them in order.
	orderMu   sync.Mutex
	buf       [4096]byte
	openFiles int           // how many times programs currently have the PTY open
	unsent    uint64        // the number of bytes that the Use has refused, because it had ended
	sent      atomic.Uint64 // the number of bytes passed to the Use

	// actionMu is held by a task that changes the device's state, from sending its control until the
	// owner responds. Lock it before orderMu.
	actionMu sync.Mutex
	drained  atomic.Uint64 // how many of the sent bytes the device's driver has transmitted

	mu    sync.Mutex
	tasks map[int]*task // keyed by thread ID
}

// newTerminal creates a PTY, but not its link. The PTY inherits the modes of earlier. If earlier is nil,
// it gets the device's line settings.
func newTerminal(c *connection, config pty.BareConfig, earlier *terminal) (_ *terminal, err error) {
	t := &terminal{connection: c, tasks: map[int]*task{}, carrier: carrier{lost: make(chan struct{}, 1)}}
	config.Line = cmp.Or(c.use.Lines.Status().Line, line.Default())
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

	t.source = age.NewSource(c.use.Clock.Now(), age.PTYCapacity, t.tty.IsDrained)
	t.ctx, t.cancel = context.WithCancel(c.ctx)
	return t, nil
}

// start starts the goroutines that forward bytes, opens and closes.
func (t *terminal) start() {
	t.input.setTerminal(t.tty)
	t.workers.Go(t.followBytes)
	t.workers.Go(t.followOpens)
}

// isTarget reports whether an ioctl targets this terminal. file is the result of c.File.
func (t *terminal) isTarget(c *seccomp.Call, file seccomp.File) bool {
	if !file.IsDevTTY() {
		return file == t.file
	}
	var controlled uint32 // the ID of the process session that has this PTY as its controlling terminal
	callerSession, err := unix.Getsid(c.Thread)
	return err == nil && t.ioctl(unix.TIOCGSID, bytesOf(&controlled)) == nil && int(controlled) == callerSession
}

// hangUp hangs up the programs, which counts as their last close, and waits for the terminal's
// goroutines. The link and the slave remain until tty.Close. serve must not be called during or after
// hangUp.
func (t *terminal) hangUp() {
	if !t.isJammed() || t.use.View().Over {
		t.inOrder(nil)
	}
	modes, _ := t.modes()
	t.final.Store(modes)
	t.cancel()
	_ = t.tty.Master.Close()
	_ = t.opens.file.Close()
	if t.isJammed() {
		t.use.Purge(session.PurgeTransmit) // Linux does the same at a hang-up; this also aborts a blocked Send
	}
	t.workers.Wait()
	if t.openFiles > 0 {
		t.openFiles = 0
		t.closed()
	}

	if t.unsent > 0 {
		t.sink.BytesLost(t.unsent)
	}
	t.sink.noteDiscarded()
}

// followBytes catches up whenever a program has written, until the terminal is hung up.
func (t *terminal) followBytes() {
	for {
		t.source.BeginRead()
		err := t.tty.Master.Read(isReadable)
		t.source.EndRead()
		if err != nil {
			return
		}

		t.inOrder(nil)
	}
}

// followOpens catches up whenever a program has opened or closed the terminal, until it is hung up.
func (t *terminal) followOpens() {
	for t.opens.file.Read(isReadable) == nil { // do the work outside Read, because it may block and Close waits for Read
		t.inOrder(nil)
	}
}

// isReadable reports whether a master or an inotify instance has bytes to read.
func isReadable(fd uintptr) bool {
	var n int32
	_, _, errno := unix.RawSyscall(unix.SYS_IOCTL, fd, unix.TIOCINQ, uintptr(unsafe.Pointer(&n)))
	return errno == 0 && n > 0
}

// inOrder forwards everything that programs have done so far, and then runs f with orderMu held. f may be nil.
func (t *terminal) inOrder(f func()) {
	t.orderMu.Lock()
	defer t.orderMu.Unlock()
	t.catchUp()
	if f != nil {
		f()
	}
}

// catchUp forwards pending opens, closes and bytes. The kernel does not report their relative order, so
// all pending bytes count as written before a close. The caller holds orderMu.
func (t *terminal) catchUp() {
	// A program may open the PTY and write right after the call of changes below. Its bytes must not be
	// sent before its open. So a closed terminal sends bytes only if they were already queued before
	// that call, for example by a write to /dev/tty.
	maySend := t.openFiles > 0
	if !maySend {
		_, maySend, _ = t.tty.Unread()
	}

	for _, change := range t.opens.changes() {
		switch t.openFiles = max(0, t.openFiles+change); {
		case t.openFiles == 1 && change > 0:
			t.wasOpened.Store(true)
			t.input.setOpen(true)
			t.use.Lines.Control(uart.Opened())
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

// maxBatch limits the bytes that one call of sendBytes sends, in case a program keeps writing. It is
// more than a PTY can buffer.
const maxBatch = 80 << 10

// sendBytes sends the bytes that programs have written. A read that finds nothing first waits for the
// kernel worker that moves the bytes, so it misses no byte of a completed write. The caller holds
// orderMu.
func (t *terminal) sendBytes() {
	t.input.isSending.Store(true)
	defer t.input.isSending.Store(false)
	for total := 0; total < maxBatch; {
		n, written := 0, t.source.Unread()
		_ = t.tty.Master.Control(func(fd uintptr) { n, _ = rawio.Read(fd, t.buf[:]) })
		if n <= 0 {
			return
		}
		total += n
		t.source.Count(n)
		unsent, _ := t.use.SendStamped(t.buf[:n], written) // fails if the Use has ended, and the terminal is then hung up
		t.unsent += uint64(unsent)
		t.sent.Add(uint64(n))
	}
}

// closed emulates what a serial driver does at the last close of a tty. The caller holds orderMu.
func (t *terminal) closed() {
	modes, _ := t.modes()
	modes = cmp.Or(t.final.Load(), modes) // prefer the saved modes, because a program may close right after a hang-up has reset them
	t.carrier.ignore()
	t.input.setOpen(false)
	t.sendBytes()
	t.use.NoteClosed()
	if t.use.Lines.Status().IsBreaking {
		t.use.Lines.Control(uart.EndBreak())
	}
	if modes.Cflag&unix.HUPCL != 0 {
		t.use.Lines.Control(uart.Closed())
	}
}

// maxBacklog is the number of unacknowledged bytes above which the output counts as jammed.
const maxBacklog = 16384

// isJammed reports whether so many bytes are unacknowledged that inOrder might block.
func (t *terminal) isJammed() bool {
	sent, acknowledged := t.use.Link().Offsets()
	return sent-acknowledged > maxBacklog
}
