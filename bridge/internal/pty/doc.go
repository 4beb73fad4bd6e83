// Package pty makes pseudoterminals, through which apps on a consumer use a remote
// serial device. Their path stays the same. Every byte passes unchanged, unless an app asks
// for line mode. The caller learns when an app opens, closes, flushes, or changes the line settings.
//
// The package knows nothing of sessions: it keeps no bytes, and decides nothing about
// the device.
//
// # How the package notices what apps do
//
// The package holds the master (non-blocking, in packet mode). It holds the slave only for "Order"
// below, and gives it up at each close by an app.
//
//	first app opens    inotify IN_OPEN on /dev/pts/N, then poll(2) without POLLHUP     Opened
//	app writes         master gives 0x00 and the bytes                                 n > 0
//	app sets termios   master gives 0x40; the settings are read by TCGETS2             LineChanged
//	app sets it again  master gives 0x40; the settings are the same                    LineRepeated
//	app flushes        master gives 0x01, 0x02                                         PurgeInput, PurgeOutput
//	last app closes    master gives EIO, after everything else was read                Closed
//
// The kernel gives EIO only when the master's queue is empty. So Closed comes after the
// last byte. No event depends on PTY.Opens, since inotify can lose events.
// If one app closes, and another opens before Read has run, the package does not
// notice either.
//
// # Untouched terminals
//
// A terminal is untouched until an app calls tcsetattr, with whatever values. Until then its
// settings only inform apps, and Show may replace them while no app has it open.
//
// # Repair
//
// With EXTPROC the kernel does not act on XON, XOFF and other bytes, and reports every
// tcsetattr. Some apps clear that bit (c_lflag = 0). The kernel reports this change, but
// no later one. So the package sets the bit again: it repairs the modes.
//
// A repair must read all modes and write all of them back. That undoes a change which an
// app makes in between. node-serialport clears the bit, and sets the baud rate some
// microseconds later. So the repair waits until the modes have stayed the same for
// repairDelay. Until then Read looks at the settings itself. The repair comes earlier only
// if it makes a difference for bytes that are written to the app.
//
// A repair takes about a microsecond. If an app changes the modes in that time, the change
// is still lost. TIOCSLCKTRMIOS could lock the bit, but it needs CAP_SYS_ADMIN and makes
// "stty sane" fail.
//
// # Line mode
//
// EXTPROC also turns off line editing, echo and the mapping of CR and NL. So while an app has
// set ICANON, ECHO, ICRNL, INLCR or IGNCR, the repair clears EXTPROC instead. The kernel then
// reports no tcsetattr. The package reads the modes before it passes bytes in either direction,
// and every lineModePoll.
//
// # Parity
//
// The kernel sets CS8 and clears PARENB at each tcsetattr. Debian's C library then fails the
// call with EINVAL, unless it has changed something else. So if the device has parity or fewer
// data bits, the package clears CLOCAL while the terminal is closed. That bit has no effect on a
// pseudoterminal, and nearly all apps set it.
//
// # Order
//
// The kernel gives a report before bytes that were written earlier, and does not say which bytes
// these are. So while an app has the terminal open, a recorder notes whether a write or a tcsetattr
// came first since Read last emptied the master. LineChanged then comes after all queued bytes, or
// before all of them. If an app writes, sets and writes again before Read has run, all these bytes
// count as written before the change. The recorder costs 2 to 6 % of a round trip.
//
// A recorder needs an inotify instance. To tell a tcsetattr from a flush, and to see one without
// EXTPROC, it also needs the slave; see heldSlave. Where the order is not known, LineChanged comes
// before the first bytes after Opened, and after later ones unless the app has flushed too.
//
// A purge comes before queued bytes. So bytes that an app wrote after its flush are never dropped.
//
// # Exclusive terminals
//
// TIOCEXCL of a serial port ends with its last close, but that of a pseudoterminal lasts as long as
// the master. The package clears it. Without CAP_SYS_ADMIN it can't, and Read returns ErrExclusive.
//
// # Stale links
//
// A killed process leaves its link, and Linux has no way to tie a link to a process. So a
// terminal with a link gets a number that other programs rarely reach (see firstHighNumber), and
// the next process calls Link.RemoveStale.
//
// # Goroutines
//
// All terminals share one that reads inotify, and each has a timer for CLOCAL. One goroutine of
// the caller calls Read in a loop; any may write. Close ends all of them.
//
// References: ioctl_tty(2) (TIOCPKT, TCGETS2, TIOCGPTPEER),
// termios(3) (EXTPROC), pty(7), inotify(7).
package pty
