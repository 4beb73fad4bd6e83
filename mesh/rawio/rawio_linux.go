// Package rawio reads and writes descriptors in non-blocking mode, with less
// processor time than package os and package net: its system calls do not involve
// Go's scheduler, and a reader is woken only when there is something to read. The
// mesh uses it for its UDP socket, the bridge for its terminals.
//
// An ordinary system call informs the scheduler, so that another thread can go on
// if the call takes long. After a moment of idleness that also wakes the runtime's
// monitor thread, which then runs every 20 µs for a while. Serial bytes often come
// one by one, and then each hop pays for this. A call on a descriptor in
// non-blocking mode returns within microseconds, so the scheduler need not know.
//
// A net.UDPConn in its place costs delay, processor time and throughput;
// docs/performance.md has the figures.
package rawio

import "golang.org/x/sys/unix"

// Read is read(2) on a descriptor with O_NONBLOCK set. It returns EAGAIN if there is
// nothing to read, and never EINTR.
func Read(fd uintptr, b []byte) (int, error) { return call(unix.SYS_READ, fd, b) }

// Write is write(2) on a descriptor with O_NONBLOCK set. It returns EAGAIN if there is
// no room, and never EINTR.
func Write(fd uintptr, b []byte) (int, error) { return call(unix.SYS_WRITE, fd, b) }

func call(trap, fd uintptr, b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	for {
		n, errno := transfer(trap, fd, b)
		switch errno {
		case 0:
			return n, nil
		case unix.EINTR:
		case unix.EAGAIN:
			return 0, unix.EAGAIN // the constant: no allocation
		default:
			return 0, errno
		}
	}
}
