package pty

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/mesh/rawio"
)

// MinRead is the size of the smallest buffer for Read: one byte and the kernel's control byte.
const MinRead = 2

// Read waits until an app does something. It returns either bytes (n > 0) or one event
// (What != 0); the package comment explains their order. It returns at most 4095 bytes at once.
// It may also overwrite b beyond n, so a buffer of 4096 bytes is best. Errors: ErrClosed after
// Close; ErrExclusive; io.ErrShortBuffer if len(b) < MinRead.
func (p *PTY) Read(b []byte) (n int, event Event, err error) {
	if len(b) < MinRead {
		return 0, Event{}, io.ErrShortBuffer
	}
	for {
		switch {
		case !p.attached:
			event, err = p.awaitOpen()
		case len(p.heldEvents) > 0:
			n, event = p.readHeld(b)
		case p.noBytesYet || p.polled.Load():
			n, event, err = p.readChecked(b)
		default:
			n, err = p.readMaster(b)
			n, event, err = p.interpret(b, n, err)
		}
		if n > 0 || event.What != 0 || err != nil {
			return n, event, err
		}
	}
}

// Dedicate saves Read a system call each time. From then on, no goroutine that is locked to its thread
// may call Read.
func (p *PTY) Dedicate() { p.master.Dedicate() }

// readMaster waits until the master has something to read.
func (p *PTY) readMaster(b []byte) (int, error) {
	p.readBytes = b
	p.isReading.Store(false)
	err := p.master.Read(p.readPark)
	p.readBytes = nil
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded): // Interrupt was called
		return 0, err
	case err != nil:
		return 0, ErrClosed
	}
	return p.readN, p.readErr
}

// readAttempt tries one read. It returns false if there is nothing yet; then readMaster waits
// and tries again.
func (p *PTY) readAttempt(fd uintptr) bool {
	p.isReading.Store(true)
	if p.readN, p.readErr = p.readOnce(fd, p.readBytes); p.readErr != unix.EAGAIN {
		return true
	}
	p.isReading.Store(false)
	return false
}

// readOnce is one read that does not block.
func (p *PTY) readOnce(fd uintptr, b []byte) (int, error) {
	n, err := rawio.Read(fd, b)
	switch {
	case err != nil || n == 0:
	case b[0] == unix.TIOCPKT_DATA:
		if p.order.afterBytes(int(fd)) {
			p.master.Drained()
		}
	case purges(b[0]) != 0:
		p.order.since.flushed = true
		if b[0]&unix.TIOCPKT_IOCTL == 0 { // else checkSettings needs the calls
			p.order.settle(int(fd), &p.modes)
		}
	}
	return n, err
}

// readChecked waits for the master, then checks the settings, and only then reads. So it finds
// each change that an app made before it wrote, even if the kernel did not report that change.
// It also repairs the modes after repairDelay. It may return no bytes and no event.
func (p *PTY) readChecked(b []byte) (int, Event, error) {
	ready, err := p.awaitReadable()
	if err != nil {
		return 0, Event{}, err
	}
	if ready&unix.POLLPRI == 0 { // POLLPRI: the kernel has a report, and we must read that first
		if event, err := p.checkSettings(false); err != nil || len(p.heldEvents) > 0 {
			return 0, event, err
		}
	}
	n := 0
	err = p.control(func(fd int) (err error) {
		if needsRepair(&p.modes) && time.Since(p.modesSince) >= repairDelay {
			err = p.repairIf(fd, func(t *unix.Termios) bool { return *t == p.modes })
		}
		if err == nil && ready != 0 {
			n, err = p.readOnce(uintptr(fd), b)
		} else if err == nil {
			p.order.settle(fd, &p.modes) // an app may have set modes that make no event
		}
		return err
	})
	if err == unix.EAGAIN {
		return 0, Event{}, nil
	}
	return p.interpret(b, n, err)
}

// awaitReadable waits until the master has something to read, and returns the result of poll(2).
// While p.polled is set, it returns 0 after modesPoll.
func (p *PTY) awaitReadable() (ready int16, err error) {
	if p.polled.Load() {
		p.setReadDeadline(time.Now().Add(p.modesPoll()))
		defer p.setReadDeadline(time.Time{})
	}
	p.isReading.Store(false)
	defer p.isReading.Store(true)
	waitErr := p.master.Read(func(fd uintptr) bool {
		ready, err = poll(int(fd))
		return ready != 0 || err != nil
	})
	switch {
	case errors.Is(waitErr, os.ErrDeadlineExceeded):
		return 0, p.watch.reason() // nil, unless Interrupt or Close was called
	case waitErr != nil:
		return 0, ErrClosed
	}
	return ready, err
}

// setReadDeadline sets the master's deadline, but never undoes an Interrupt.
func (p *PTY) setReadDeadline(t time.Time) {
	_ = p.master.SetReadDeadline(t) // fails only if closed, and then Read ends too
	if p.watch.reason() != nil {
		_ = p.master.SetReadDeadline(time.Unix(1, 0)) // in the past
	}
}

// awaitOpen blocks until an app opens the terminal. An app that has opened, written and closed
// it already counts too.
func (p *PTY) awaitOpen() (Event, error) {
	if err := p.watch.reason(); err != nil {
		return Event{}, err // after Interrupt, an open is left to the process that adopts the terminal
	}
	var events int16
	current := p.last
	p.mu.Lock() // the report of prepareOpen is no sign of an app
	err := p.control(func(fd int) error {
		var err error
		if events, err = poll(fd); err == nil {
			// An app may have changed the settings and closed already. Without EXTPROC the
			// kernel does not report that, and refresh may have taken the report.
			err = p.snapshot(fd, &current)
		}
		return err
	})
	p.mu.Unlock()
	if err != nil {
		return Event{}, err
	}
	if !isIdle(events) || current != p.last {
		return p.attach()
	}
	if err := p.control(p.checkExclusive); err != nil {
		return Event{}, err
	}
	if s := p.toShow.Load(); s != nil && !p.touched && *s != p.last.Line {
		return p.refresh(*s)
	}
	// The watch began in Open, so it also reports an open right after the poll. It reports
	// our own opens of the slave too, and those of second apps. So after each report the
	// loop in Read polls again, and only the poll decides.
	return Event{}, p.watch.await()
}

func (p *PTY) attach() (Event, error) {
	event := p.last
	p.noBytesYet = true
	p.watch.catchUp() // order gets the slave only once the open is reported
	if err := p.control(func(fd int) error {
		p.order.begin(fd, p.path, callSet)
		defer p.order.settle(fd, &p.modes)
		return p.snapshot(fd, &event)
	}); err != nil {
		return Event{}, err
	}
	if event != p.last {
		p.touched = true
		p.explained.Store(true)
	}
	p.last = event
	p.attached = true
	p.modesSince = time.Now() // delays the repair: apps set their modes right after they open
	p.setOpened(true)
	event.What = Opened
	return event, nil
}

// usualFirst returns the call that most likely came first. Apps open, set, and then write. Later they
// write, drain, and then set; or they flush, set, and then write.
func (p *PTY) usualFirst() call {
	if p.noBytesYet || p.order.since.flushed {
		return callSet
	}
	return callWrite
}

// detach notes the last close. It drops the bytes that no app has read, so that the next app
// does not get them.
func (p *PTY) detach() (Event, error) {
	p.attached = false
	p.setOpened(false)
	if err := p.control(func(fd int) error { p.order.end(); return p.tidy(fd) }); err != nil {
		return Event{}, err
	}
	event := p.last
	event.What = Closed
	return event, nil
}

func (p *PTY) setOpened(is bool) {
	p.mu.Lock()
	p.opened.Store(is)
	p.mu.Unlock()
}

// readHeld returns first the bytes that were written before a change of settings, then the
// change.
func (p *PTY) readHeld(b []byte) (int, Event) {
	first := &p.heldEvents[0]
	if first.bytes > 0 {
		n := copy(b, p.held[:first.bytes])
		p.held = p.held[n:]
		first.bytes -= n
		return n, Event{}
	}
	event := first.event
	p.heldEvents = p.heldEvents[1:]
	if len(p.heldEvents) == 0 {
		p.held, p.heldEvents = nil, nil
	}
	return 0, event
}

// interpret interprets what one read of the master returned. The kernel puts a control byte in
// front.
func (p *PTY) interpret(b []byte, n int, err error) (int, Event, error) {
	switch {
	case errors.Is(err, unix.EIO):
		event, err := p.detach()
		return 0, event, err
	case errors.Is(err, ErrClosed):
		return 0, Event{}, ErrClosed
	case err != nil:
		return 0, Event{}, fmt.Errorf("read pseudoterminal: %w", err)
	case n == 0:
		return 0, Event{}, nil
	}
	if b[0] == unix.TIOCPKT_DATA {
		p.noBytesYet = false
		return copy(b, b[1:n]), Event{}, nil
	}
	event, err := p.report(b[0])
	return 0, event, err
}

// report handles a control byte. It returns purges and repeated settings at once. Changes of
// settings wait until Read has returned the bytes before them.
func (p *PTY) report(bits byte) (event Event, err error) {
	event = p.last
	if bits&unix.TIOCPKT_IOCTL != 0 {
		event, err = p.checkSettings(true)
	}
	event.What |= purges(bits)
	return event, err
}

// checkSettings reads the settings. If they have changed, it queues that after the bytes written
// before. isReported: the kernel has reported that they were set.
func (p *PTY) checkSettings(isReported bool) (Event, error) {
	var what What
	byApp := isReported && !p.explained.Swap(false)
	event := p.last // a purge comes before the change, so it has the old settings
	err := p.control(func(fd int) error {
		changed, err := p.noteSettings(fd, byApp)
		if !changed && !isReported {
			return err
		}
		defer p.order.settle(fd, &p.modes)
		first, doubt := p.order.cameFirst(fd)
		if doubt != nil && !p.noBytesYet && p.last.Line != event.Line && pollNow(fd)&unix.POLLIN != 0 {
			p.order.doubt.Store(&doubt)
		}
		switch {
		case changed && cmp.Or(first, p.usualFirst()) == callWrite:
			what, err = p.readQueued(fd)
			p.order.since = history{}
		case !changed && byApp:
			what = LineRepeated
		}
		return err
	})
	event.What = what
	return event, err
}

// readQueued reads all bytes that were queued when the kernel reported a change of settings. To
// count them (FIONREAD) is not enough: a worker of the kernel may not have moved the last of them
// to where they count. A read that finds nothing waits for that worker (n_tty_read).
func (p *PTY) readQueued(fd int) (purged What, err error) {
	var scratch [4096]byte
	for range maxReadQueued {
		n, err := unix.Read(fd, scratch[:])
		switch {
		case err == unix.EINTR:
		case err != nil || n <= 0:
			return purged, nil // EAGAIN, or EIO, which the next Read sees too
		case scratch[0] == unix.TIOCPKT_DATA:
			p.noBytesYet = false
			p.held = append(p.held, scratch[1:n]...)
			p.heldEvents[len(p.heldEvents)-1].bytes += n - 1
		default:
			purged |= purges(scratch[0])
			if scratch[0]&unix.TIOCPKT_IOCTL == 0 {
				continue
			}
			if _, err := p.noteSettings(fd, !p.explained.Swap(false)); err != nil {
				return purged, err
			}
		}
	}
	return purged, nil
}

// maxReadQueued bounds the reads of one collect, for an app that goes on writing. 16 reads of up to
// 4095 bytes are enough for what was queued before: the kernel queues about 20 KiB.
const maxReadQueued = 16

func purges(bits byte) What {
	var w What
	if bits&unix.TIOCPKT_FLUSHREAD != 0 {
		w |= PurgeInput
	}
	if bits&unix.TIOCPKT_FLUSHWRITE != 0 {
		w |= PurgeOutput
	}
	return w
}

// noteSettings reads the settings, and queues an event if they have changed. The first settings
// of an app count as a change, even if they are equal: the device may have had others.
func (p *PTY) noteSettings(fd int, byApp bool) (bool, error) {
	event := p.last
	if err := p.snapshot(fd, &event); err != nil || event == p.last && (p.touched || !byApp) {
		return false, err
	}
	p.last, p.touched = event, true
	event.What = LineChanged
	p.heldEvents = append(p.heldEvents, heldEvent{event: event})
	return true, nil
}
