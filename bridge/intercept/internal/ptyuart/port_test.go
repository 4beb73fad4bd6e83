package ptyuart_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"unsafe"

	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/intercept/internal/ptyuart"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/bridge/internal/kernel/seccomp"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/wait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// longTime is longer than any wait in these tests, so that the port's own timeouts cannot make a test pass.
const longTime = 2 * wait.Limit

// owner is a fake device owner that records what it receives. It rejects mark parity.
type owner struct {
	lowered line.ModemLines // the outputs that are off; guarded by mu

	link *link.Owner

	mu      sync.Mutex
	changed *sync.Cond
	saw     []string // controls, and data prefixed with an apostrophe
	line    string
	stalled bool // blocks all data and controls
	late    bool // the write deadline has passed
}

func (o *owner) note(text string) {
	o.saw = append(o.saw, text)
	o.changed.Broadcast()
}

func (o *owner) TryWrite([]byte) (int, error) { return 0, nil }

func (o *owner) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.stalled && !o.late {
		o.changed.Wait()
	}
	if o.late {
		return 0, os.ErrDeadlineExceeded
	}
	if last := len(o.saw) - 1; last >= 0 && strings.HasPrefix(o.saw[last], "'") {
		o.saw[last] += string(b)
		o.changed.Broadcast()
	} else {
		o.note("'" + string(b))
	}
	return len(b), nil
}

func (o *owner) SetWriteDeadline(t time.Time) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.late = !t.IsZero()
	o.changed.Broadcast()
	return nil
}

func (o *owner) Purge(bits uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.note(fmt.Sprint("purge ", bits))
}

func (o *owner) Apply(_ context.Context, c session.Control) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case c.AtOpen && o.lowered == 0:
		return
	case c.AtOpen:
		o.note(fmt.Sprintf("%v of %[1]v", o.lowered))
		o.lowered = 0
	case c.Kind == session.KindLine && strings.Contains(c.Line, "m"):
		o.link.OfferControl(session.Control{Kind: session.KindFailed, Line: o.line})
		defer o.link.Flush()
	case c.Kind == session.KindLine:
		o.line = c.Line
		o.note(c.Line)
	case c.Kind == session.KindModem && c.AtClose:
		o.lowered = line.ModemOutputs
		o.note("close")
	case c.Kind == session.KindModem && c.Mask != 0:
		o.lowered = (o.lowered | line.ModemLines(c.Mask)) &^ line.ModemLines(c.Bits)
		o.note(fmt.Sprintf("%v of %v", line.ModemLines(c.Bits), line.ModemLines(c.Mask)))
	case c.Kind == session.KindRequest: // echo the Modbus request as its response
		o.link.OfferControl(session.Control{Kind: session.KindAnswer, Number: c.Number, Frame: c.Frame})
		o.link.Flush()
	case c.Kind == session.KindBreak:
		o.note(fmt.Sprintf("break %d %dms", c.Bits, c.Millis))
	}

	for o.stalled {
		o.changed.Wait()
	}
}

func (o *owner) stall(is bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.stalled = is
	o.changed.Broadcast()
}

func (o *owner) setInputs(on line.ModemLines) {
	_ = o.link.Ask(context.Background(), session.Control{Kind: session.KindModem, Mask: 0x3f, Bits: uint64(on | line.ModemOutputs)})
}

// serve handles one stream. It accepts a new session only if it can receive from grants. It also resumes sessions,
// because the stream times out if the test stalls for two seconds.
func (o *owner) serve(conn net.Conn, can []string, grants <-chan struct{}, ready chan<- struct{}) {
	frames := link.NewFrameReader(conn)
	f, err := frames.Next()
	if err != nil {
		return
	}

	open, _ := session.ParseOpen(f.Payload)
	if !open.Resume {
		select {
		case <-grants:
			o.link = link.NewOwner(open.ID, 0, o, slog.New(slog.DiscardHandler))
		default:
			_ = conn.Close()
			return
		}
	}

	o.mu.Lock()
	l, inForce := o.link, o.line
	if !open.Resume {
		o.lowered = 0
		if open.Unopened {
			o.lowered = line.ModemOutputs
		}
	}
	o.mu.Unlock()
	accept, _ := session.AppendAccept(nil, session.Accept{
		Protocol: session.Protocol, ID: open.ID, Window: session.DefaultWindow, Line: inForce, Capabilities: can, Raises: uint64(line.ModemOutputs),
		Modbus: slices.Contains(can, session.CapabilityModbus), Resumed: open.Resume, Next: l.Next(conn),
	})
	_, _ = conn.Write(accept)
	_ = l.Connect(conn, open.Next, open.Window)
	if !open.Resume {
		if can != nil {
			l.OfferControl(session.Control{Kind: session.KindModem, Mask: 0x3f, Bits: uint64(line.ModemOutputs)})
		}
		ready <- struct{}{}
	}

	if _, isClosed := errors.AsType[*session.CloseError](l.Serve(conn, frames)); isClosed {
		l.Close(session.CloseError{Code: session.CodeNormal})
	}
	l.Wait()
}

// fixture connects a Port to a fake owner. Threads of the test process act as the program.
type fixture struct {
	*testing.T
	*owner
	port  *ptyuart.Port
	fd    int
	main  *thread
	notes chan string
	dials chan struct{} // each value sent allows one new session
	ready chan struct{} // receives a value when a session has started
}

func newFixture(t *testing.T, can ...string) *fixture {
	return newFixtureWith(t, func(*use.Config, *use.Options) {}, can...)
}

// newFixtureWith is like newFixture, but lets adjust change the configuration of the port's Uses.
func newFixtureWith(t *testing.T, adjust func(*use.Config, *use.Options), can ...string) *fixture {
	r := &fixture{T: t, owner: &owner{line: "9600e71"}, notes: make(chan string, 100), dials: make(chan struct{}, 1), ready: make(chan struct{}, 1)}
	r.changed = sync.NewCond(&r.mu)
	var serving sync.WaitGroup
	r.dials <- struct{}{}
	uses := use.Config{
		Resolve: func(context.Context, string) (use.Target, error) {
			return use.Target{Owner: bridgetest.Owner, Device: "dev"}, nil
		},
		Opened: func(string, use.Target) {},
		Watch:  func() (<-chan struct{}, func()) { return nil, func() {} },
		Dial: func(context.Context, identity.NodeID) (net.Conn, error) {
			near, far := bridgetest.NewStreams(65536)
			serving.Go(func() { r.serve(far, can, r.dials, r.ready) })
			return near, nil
		},
		Hold: longTime, Window: session.DefaultWindow,
	}
	options := use.Options{Device: "dev", AnswerWithin: longTime}
	adjust(&uses, &options)

	var err error
	r.port, err = ptyuart.Open(t.Context(), ptyuart.Config{
		Uses:    func() (use.Config, func()) { return uses, func() {} },
		Options: options, Note: func(err error) { r.notes <- err.Error() },
		// A link gives the PTY a high number. That keeps it away from agents in other tests, which try to reopen
		// low-numbered PTYs that they have lost.
		Terminal: pty.BareConfig{Link: pty.Link{Path: filepath.Join(t.TempDir(), "tty")}, Mode: 0o640},
	})
	if err != nil {
		t.Fatal(err)
	}
	wait.Receive(t, "the session", r.ready)

	t.Cleanup(func() {
		r.stall(false)
		r.port.Close(context.Background())
		r.link.Close(session.CloseError{Code: session.CodeNormal})
		serving.Wait()
		r.link.Wait()
	})

	r.main = r.newThread(false)
	r.open()
	if slices.Equal(can, []string{session.CapabilityModem}) {
		r.want("dtr+rts of dtr+rts")
	}
	t.Cleanup(func() { _ = unix.Close(r.fd) })
	return r
}

func (r *fixture) open() {
	var err error
	if r.fd, err = unix.Open(r.port.Path(), unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC, 0); err != nil {
		r.Fatal(err)
	}
}

func (r *fixture) write(text string) {
	if n, err := unix.Write(r.fd, []byte(text)); n != len(text) {
		r.Fatalf("Write = %d, %v, want %d", n, err, len(text))
	}
}

// read reads n bytes from the PTY.
func (r *fixture) read(n int) string {
	b, err := bridgetest.ReadExactly(bridgetest.ReadFunc(func(b []byte) (int, error) {
		for {
			if n, err := unix.Read(r.fd, b); err != unix.EINTR {
				return max(n, 0), err
			}
		}
	}), n)
	if err != nil {
		r.Fatal(err)
	}
	return string(b)
}

// want waits for the owner to receive exactly the given events, and then clears them.
func (r *fixture) want(events ...string) {
	r.Helper()
	wait.For(r, "the owner's events", func() error {
		r.mu.Lock()
		defer r.mu.Unlock()
		if len(strings.Join(r.saw, "")) < len(strings.Join(events, "")) {
			return fmt.Errorf("it saw %.24q, want %.24q", r.saw, events)
		}
		return nil
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	if !slices.Equal(r.saw, events) {
		r.Fatalf("the owner saw %.24q, want %.24q", r.saw, events)
	}
	r.saw = nil
}

// thread is an OS thread whose ioctls are intercepted by the seccomp filter.
type thread struct {
	*seccomp.Listener
	fixture *fixture
	id      int
	calls   chan struct{} // signalled after an intercepted call has been passed to the port
}

func (r *fixture) newThread(interruptible bool) *thread {
	l, err := seccomp.Listen(seccomp.Config{Requests: ptyuart.Requests(), Interruptible: interruptible})
	if err != nil {
		r.Fatal(err)
	}
	t := &thread{Listener: l, fixture: r, calls: make(chan struct{}, 1)}
	l.Do(func() { t.id = unix.Gettid() })

	var serving sync.WaitGroup
	serving.Go(func() {
		for call, err := l.Receive(); err == nil; call, err = l.Receive() {
			if file, _ := call.File(); !r.port.Serve(call, file) {
				call.Continue()
			}
			select {
			case t.calls <- struct{}{}:
			default:
			}
		}
	})

	r.Cleanup(func() {
		l.Close()
		serving.Wait()
	})
	return t
}

// try calls an ioctl with an integer argument.
func (t *thread) try(request uint, argument int) (err error) {
	t.Do(func() { err = unix.IoctlSetInt(t.fixture.fd, request, argument) })
	return err
}

// tryAt calls an ioctl with a pointer argument.
func tryAt[T any](t *thread, request uint, argument *T) (err error) {
	t.Do(func() {
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(t.fixture.fd), uintptr(request), uintptr(unsafe.Pointer(argument))); errno != 0 {
			err = errno
		}
	})
	return err
}

// begin starts an ioctl in the background, and returns once the port has received it.
func (t *thread) begin(request uint, argument int) <-chan error {
	result := make(chan error, 1)
	go func() { result <- t.try(request, argument) }()
	wait.Receive(t.fixture, "the system call", t.calls)
	return result
}

// interrupt sends the thread a signal, and waits until the kernel has restarted its system call.
func (t *thread) interrupt() {
	handled := make(chan os.Signal, 1)
	signal.Notify(handled, unix.SIGUSR1)
	defer signal.Stop(handled)
	t.fixture.must(unix.Tgkill(os.Getpid(), t.id, unix.SIGUSR1))
	wait.Receive(t.fixture, "the signal's handler", handled)
	wait.Receive(t.fixture, "the system call", t.calls)
}

func (r *fixture) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *fixture) modes() (modes unix.Termios) {
	r.must(tryAt(r.main, unix.TCGETS2, &modes))
	return modes
}

// setModes replaces c_cflag. It also sets c_ospeed to 250000, which is used with BOTHER.
func (r *fixture) setModes(request uint, cflag uint32) error {
	modes := r.modes()
	modes.Cflag, modes.Ospeed = cflag|unix.CREAD, 250000
	return tryAt(r.main, request, &modes)
}

func (r *fixture) drive(request uint, bits int32) error { return tryAt(r.main, request, &bits) }

func (r *fixture) lines() (bits int32) {
	r.must(tryAt(r.main, unix.TIOCMGET, &bits))
	return bits
}

func TestLineSettings(t *testing.T) {
	r := newFixture(t)
	const shown = unix.CBAUD | unix.CSIZE | unix.PARENB | unix.PARODD | unix.CMSPAR | unix.CSTOPB | unix.CRTSCTS
	if got := r.modes().Cflag & shown; got != unix.B9600|unix.CS7|unix.PARENB {
		t.Errorf("initial c_cflag = %#o, want the device's 9600e71", got)
	}

	for _, row := range []struct {
		request uint
		cflag   uint32
		want    string
	}{
		{unix.TCSETS, unix.B19200 | unix.CS8 | unix.PARENB, "19200e81"},
		{unix.TCSETSW, unix.B300 | unix.CS7 | unix.PARENB | unix.PARODD | unix.CSTOPB, "300o72"},
		{unix.TCSETS2, unix.BOTHER | unix.CS8 | unix.CRTSCTS, "250000n81/rtscts"},
		{unix.TCSETSW2, unix.B50 | unix.CS5 | unix.CSTOPB | unix.PARENB | unix.CMSPAR, "50s51.5"},
	} {
		r.write("a")
		r.must(r.setModes(row.request, row.cflag))
		r.must(r.setModes(row.request, row.cflag)) // repeating the settings must send nothing
		r.write("b")
		r.want("'a", row.want, "'b")
		if got := r.modes().Cflag & shown; got != row.cflag {
			t.Errorf("%s reads back as %#o, want %#o", row.want, got, row.cflag)
		}
	}
}

// The legacy termio ioctls work, and no ioctl writes past the end of its structure.
func TestOldStructures(t *testing.T) {
	r := newFixture(t)
	for request, size := range map[uint]int{unix.TCGETA: 18, unix.TCGETS: 36, unix.TCGETS2: 44, unix.TIOCGSERIAL: 48 + 3*int(unsafe.Sizeof(uintptr(0)))} {
		b := [100]byte(bytes.Repeat([]byte{0xa5}, 100))
		r.must(tryAt(r.main, request, &b))
		if got := len(bytes.TrimRight(b[:], "\xa5")); got != size {
			t.Errorf("ioctl %#x writes %d bytes, want %d", request, got, size)
		}
	}
	var termio [9]uint16
	r.must(tryAt(r.main, unix.TCGETA, &termio))
	termio[2] |= unix.PARODD
	r.must(tryAt(r.main, unix.TCSETA, &termio))
	r.want("9600o71")
}

func TestRefusedSettingsFailTheCall(t *testing.T) {
	r := newFixture(t)
	before := r.modes()
	if err := r.setModes(unix.TCSETS, unix.B1200|unix.CS8|unix.PARENB|unix.PARODD|unix.CMSPAR); err != unix.EINVAL {
		t.Errorf("mark parity: %v, want EINVAL", err)
	}
	if now := r.modes(); now != before {
		t.Errorf("the modes are %+v, want the earlier %+v", now, before)
	}
	if note := wait.Receive(t, "a note", r.notes); !strings.Contains(note, "refused the line settings 1200m81 and is using 9600e71") {
		t.Errorf("note = %q, want it to name the rejected and the current settings", note)
	}
	r.must(r.setModes(unix.TCSETS, unix.B1200|unix.CS8))
	r.want("9600e71", "1200n81")
}

func TestWrongCalls(t *testing.T) {
	r := newFixture(t)
	for name, row := range map[string]struct{ got, want error }{
		"no modem lines to set":     {r.drive(unix.TIOCMBIS, unix.TIOCM_DTR), unix.ENOTTY},
		"no modem lines to read":    {r.drive(unix.TIOCMGET, 0), unix.ENOTTY},
		"no modem lines to wait on": {r.main.try(unix.TIOCMIWAIT, unix.TIOCM_CTS), unix.ENOTTY},
		"no break":                  {r.main.try(unix.TCSBRK, 0), unix.ENOTTY},
		"modes from nowhere":        {r.main.try(unix.TCSETS, 0), unix.EFAULT},
		"modes to nowhere":          {r.main.try(unix.TCGETS, 0), unix.EFAULT},
		"no such queue":             {r.main.try(unix.TCFLSH, 3), unix.EINVAL},
		"low latency":               {tryAt(r.main, unix.TIOCSSERIAL, &[18]int32{4: 0x2000}), nil},
	} {
		if row.got != row.want {
			t.Errorf("%s: ioctl = %v, want %v", name, row.got, row.want)
		}
	}
}

func TestBytesLeaveBeforeAnIoctlActs(t *testing.T) {
	r := newFixture(t, session.CapabilityModem)
	for i := range 100 {
		text := strings.Repeat("x", 1+i*i)
		r.write(text)
		r.must(r.drive(unix.TIOCMBIC, unix.TIOCM_RTS))
		r.write("y")
		r.must(r.main.try(unix.TCSBRKP, 3))
		r.want("'"+text, "none of rts", "'y", "break 0 300ms")
	}
}

func TestOpenAndClose(t *testing.T) {
	r := newFixture(t, session.CapabilityModem)
	first := r.fd
	r.open()
	r.must(unix.Close(first)) // not the last close
	r.must(r.drive(unix.TIOCMSET, unix.TIOCM_DTR))
	r.must(r.main.try(unix.TIOCSBRK, 0))
	r.must(r.main.try(unix.TIOCEXCL, 0))
	r.want("dtr of dtr+rts", "break 1 0ms")

	r.write("bye")
	r.must(unix.Close(r.fd))
	r.open()
	if got := r.lines(); got != unix.TIOCM_DTR|unix.TIOCM_RTS {
		t.Errorf("modem lines after the open = %#x, want DTR and RTS", got)
	}
	r.want("'bye", "break 0 0ms", "close", "dtr+rts of dtr+rts")

	r.must(r.setModes(unix.TCSETS, unix.B0|unix.CS8))
	r.must(r.setModes(unix.TCSETS, unix.B9600|unix.CS8)) // without HUPCL
	r.must(unix.Close(r.fd))
	r.open()
	r.must(r.main.try(unix.TCSBRK, 0))
	r.want("none of dtr+rts", "9600n81", "dtr+rts of dtr+rts", "break 0 250ms")
}

func TestRestartedCallActsOnce(t *testing.T) {
	for _, interruptible := range []bool{false, true} {
		r := newFixture(t, session.CapabilityModem)
		thread := r.newThread(interruptible)
		r.stall(true)
		result := thread.begin(unix.TCSBRK, 0)
		for range 3 {
			thread.interrupt()
		}
		r.stall(false)
		r.must(wait.Receive(t, "the call's result", result))
		r.write("x")
		r.must(thread.try(unix.TCSBRK, 0))
		r.must(thread.try(unix.TCSBRK, 0))
		r.want("break 0 250ms", "'x", "break 0 250ms", "break 0 250ms")
	}
}

func TestWaitForInputs(t *testing.T) {
	for _, interruptible := range []bool{false, true} {
		r := newFixture(t, session.CapabilityModem)
		waiter := r.newThread(interruptible)
		result := waiter.begin(unix.TIOCMIWAIT, unix.TIOCM_CD|unix.TIOCM_RI)
		waiter.interrupt()

		r.write("x")
		r.must(r.drive(unix.TIOCMBIC, unix.TIOCM_DTR))
		r.want("'x", "none of dtr")
		r.setInputs(line.CTS)
		if got := r.lines(); got != unix.TIOCM_RTS|unix.TIOCM_CTS || len(result) > 0 {
			t.Errorf("modem lines = %#x and %d waits have ended, want RTS and CTS, and 0", got, len(result))
		}

		r.setInputs(line.CTS | line.DCD)
		r.setInputs(line.CTS) // even a short DCD pulse must end the wait
		r.must(wait.Receive(t, "the call's result", result))
		var counts [20]int32
		if r.must(tryAt(r.main, unix.TIOCGICOUNT, &counts)); counts != [20]int32{0: 1, 3: 2, 5: 1} {
			t.Errorf("TIOCGICOUNT = %v, want 1 CTS change, 2 DCD changes and 1 byte sent", counts)
		}
	}
}

func TestDrainWaitsForTheDevice(t *testing.T) {
	r := newFixture(t, session.CapabilityModem)
	thread := r.newThread(false)
	r.stall(true)
	r.write("x")
	result := thread.begin(unix.TCSBRK, 1)
	if thread.interrupt(); len(result) > 0 {
		t.Fatal("the drain has ended before the device took the byte")
	}
	r.stall(false)
	r.must(wait.Receive(t, "the call's result", result))
	r.want("'x")
}

func TestFlushInput(t *testing.T) {
	r := newFixture(t)
	r.must(r.main.try(unix.TCSBRK, 1))                      // ensures that the Port has seen the open
	_, _ = r.link.Send(bytes.Repeat([]byte("old"), 50_000)) // more than the PTY holds
	r.read(1)
	r.must(r.main.try(unix.TCFLSH, unix.TCIFLUSH))
	r.write("?")
	r.want("purge 1", "'?")
	_, _ = r.link.Send([]byte("new"))
	if got := r.read(3); got != "new" {
		t.Errorf("read %q after the flush, want new", got)
	}
}

func TestFlushOutputOfStalledDevice(t *testing.T) {
	r := newFixture(t)
	r.stall(true)
	r.write(strings.Repeat("x", session.DefaultWindow))
	r.must(r.main.try(unix.TCFLSH, unix.TCOFLUSH))
	r.want("purge 2")
	r.must(r.main.try(unix.TCFLSH, unix.TCOFLUSH))
	r.want("purge 2")
}

func TestCloseThatGivesUpStillDropsTheLines(t *testing.T) {
	r := newFixture(t, session.CapabilityModem)
	r.stall(true)
	r.write("x")
	r.lines() // ensures that the port has read the byte
	late, cancel := context.WithCancel(t.Context())
	cancel()
	var closing sync.WaitGroup
	defer closing.Wait()
	closing.Go(func() { r.port.Close(late) })
	r.want("purge 2", "close")
	r.stall(false)
	if note := wait.Receive(t, "a note", r.notes); !strings.Contains(note, "dropped") {
		t.Errorf("note = %q, want it to mention dropped data", note)
	}
}
