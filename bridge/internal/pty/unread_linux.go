package pty

import "golang.org/x/sys/unix"

// Unread returns how many bytes wait for the app. isBusy says that the app may have written or flushed
// before that, and the caller of Read has not dealt with it yet. Without isSeen nothing is known: the
// package does not hold the slave, or the app's modes hide single bytes from it.
func (p *PTY) Unread() (n int, isBusy, isKnown bool) {
	p.order.slave.with(func(slave int) { n, isKnown = unreadOf(slave) })
	_ = p.control(func(master int) error { // fails only after Close
		isBusy = pollNow(master)&(unix.POLLIN|unix.POLLPRI) != 0
		return nil
	})
	return n, isBusy || p.isReading.Load(), isKnown
}

// TakeBack removes the bytes that wait for the app, and returns their number. A flush would look like the
// app's own.
func (p *PTY) TakeBack() (n int) {
	p.order.slave.with(func(slave int) { n = takeBack(slave) })
	return n
}

// Opens returns how often apps have the terminal open. It is a hint, and lags.
func (p *PTY) Opens() int {
	n := int(p.opens.Load())
	if isHeld, _ := p.order.slave.state(); isHeld {
		n--
	}
	return max(n, p.holders.cachedCount(p.path))
}

// Unread is PTY.Unread. The caller knows whether it has dealt with all that it has read from Master.
func (b *Bare) Unread() (n int, isBusy, isKnown bool) {
	_ = b.Slave.Control(func(slave uintptr) { n, isKnown = unreadOf(int(slave)) })
	_ = b.Master.Control(func(master uintptr) { isBusy = pollNow(int(master))&unix.POLLIN != 0 })
	return n, isBusy, isKnown
}

// TakeBack is PTY.TakeBack.
func (b *Bare) TakeBack() (n int) {
	_ = b.Slave.Control(func(slave uintptr) { n = takeBack(int(slave)) })
	return n
}

func unreadOf(slave int) (n int, isKnown bool) {
	modes, err := unix.IoctlGetTermios(slave, unix.TCGETS2)
	if err != nil || modes.Lflag&unix.ICANON != 0 || modes.Cc[unix.VMIN] > 1 {
		return 0, false
	}
	pollNow(slave) // waits for the kernel's worker, which moves written bytes to where they count
	count, err := unix.IoctlGetUint32(slave, unix.TIOCINQ)
	return int(count), err == nil
}

// takeBack reads a slave that does not block. While the app is in a read, the bytes are the app's.
func takeBack(slave int) int {
	var scratch [4096]byte
	for {
		if n, err := unix.Read(slave, scratch[:]); err != unix.EINTR {
			return max(n, 0)
		}
	}
}
