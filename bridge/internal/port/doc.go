// Package port finds and opens the serial ports of this machine: the owner's
// side of a device.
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
// A Port has the tty open twice. Our own descriptor is non-blocking, so that
// reads and writes wait in the runtime's poller and Close unblocks them; all
// bytes and our ioctls go through it. The other is go.bug.st/serial's, which
// sets baud rate, data bits, parity and stop bits. Its order in Open matters:
//
//  1. Make sure that no other program has the tty. First /proc is searched, since an
//     open would raise DTR and RTS. Then comes our open, which fails with EBUSY if
//     another program has set TIOCEXCL. Then flock, and TIOCGEXCL, since an open by
//     root ignores TIOCEXCL.
//  2. the library's open; it sets raw mode and TIOCEXCL
//  3. by TCSETS2, what the library cannot do: HUPCL off, flow control, 1.5 stop bits,
//     INPCK off, VMIN and VTIME
//  4. DTR and RTS, only now, because Linux raises both at every open
//  5. RS-485 mode, if wanted
//  6. low latency: ASYNC_LOW_LATENCY, else the FTDI driver's timer in sysfs
//
// DTR and RTS change together, by one TIOCMSET, which the USB drivers send as one
// control transfer. Some boards derive reset and boot mode from the difference of the
// two lines (ESP boards, Sonoff's Dongle-P): they run while both are alike. After an
// open both are on. To switch both off one after the other would pass through a state
// that resets the board, in either order. A board that needs an order has a reset
// recipe.
//
// The library clears O_NONBLOCK of its own descriptor, and ends readers in an unsafe
// way. Neither matters, because nothing reads from that descriptor. Its Break can't be
// interrupted by a close; ours can.
//
// After a short read, the reader reads again before it waits. Otherwise bytes would stay in the tty
// once another program has run "stty min 100" or "stty icanon".
//
// # Pseudoterminals
//
// Any tty can be a port, also a PTY slave. A PTY has no modem lines, framing or low
// latency: those ioctls return ENOTTY or do nothing, and Open goes on. On a PTY only
// flock excludes others. TIOCEXCL is removed there, because it lasts as long as the
// master: after an agent was killed, the next could never open the PTY.
//
// # Goroutines
//
// One goroutine may Read and others write; Close ends them. WatchModem starts one more
// while it runs. That one has a thread of its own, which waits in TIOCMIWAIT. Only a
// signal can end this wait while the tty is open. A close can't: it waits for the call to
// return. Go's signals can't either: Go installs its handlers so that the kernel restarts
// interrupted calls. So interrupt_linux.go changes that for one real-time signal, and
// sends it to the thread when the watch ends. Where that fails, the lines are read every
// 100 ms instead. Drain waits for the chip on such a thread too.
//
// # Other systems
//
// macOS and FreeBSD have the same Port, without steps 5 and 6 and without the search of /proc. They
// poll the modem lines, and know a port only by its path. Windows has a Port of its own.
//
// References: ioctl_tty(2), termios(3), Documentation/ABI/testing/sysfs-tty,
// drivers/tty/tty_port.c (tty_port_block_til_ready raises DTR and RTS).
package port
