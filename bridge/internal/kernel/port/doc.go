// Package port finds and opens the serial ports of this host: the owner's side of a device.
//
// It knows nothing of sessions: it only reads and writes bytes. It is the only package
// that imports go.bug.st/serial.
//
// # Discovery
//
// Discover reads sysfs and opens nothing: opening a tty raises its DTR and RTS lines,
// which may reset the device, or disturb a console. Host adds the device nodes, the USB buses and
// the sticks that have no tty.
//
// # Two descriptors
//
// A Port has the tty open twice. Our own descriptor is non-blocking, so that reads and writes wait in
// the runtime's poller and Close unblocks them. All bytes and our ioctls go through it. The second
// descriptor belongs to go.bug.st/serial, which sets baud rate, data bits, parity and stop bits. The
// order of the steps in Open matters:
//
//  1. Make sure that no other program has the tty. First /proc is searched, since an
//     open would raise DTR and RTS. Then comes our open, which fails with EBUSY if
//     another program has set TIOCEXCL. Then flock, and TIOCGEXCL, since an open by
//     root ignores TIOCEXCL.
//  2. Open the tty with the library, which sets raw mode and TIOCEXCL.
//  3. Use TCSETS2 for what the library cannot set: HUPCL off, flow control, 1.5 stop bits,
//     INPCK off, VMIN and VTIME.
//  4. Set DTR and RTS. This must come after both opens, because Linux raises them at every open.
//  5. Set RS-485 mode, if it is configured.
//  6. Enable low latency with ASYNC_LOW_LATENCY, or else with the FTDI driver's timer in sysfs.
//
// DTR and RTS change together, with a single TIOCMSET, which the USB drivers send as one control
// transfer. Some boards derive reset and boot mode from the difference of the two lines (ESP boards,
// Sonoff's Dongle-P). They run while both lines have the same state. After an open, both are on.
// Switching them off one after the other, in either order, would pass through a state that resets the
// board. A board that needs a particular order has a reset recipe.
//
// The library clears O_NONBLOCK on its own descriptor, and stops readers in an unsafe way. Neither
// matters, because nothing reads from that descriptor. A close cannot interrupt the library's Break, but
// it can interrupt ours.
//
// After a short read, the reader reads again before it waits. Otherwise bytes would stay in the tty
// once another program has run "stty min 100" or "stty icanon".
//
// # Pseudoterminals
//
// Any tty can be a port, including a PTY slave. A PTY has no modem lines, framing or low latency. Those
// ioctls return ENOTTY or do nothing, and Open continues. On a PTY, only flock keeps other programs out.
// Open clears TIOCEXCL there, because the flag lasts as long as the master. After an agent was killed,
// the next agent could otherwise never open the PTY. With XON/XOFF, the package supplies the output queue
// that a PTY lacks (pty_queue_unix.go).
//
// # Goroutines
//
// One goroutine may Read while others write. Close unblocks them all.
//
// WatchModem runs one more goroutine, which waits in TIOCMIWAIT on its own thread. Only a signal can end
// this wait while the tty is open. A close cannot, because it waits for the call to return. Signals
// normally cannot either, because Go installs its handlers so that the kernel restarts interrupted
// calls. So interrupt_linux.go changes that for one real-time signal, and sends this signal to the
// thread when the watch ends. Where that fails, the lines are polled every 100 ms instead. Drain uses
// such a thread too, to wait for the chip.
//
// # Other systems
//
// macOS and FreeBSD use the same Port, without steps 5 and 6 and without the search of /proc. They poll
// the modem lines, and identify a port only by its path. Windows has a separate implementation.
//
// References: ioctl_tty(2), termios(3), Documentation/ABI/testing/sysfs-tty,
// drivers/tty/tty_port.c (tty_port_block_til_ready raises DTR and RTS).
package port
