// Package ptyuart makes a PTY act as the UART of a remote device. A PTY has no parity, no modem
// lines and no break, so the package answers those ioctls itself. Package seccomp delivers them.
//
//	TCGETS, TCSETS and their variants   the PTY keeps the modes; the package keeps data bits and parity
//	TIOCMGET, TIOCMSET, -BIS, -BIC      modem lines
//	TIOCMIWAIT, TIOCGICOUNT             changes of the inputs, as the owner reports them
//	TCSBRK, TCSBRKP, TIOCSBRK, -CBRK    drain and break
//	TCFLSH                              the PTY, the session and the device's driver
//	TIOCGSERIAL, TIOCSSERIAL            a custom divisor; the owner has set low latency already
//	TIOCEXCL                            accepted: on a PTY it would outlast the last close
//
// The kernel carries out all other calls, and the line discipline is the PTY's own.
//
// # Order
//
// A call that acts first passes on all opens, closes and bytes before it (catchUp). It then waits
// for the owner, so that a refusal is the call's error. Bytes keep flowing meanwhile. Settings and
// modem lines do not wait for ever behind bytes that the device does not take (askUnlessStalled).
//
// # Hang-ups
//
// Without root, the only way to hang a PTY up is to close its master, and then nobody can open it
// again. So a Port has a link, and a terminal behind it that it replaces:
//
//	the carrier drops, without CLOCAL   the next terminal at once, with the same connection and modes
//	the use is over                     a locked PTY, until a new connection has the device
//
// The link always leads to a PTY of the Port, so no other terminal can get its path.
//
// # Signals
//
// What a call does is a job, which runs on when a signal interrupts the call. If the same thread
// then makes the same call, it gets the result of that job.
//
// # Goroutines
//
// A Port has one that replaces terminals and connections. A connection has those of its use. A terminal
// has one for the master and one for opens, and short ones for each call. Close joins them all.
package ptyuart
