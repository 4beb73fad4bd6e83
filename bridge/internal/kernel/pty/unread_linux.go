package pty

import "golang.org/x/sys/unix"

// Unread returns the number of bytes that the program has not read yet.
//
// isBusy is true if the program may have written or flushed earlier, and the caller of Read has not
// handled that yet. isKnown is false if the number cannot be determined: either the package does not
// hold the slave, or the program's modes (ICANON, or VMIN above 1) hide single bytes from the program.
func (p *PTY) Unread() (n int, isBusy, isKnown bool) {
	p.order.slave.with(func(slave int) { n, isKnown = unreadOf(slave) })
	_ = p.control(func(master int) error { // fails only after Close
		isBusy = pollNow(master)&(unix.POLLIN|unix.POLLPRI) != 0
		return nil
	})
	return n, isBusy || p.isReading.Load(), isKnown
}

// Confirm records, for IsDrained, that the caller has received n bytes from Read.
func (p *PTY) Confirm(n int) { p.unconfirmed.Add(-int64(n)) }

// IsDrained reports whether all bytes that programs have written were read and passed to Confirm. It may be false
// while only an event is pending.
func (p *PTY) IsDrained() bool {
	hasQueued := false
	_ = p.control(func(master int) error { // fails only after Close
		hasQueued = pollNow(master)&unix.POLLIN != 0
		return nil
	})
	return !hasQueued && p.unconfirmed.Load() == 0
}

// DiscardWritten drops the bytes that programs have written and that are still in the kernel, and returns their
// number. It also drops pending events, so call it only just before Close.
func (p *PTY) DiscardWritten() (total int) {
	_ = p.control(func(master int) error { // fails only after Close
		var scratch [4096]byte
		for range 2 * maxReadQueued {
			n, err := unix.Read(master, scratch[:])
			if err != nil || n == 0 {
				break
			}
			total += n - 1 // each read begins with a control byte
		}
		return nil
	})
	return total
}

// TakeBack removes the bytes that the program has not read yet, and returns their number. It reads them
// from the slave, because Read would mistake a flush for the program's own.
func (p *PTY) TakeBack() (n int) {
	p.order.slave.with(func(slave int) { n = takeBack(slave) })
	return n
}

// Opens estimates how many times programs currently have the terminal open. The value is only a hint,
// and may be out of date.
func (p *PTY) Opens() int {
	programs, _ := p.opens.state()
	return max(programs, p.holders.cachedCount(p.path))
}

// Unread is like PTY.Unread. But isBusy covers only bytes that are still queued in Master, so the caller
// must account for bytes that it has read and not yet handled.
func (b *Bare) Unread() (n int, isBusy, isKnown bool) {
	_ = b.Slave.Control(func(slave uintptr) { n, isKnown = unreadOf(int(slave)) })
	_ = b.Master.Control(func(master uintptr) { isBusy = pollNow(int(master))&unix.POLLIN != 0 })
	return n, isBusy, isKnown
}

// IsDrained reports whether Master has no bytes to read.
func (b *Bare) IsDrained() bool {
	hasQueued := false
	_ = b.Master.Control(func(master uintptr) { hasQueued = pollNow(int(master))&unix.POLLIN != 0 })
	return !hasQueued
}

// TakeBack is like PTY.TakeBack.
func (b *Bare) TakeBack() (n int) {
	_ = b.Slave.Control(func(slave uintptr) { n = takeBack(int(slave)) })
	return n
}

func unreadOf(slave int) (n int, isKnown bool) {
	modes, err := unix.IoctlGetTermios(slave, unix.TCGETS2)
	if err != nil || modes.Lflag&unix.ICANON != 0 || modes.Cc[unix.VMIN] > 1 {
		return 0, false
	}
	// Polling waits for the kernel worker that moves written bytes into the buffer that TIOCINQ counts.
	pollNow(slave)
	count, err := unix.IoctlGetUint32(slave, unix.TIOCINQ)
	return int(count), err == nil
}

// takeBack discards the input of a non-blocking slave, and returns the number of bytes. If the program
// is inside a read call, the program gets the bytes instead.
func takeBack(slave int) int {
	if !mayRead(slave) {
		return 0
	}

	var scratch [4096]byte
	for {
		if n, err := unix.Read(slave, scratch[:]); err != unix.EINTR {
			return max(n, 0)
		}
	}
}

// discardUnread drops all input of a non-blocking slave. It reads the bytes, because a flush would empty only one of the
// kernel's two buffers. With ICANON, however, a read returns only one complete line. If mayFlush is true, discardUnread
// then also flushes before each read and after the last one, and reports that it has.
func discardUnread(slave int, mayFlush bool) (hasFlushed bool) {
	if !mayRead(slave) {
		return false
	}

	flush := func() {}
	if t, err := unix.IoctlGetTermios(slave, unix.TCGETS2); err == nil && t.Lflag&unix.ICANON != 0 && mayFlush {
		flush = func() { _ = unix.IoctlSetInt(slave, unix.TCFLSH, unix.TCIFLUSH) }
		hasFlushed = true
	}
	defer flush()

	var scratch [4096]byte
	// The kernel holds about 20 KiB. The loop is bounded in case a program opens the terminal in the
	// meantime and turns echo on.
	for range 64 {
		flush()
		// A read of 0 bytes does not end the loop: VEOF, or a VMIN of 0, can cause one.
		if _, err := unix.Read(slave, scratch[:]); err != nil && err != unix.EINTR {
			break
		}
	}
	return hasFlushed
}
