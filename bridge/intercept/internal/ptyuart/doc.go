// Package ptyuart makes a PTY act as the UART of a remote device. A PTY has no parity, no modem lines
// and no break, so this package handles those ioctls itself. Package seccomp intercepts them.
//
//	TCGETS, TCSETS and their variants   the PTY keeps the modes; the package keeps data bits and parity
//	TIOCMGET, TIOCMSET, -BIS, -BIC      modem lines
//	TIOCMIWAIT, TIOCGICOUNT             changes of the inputs, as the owner reports them
//	TCSBRK, TCSBRKP, TIOCSBRK, -CBRK    drain and break
//	TCFLSH                              the PTY, the session and the device's driver
//	TIOCGSERIAL, TIOCSSERIAL            a custom divisor; the owner has set low latency already
//	TIOCEXCL                            accepted but ignored: on a PTY it would outlast the last close
//
// The kernel executes all other ioctls, and the PTY keeps its own line discipline.
//
// # Order
//
// An ioctl that changes something first forwards all earlier opens, closes and bytes (catchUp). It then
// waits for the owner, so that a refusal can be returned as the ioctl's error. Bytes keep flowing
// meanwhile. Changes of settings and modem lines do not wait forever behind bytes that the device is not
// accepting (sendAndWaitUnlessStalled).
//
// # Hang-ups
//
// Without root, the only way to hang up a PTY is to close its master, and that PTY can then never be
// opened again. So a Port has a symbolic link, and replaces the terminal behind it:
//
//	the carrier drops, without CLOCAL   a new terminal immediately, with the same connection and modes
//	the Use ends                        a locked PTY, until a new connection has the device
//
// The link always points to one of the Port's own PTYs, so it can never lead to an unrelated terminal. If a
// program has not opened the new terminal 20 s after the device's return, the Port reports it to the agent.
//
// With use.HangupNever, the Use outlasts an outage. Writes are then discarded, a drain succeeds, and the modem
// inputs keep their last state.
//
// # Signals
//
// The work of an ioctl runs as a task, which continues if a signal interrupts the call. If the same
// thread then repeats the call, it gets the result of that task.
//
// # Goroutines
//
// A Port has one goroutine that replaces terminals and connections, and one that watches stranded
// programs. A connection has the goroutines of its Use. A terminal has one for the master, one for opens
// and closes, and short-lived ones for each ioctl. Close waits for them all.
package ptyuart
