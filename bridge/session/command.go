package session

import "time"

// TransferSize is the size from which a command is a transfer, in bytes.
const TransferSize = 1024

// WriteAge holds the age and the outage age of a program's bytes. Package bridge/internal/stream/age defines both.
type WriteAge struct {
	// The bytes were written between AtMost and AtLeast ago. The two differ for bytes from a kernel buffer.
	AtMost, AtLeast time.Duration
	// OutageAge counts if the session has no dates.
	OutageAge time.Duration
}

// origin describes where a write stands among its program's commands. The zero value is a write that has just been
// made, and of which nothing else is known.
type origin struct {
	age        time.Duration
	outageAge  time.Duration
	begins     bool // the write begins a command
	continues  bool // the write belongs to the same command as the previous one
	isTransfer bool
}

// command is the latest command of a program: writes at most BurstPause apart, for at most MaxBurst. Writes that
// may have been that close together count as one command too, such as those that are found in a kernel buffer.
type command struct {
	size      int           // 0 before the first command
	began     time.Duration // the earliest time of its first write
	lastWrite time.Duration // the latest time of its last write
	closesAt  time.Duration // a write that was certainly made after this time begins a new command
	// Until this time, a pause that may be the reader's own delay does not end the command.
	doubtsUntil time.Duration
	isTransfer  bool
	isLost      bool // its start was dropped before this session began
}

// add records a write of n bytes that was made between the times earliest and latest.
func (c *command) add(n int, earliest, latest time.Duration) origin {
	mayFollowPause := latest-c.lastWrite > BurstPause
	isFromSameBuffer := latest-earliest > BurstPause && earliest-c.began <= MaxBurst
	isInDoubt := mayFollowPause && latest <= c.doubtsUntil
	isOpen := c.size > 0 && earliest-c.lastWrite <= BurstPause && earliest <= c.closesAt
	continues := isOpen && (!mayFollowPause || isInDoubt || isFromSameBuffer)

	switch {
	case !continues:
		*c = command{began: earliest, closesAt: latest + MaxBurst, doubtsUntil: latest + MaxBurst}
	case isFromSameBuffer: // its last bytes may be the start of a command that the program is still writing
		c.closesAt = latest + MaxBurst
		c.doubtsUntil = c.closesAt
	case isInDoubt: // so may these
		c.closesAt = latest + MaxBurst
	}

	c.lastWrite = latest
	c.size = min(c.size+n, TransferSize)
	c.isTransfer = c.isTransfer || c.size == TransferSize
	return origin{begins: !continues, continues: continues, isTransfer: c.isTransfer}
}

// shift moves the command into the past, after a suspend.
func (c *command) shift(d time.Duration) {
	c.began -= d
	c.lastWrite -= d
	c.closesAt -= d
	c.doubtsUntil -= d
}

// WriteCommand is like WriteWithin, for the bytes of a program. It groups them into commands, which a session with
// dates delivers in time or not at all.
func (e *End) WriteCommand(now time.Duration, p []byte, ageLimit time.Duration, age WriteAge) int {
	n := min(len(p), e.Room())
	if n == 0 {
		return 0
	}

	// A program that uploads in small writes is slowed down by the full window, so its later commands stay small.
	continuesTransfer := e.command.isTransfer && e.out.buffered() >= DefaultWindow/2
	from := e.command.add(n, now-age.AtMost, now-age.AtLeast)
	if continuesTransfer {
		from.isTransfer = true
		e.command.isTransfer = true
	}

	from.outageAge = age.OutageAge
	from.age = max(1, age.AtMost) // see burst.writtenAt
	if e.command.isLost {
		from.age = oldestDate
	}

	e.stop.noteWrite(e.out.end, from)
	return e.writeAged(now, p[:n], ageLimit, from)
}

// DiscardCommand records that the caller has dropped n bytes in place of a call of WriteCommand. The rest of their
// command then counts as too old.
func (e *End) DiscardCommand(now time.Duration, n int, age WriteAge) {
	e.command.add(n, now-age.AtMost, now-age.AtLeast)
	e.command.isLost = true
}

// Follow makes the End of a new session continue the last command of the previous one, whose clock reads previousNow.
// isLost means that the previous session has lost bytes.
func (e *End) Follow(now time.Duration, previous *End, previousNow time.Duration, isLost bool) {
	e.command = previous.command
	e.command.shift(previousNow - now)
	e.command.isLost = e.command.isLost || isLost
}
