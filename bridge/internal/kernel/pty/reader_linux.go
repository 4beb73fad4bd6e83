package pty

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/mesh/rawio"
)

// MinRead is the minimum buffer size for Read: one byte of data plus the kernel's control byte.
const MinRead = 2

// reader turns what the master returns into bytes and events. It has no lock: while a goroutine
// calls Read, only that goroutine uses it.
type reader struct {
	pty *PTY

	// These are the argument and results of readPark. That closure is created only once, so that reads
	// do not allocate.
	readBytes []byte
	readN     int
	readErr   error
	readPark  func(fd uintptr) bool

	framing    line.Settings // supplies the data bits and parity of each event
	last       Event         // the settings of the last event
	touched    bool          // a program has called tcsetattr
	modes      unix.Termios  // the modes that Read saw last
	modesSince time.Time     // when the modes last changed, or a program opened the terminal
	held       []byte        // bytes read from the master that must be returned before one of heldEvents
	heldEvents []heldEvent   // changes of settings that Read has yet to return
	attached   bool          // Read has returned Opened, and not Closed since
	noBytesYet bool          // Read has returned no bytes since Opened

	isRepairDue bool // modes needs a repair
	flushed     int  // Event.Flushed for the report that readOnce has just read
}

// Read waits until a program does something with the terminal. It returns either bytes (n > 0) or one
// event (What != 0); the package comment explains their order. It returns at most 4095 bytes per call.
// It may overwrite b beyond n, so a buffer of 4096 bytes is best.
//
// Read fails with ErrClosed after Close, and with io.ErrShortBuffer if len(b) < MinRead. It may also
// fail with ErrExclusive.
func (p *PTY) Read(b []byte) (n int, event Event, err error) {
	if len(b) < MinRead {
		return 0, Event{}, io.ErrShortBuffer
	}

	p.isFlushed.Store(false)
	r := &p.reader
	for {
		switch {
		case !r.attached:
			event, err = r.awaitOpen()
		case len(r.heldEvents) > 0:
			n, event = r.readHeld(b)
		case r.noBytesYet || p.pollsModes.Load():
			n, event, err = r.readChecked(b)
		default:
			n, err = r.readMaster(b)
			n, event, err = r.interpret(b, n, err)
		}
		if n > 0 || event.What != 0 || err != nil {
			return n, event, err
		}
	}
}

// Dedicate saves one system call in each Read. After Dedicate, a goroutine that is locked to its thread must not
// call Read.
func (p *PTY) Dedicate() { p.master.Dedicate() }

// readMaster waits until the master is readable, and then reads from it once.
func (r *reader) readMaster(b []byte) (int, error) {
	r.readBytes = b
	r.pty.isReading.Store(false)
	err := r.pty.master.Read(r.readPark)
	r.readBytes = nil
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded): // Interrupt was called
		return 0, err
	case err != nil:
		return 0, ErrClosed
	}
	return r.readN, r.readErr
}

// readAttempt tries one read. It returns false if there is nothing yet; then readMaster waits
// and tries again.
func (r *reader) readAttempt(fd uintptr) bool {
	r.pty.isReading.Store(true)
	r.readN, r.readErr = r.readOnce(fd, r.readBytes)
	if r.readErr != unix.EAGAIN {
		return true
	}
	r.pty.isReading.Store(false)
	return false
}

// readOnce performs one non-blocking read of the master, and updates the recorded order of calls.
func (r *reader) readOnce(fd uintptr, b []byte) (int, error) {
	// The read clears POLLPRI before its result is known. Assume a flush until then, so that a
	// concurrent Write does not miss one.
	r.pty.isFlushed.Store(true)
	r.pty.unconfirmed.Add(1)
	n, err := rawio.Read(fd, b)
	r.pty.unconfirmed.Add(dataBytes(n) - 1)
	r.pty.isFlushed.Store(err == nil && n > 0 && purges(b[0]).Has(PurgeInput))

	switch {
	case err != nil || n == 0:
	case b[0] == unix.TIOCPKT_DATA:
		if r.pty.order.afterBytes(int(fd)) {
			r.pty.master.Drained()
		}
	case purges(b[0]) != 0:
		r.pty.order.since.flushed = true
		r.flushed = 0
		if purges(b[0]).Has(PurgeOutput) && r.pty.order.wroteBeforeReport() {
			r.flushed, _ = unix.IoctlGetInt(int(fd), unix.TIOCINQ) // the flush has discarded any bytes that this misses
		}
		if b[0]&unix.TIOCPKT_IOCTL == 0 { // if the settings were set too, checkSettings still needs the recorded calls
			r.pty.order.forgetHandled(int(fd), &r.modes)
		}
	}
	return n, err
}

// readChecked waits until the master is readable, checks the settings, and only then reads. So it finds
// every change that a program made before writing, even if the kernel did not report the change. It also
// repairs the modes after repairDelay. It may return neither bytes nor an event.
func (r *reader) readChecked(b []byte) (int, Event, error) {
	ready, err := r.awaitReadable()
	if err != nil {
		return 0, Event{}, err
	}
	if ready&unix.POLLPRI == 0 { // POLLPRI means that a report is pending, which must be read first
		if event, err := r.checkSettings(false); err != nil || len(r.heldEvents) > 0 {
			return 0, event, err
		}
	}

	n := 0
	err = r.pty.control(func(fd int) (err error) {
		if r.isRepairDue && time.Since(r.modesSince) >= repairDelay {
			err = r.pty.repairIf(fd, func(t *unix.Termios) bool { return *t == r.modes })
		}
		if err == nil && ready != 0 {
			n, err = r.readOnce(uintptr(fd), b)
		} else if err == nil {
			r.pty.order.forgetHandled(fd, &r.modes) // a program may have made a tcsetattr call that causes no event
		}
		return err
	})
	if err == unix.EAGAIN {
		return 0, Event{}, nil
	}
	return r.interpret(b, n, err)
}

// awaitReadable waits until the master has something to read, and returns the result of poll(2). While
// PTY.pollsModes is set, it waits at most for modesPoll, and then returns 0.
func (r *reader) awaitReadable() (ready int16, err error) {
	if r.pty.pollsModes.Load() {
		r.pty.setReadDeadline(time.Now().Add(r.modesPoll()))
		defer r.pty.setReadDeadline(time.Time{})
	}
	r.pty.isReading.Store(false)
	defer r.pty.isReading.Store(true)
	waitErr := r.pty.master.Read(func(fd uintptr) bool {
		ready, err = poll(int(fd))
		return ready != 0 || err != nil
	})
	switch {
	case errors.Is(waitErr, os.ErrDeadlineExceeded):
		return 0, r.pty.watch.reason() // nil, unless Interrupt or Close was called
	case waitErr != nil:
		return 0, ErrClosed
	}
	return ready, err
}

// setReadDeadline sets the master's deadline, but never undoes an Interrupt.
func (p *PTY) setReadDeadline(t time.Time) {
	_ = p.master.SetReadDeadline(t) // fails only if closed, and then Read ends too
	if p.watch.reason() != nil {
		_ = p.master.SetReadDeadline(time.Unix(1, 0)) // a deadline in the past
	}
}

// awaitOpen blocks until a program opens the terminal. It also detects a program that has already opened
// the terminal, written to it and closed it.
func (r *reader) awaitOpen() (Event, error) {
	if err := r.pty.watch.reason(); err != nil {
		return Event{}, err // after Interrupt, the process that adopts the terminal handles any open
	}

	var events int16
	current := r.last
	// Lock out prepareOpen. It causes a report, which would be mistaken for the activity of a program.
	r.pty.mu.Lock()
	err := r.pty.control(func(fd int) error {
		var err error
		if events, err = poll(fd); err == nil {
			// A program may already have changed the settings and closed the terminal. Without EXTPROC
			// the kernel does not report that, and refresh may have discarded the report.
			err = r.snapshot(fd, &current)
		}
		return err
	})
	r.pty.mu.Unlock()
	if err != nil {
		return Event{}, err
	}

	if !isIdle(events) || current != r.last {
		return r.attach()
	}

	if err := r.pty.control(r.pty.checkExclusive); err != nil {
		return Event{}, err
	}
	if s := r.pty.toShow.Load(); s != nil && !r.touched && *s != r.last.Line {
		return r.refresh(*s)
	}

	// The watch has been active since Open, so it also reports an open that happens right after the poll
	// above. But it reports the package's own opens too, and those of additional programs. So the loop
	// in Read polls again after each watch event, and only the poll decides whether the terminal is
	// open.
	var timeout <-chan time.Time
	err = r.pty.control(func(fd int) error {
		r.pty.recount(fd)
		timeout = r.pty.order.expire()
		return nil
	})
	if err != nil {
		return Event{}, err
	}
	return Event{}, r.pty.watch.await(timeout)
}

func (r *reader) attach() (Event, error) {
	event := r.last
	r.noBytesYet = true
	r.pty.opens.noteOpened()
	if err := r.pty.control(func(fd int) error {
		r.pty.order.begin(fd, r.pty.path, callSet)
		defer r.pty.order.forgetHandled(fd, &r.modes)
		err := r.snapshot(fd, &event)
		if first, _ := r.pty.order.cameFirst(); first == callWrite {
			event = r.last // Read returns the new settings after the bytes
		}
		return err
	}); err != nil {
		return Event{}, err
	}

	if event != r.last {
		r.touched = true
		r.pty.skipNextReport.Store(true)
	}

	r.last = event
	r.attached = true
	r.modesSince = time.Now() // delays the repair: programs set their modes right after they open
	r.pty.setOpened(true)
	event.What = Opened
	return event, nil
}

// guessFirst guesses whether a write or a tcsetattr came first. After an open or a flush, programs
// usually set the modes and then write. At other times they write, drain, and then set the modes.
func (r *reader) guessFirst() call {
	if r.noBytesYet || r.pty.order.since.flushed {
		return callSet
	}
	return callWrite
}

// detach handles the last close of the terminal. It drops unread input, so that the next program does
// not receive it.
func (r *reader) detach() (Event, error) {
	r.attached = false
	r.pty.setOpened(false)
	if err := r.pty.control(func(fd int) error {
		r.pty.order.linger(fd, &r.modes)
		r.pty.watch.catchUp()
		r.pty.opens.forgetOwn()
		r.pty.opens.noteClosed()
		return r.pty.resetAfterClose(fd)
	}); err != nil {
		return Event{}, err
	}
	event := r.last
	event.What = Closed
	return event, nil
}

func (p *PTY) setOpened(is bool) {
	p.mu.Lock()
	p.opened.Store(is)
	p.mu.Unlock()
}

// readHeld returns the held bytes that were written before a change of settings. Once those are used up,
// it returns the event for the change.
func (r *reader) readHeld(b []byte) (int, Event) {
	first := &r.heldEvents[0]
	if first.bytes > 0 {
		n := copy(b, r.held[:first.bytes])
		r.held = r.held[n:]
		first.bytes -= n
		return n, Event{}
	}
	event := first.event
	r.heldEvents = r.heldEvents[1:]
	if len(r.heldEvents) == 0 {
		r.held = nil
		r.heldEvents = nil
	}
	return 0, event
}

// interpret turns the result of one read of the master into bytes or an event. The kernel puts a control byte in
// front of the data.
func (r *reader) interpret(b []byte, n int, err error) (int, Event, error) {
	switch {
	case errors.Is(err, unix.EIO):
		event, err := r.detach()
		return 0, event, err
	case errors.Is(err, ErrClosed):
		return 0, Event{}, ErrClosed
	case err != nil:
		return 0, Event{}, fmt.Errorf("read pseudoterminal: %w", err)
	case n == 0:
		return 0, Event{}, nil
	}
	if b[0] == unix.TIOCPKT_DATA {
		r.noBytesYet = false
		return copy(b, b[1:n]), Event{}, nil
	}
	event, err := r.report(b[0])
	return 0, event, err
}

// report handles the control byte of a status report. It returns purges and repeated settings
// immediately. A change of settings is held until Read has returned the bytes that were written before
// it.
func (r *reader) report(bits byte) (event Event, err error) {
	event = r.last
	if bits&unix.TIOCPKT_IOCTL != 0 {
		event, err = r.checkSettings(true)
	}
	event.What |= purges(bits)
	if purges(bits).Has(PurgeOutput) {
		event.Flushed = max(event.Flushed, r.flushed)
	}
	return event, err
}

// checkSettings reads the settings. If they have changed, it queues an event behind the bytes that the
// program wrote before the change. isReported is true if the kernel has reported a tcsetattr.
func (r *reader) checkSettings(isReported bool) (Event, error) {
	var kinds EventKinds
	byProgram := isReported && !r.pty.skipNextReport.Swap(false)
	event := r.last // a purge is returned before the change, so it carries the old settings
	err := r.pty.control(func(fd int) error {
		changed, err := r.noteSettings(fd, byProgram)
		if !changed && !isReported {
			return err
		}

		defer r.pty.order.forgetHandled(fd, &r.modes)
		first, reason := r.pty.order.cameFirst()
		isLaterLineChange := !r.noBytesYet && r.last.Line != event.Line
		if reason != nil && isLaterLineChange && pollNow(fd)&unix.POLLIN != 0 {
			r.pty.order.guessReason.Store(&reason)
		}

		switch {
		case changed && cmp.Or(first, r.guessFirst()) == callWrite:
			kinds, err = r.readQueued(fd)
			r.pty.order.since = history{}
		case !changed && byProgram:
			kinds = LineRepeated
		}
		return err
	})

	event.What = kinds
	if kinds.Has(PurgeOutput) { // the flush came while readQueued was reading the earlier bytes
		event.Flushed = len(r.held)
	}
	return event, err
}

// readQueued reads all the bytes that were queued when the kernel reported a change of settings. It
// reads until the master is empty, because FIONREAD would miss bytes that a kernel worker has not yet
// moved to the read buffer. A read that finds nothing waits for that worker (n_tty_read).
func (r *reader) readQueued(fd int) (purged EventKinds, err error) {
	var scratch [4096]byte
	for range maxReadQueued {
		r.pty.unconfirmed.Add(1)
		n, err := unix.Read(fd, scratch[:])
		r.pty.unconfirmed.Add(dataBytes(n) - 1)
		switch {
		case err == unix.EINTR:
		case err != nil || n <= 0:
			return purged, nil // EAGAIN or EIO; the next Read gets an EIO again
		case scratch[0] == unix.TIOCPKT_DATA:
			r.noBytesYet = false
			r.held = append(r.held, scratch[1:n]...)
			r.heldEvents[len(r.heldEvents)-1].bytes += n - 1
		default:
			purged |= purges(scratch[0])
			if scratch[0]&unix.TIOCPKT_IOCTL == 0 {
				continue
			}
			if _, err := r.noteSettings(fd, !r.pty.skipNextReport.Swap(false)); err != nil {
				return purged, err
			}
		}
	}
	return purged, nil
}

// maxReadQueued limits the number of reads in one call of readQueued, in case the program keeps writing.
// The kernel queues about 20 KiB, so 16 reads of up to 4095 bytes cover everything that was already
// queued.
const maxReadQueued = 16

// dataBytes returns how many of the n bytes from one read of the master follow the control byte.
func dataBytes(n int) int64 { return int64(max(n-1, 0)) }

func purges(bits byte) EventKinds {
	var kinds EventKinds
	if bits&unix.TIOCPKT_FLUSHREAD != 0 {
		kinds |= PurgeInput
	}
	if bits&unix.TIOCPKT_FLUSHWRITE != 0 {
		kinds |= PurgeOutput
	}
	return kinds
}

// noteSettings reads the settings. If they have changed, it queues an event and returns true. The first
// tcsetattr on an untouched terminal counts as a change even if the values are the same, because the
// device may have different settings.
func (r *reader) noteSettings(fd int, byProgram bool) (bool, error) {
	event := r.last
	if err := r.snapshot(fd, &event); err != nil {
		return false, err
	}
	isFirstSet := byProgram && !r.touched
	if event == r.last && !isFirstSet {
		return false, nil
	}
	r.last = event
	r.touched = true
	event.What = LineChanged
	r.heldEvents = append(r.heldEvents, heldEvent{event: event})
	return true, nil
}

// refresh applies the settings s to an untouched, closed terminal. It returns no event if a program has
// opened the terminal in the meantime.
//
// Linux offers no way to delay an open. If a program opens and configures the terminal between two
// system calls of refresh, its settings are lost. A repair has the same race.
func (r *reader) refresh(s line.Settings) (event Event, err error) {
	modes := r.modes
	makeInitial(&modes, s)

	r.pty.mu.Lock()
	defer r.pty.mu.Unlock()
	err = r.pty.control(func(fd int) error {
		if events, err := poll(fd); err != nil || !isIdle(events) {
			return err
		}
		if err := unix.IoctlSetTermios(fd, unix.TCSETS2, &modes); err != nil {
			return fmt.Errorf("configure terminal: %w", err)
		}

		discardReport(fd)
		r.framing = s
		r.describe(&modes, &r.last)
		event = r.last
		event.What = LineShown
		return nil
	})
	return event, err
}

// snapshot reads the slave's settings into the event, and notes whether the modes need a repair.
func (r *reader) snapshot(fd int, event *Event) error {
	t, err := unix.IoctlGetTermios(fd, unix.TCGETS2)
	if err != nil {
		return err
	}
	r.noteModes(t, isControllingTerminal(fd, t))
	r.describe(t, event)
	return nil
}

// describe writes the settings of t into the event.
func (r *reader) describe(t *unix.Termios, event *Event) {
	s := line.Settings{Baud: t.Ospeed, DataBits: r.framing.DataBits, Parity: r.framing.Parity}
	event.LinesOff = t.Cflag&unix.CBAUD == unix.B0
	if event.LinesOff || s.Baud == 0 {
		s.Baud = event.Line.Baud
	}

	if t.Cflag&unix.CSTOPB != 0 {
		s.StopBits = line.StopTwo
		if s.DataBits == 5 {
			s.StopBits = line.StopOneAndHalf
		}
	}
	switch {
	case t.Cflag&unix.CRTSCTS != 0:
		s.Flow = line.FlowRTSCTS
	case t.Iflag&(unix.IXON|unix.IXOFF) != 0:
		s.Flow = line.FlowXONXOFF
	}

	event.Line = s
	event.HangUpOnClose = t.Cflag&unix.HUPCL != 0
	event.WantedParity = wantedParity(t)
}

// noteModes records the current modes, and restarts repairDelay if they have changed. It also updates
// PTY.pollsModes.
func (r *reader) noteModes(t *unix.Termios, isControlling bool) {
	if *t != r.modes {
		r.modes = *t
		r.modesSince = time.Now()
	}

	// The kernel does not report when a terminal becomes a controlling one, so ISIG alone needs polling.
	r.isRepairDue = needsRepair(t, isControlling)
	r.pty.pollsModes.Store(r.isRepairDue || isLineMode(t, true))
}

// modesPoll returns the interval at which Read polls the modes while PTY.pollsModes is set.
func (r *reader) modesPoll() time.Duration {
	if r.isRepairDue {
		return repairPoll
	}
	return lineModePoll
}
