// Package pty creates the pseudoterminals through which local programs use a remote serial device. A
// symbolic link gives each terminal a stable path. Every byte passes unchanged, unless a program asks
// for line mode. The caller receives an event when a program opens, closes or flushes the terminal, or
// changes its line settings.
//
// The package knows nothing about sessions. It stores no data, and makes no decisions about the device.
//
// # How the package detects what programs do
//
// The package holds the master, which is non-blocking and in packet mode. In that mode each read begins
// with a control byte. 0x00 precedes data, and any other value is a status report, or "report" for
// short. The package holds the slave for the purposes described under "Order" and "Immediate reopen", and
// closes it whenever a program's close is the latest event.
//
//	first open      inotify IN_OPEN on /dev/pts/N, then poll(2) without POLLHUP     Opened
//	write           master gives 0x00 and the bytes                                 n > 0
//	tcsetattr       master gives 0x40; TCGETS2 shows new settings                   LineChanged
//	same tcsetattr  master gives 0x40; TCGETS2 shows the same settings              LineRepeated
//	tcflush         master gives 0x01, 0x02                                         PurgeInput, PurgeOutput
//	last close      master gives EIO, after everything else was read                Closed
//
// The kernel returns EIO only when the master's queue is empty, so Closed comes after the last byte. No
// event depends on PTY.Opens, since inotify can lose events. If one program closes the terminal and
// another opens it before Read has run, Read reports neither.
//
// # Immediate reopen
//
// The package then still discards the unread input, as a serial port does, if inotify has counted only one handle at a
// time. Each write to the master handles pending events first, so nothing that is written after the reopen is discarded.
// The count never causes Closed, because a false close would reset a board.
//
// # Untouched terminals
//
// A terminal is untouched until a program calls tcsetattr, with any values. Until then its settings are
// only information for programs, and Show may replace them while no program has the terminal open.
//
// # Repair
//
// With EXTPROC set, the kernel does not interpret XON, XOFF and other special bytes, and it reports
// every tcsetattr. Some programs clear that bit (c_lflag = 0). The kernel reports this change, but no
// later ones. So the package sets the bit again. This is called repairing the modes (the termios
// structure).
//
// A repair must read all the modes and write them all back, which undoes any change that a program makes
// in between. For example, node-serialport clears the bit and sets the baud rate a few microseconds
// later. So the repair waits until the modes have been unchanged for repairDelay. Until then, Read polls
// the settings. The repair happens earlier only if the program would otherwise receive different input.
//
// A repair takes about a microsecond. If a program changes the modes within that time, its change is
// still lost. TIOCSLCKTRMIOS could lock the bit, but it needs CAP_SYS_ADMIN and makes "stty sane" fail.
//
// # Line mode
//
// EXTPROC also turns off line editing, echo and the mapping of CR and NL. So while a program has set
// ICANON, ECHO, ICRNL, INLCR or IGNCR, the repair clears EXTPROC instead. So it does for ISIG on a controlling
// terminal. The kernel then reports no tcsetattr. The package reads the modes before it passes bytes in either
// direction, and every lineModePoll.
//
// # Line disciplines
//
// A serial port returns to N_TTY at its last close, whereas a pseudoterminal keeps its discipline as long as the
// master is open. So the package restores N_TTY. It never reads from a slave with another discipline, because such a
// read can block despite O_NONBLOCK.
//
// # Parity
//
// The kernel sets CS8 and clears PARENB at each tcsetattr. Debian's C library then fails the call with
// EINVAL, unless it has changed something else. So if the device has parity or fewer data bits, the
// package clears CLOCAL while the terminal is closed. That bit has no effect on a pseudoterminal, and
// nearly all programs set it.
//
// # Order
//
// The kernel delivers a report ahead of bytes that were written earlier, and does not say which bytes
// those are. So while a program has the terminal open, a recorder notes whether a write or a tcsetattr
// came first since Read last emptied the master. Read then returns LineChanged either after all queued
// bytes or before all of them. If a program writes, changes the settings and writes again before Read
// has run, all those bytes count as written before the change. The recorder adds 2 to 6 % to a round
// trip.
//
// The recorder outlasts a close by lingerTime, for the first calls after a reopen.
//
// A recorder needs an inotify instance. It also needs the slave, to distinguish a tcsetattr from a flush
// and to detect a tcsetattr without EXTPROC; see heldSlave. If the order is unknown, Read guesses. It
// returns LineChanged before the queued bytes if they are the first since Opened, or if the program has
// also flushed. Otherwise it returns LineChanged after them.
//
// Read returns a purge event before the queued bytes. So bytes that a program wrote after its flush are
// never dropped. If the recorder shows that the queued bytes came first, Event.Flushed counts them.
//
// # Exclusive terminals
//
// On a serial port, TIOCEXCL ends with the last close. On a pseudoterminal it lasts as long as the
// master is open, so the package clears it. That needs CAP_SYS_ADMIN; without it, Read returns
// ErrExclusive.
//
// # Stale links
//
// A killed process leaves its link behind, because Linux cannot tie a link to a process. So a terminal
// with a link gets a high number that other programs rarely reach (see firstHighNumber), and the next
// process calls Link.RemoveStale.
//
// # Goroutines
//
// All terminals share one goroutine that reads inotify, and each terminal has a timer that clears
// CLOCAL. The caller calls Read in a loop from one goroutine, and may write from any goroutine. Close
// ends all of these.
//
// References: ioctl_tty(2) (TIOCPKT, TCGETS2, TIOCGPTPEER),
// termios(3) (EXTPROC), pty(7), inotify(7).
package pty
