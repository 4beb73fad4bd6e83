package lifecycle

import (
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// MinAttempt is the least time that a queued program gets to reach the device. With only the rest of their time, programs
// that follow each other closely might never get a session.
const MinAttempt = 3 * time.Second

// LeaveAttempt shortens the time that a program has spent in a queue, so that it gets MinAttempt unless it has expired.
func LeaveAttempt(queued time.Duration) time.Duration {
	if queued >= session.ExitWait {
		return queued
	}
	return min(queued, session.ExitWait-MinAttempt)
}

// Exit holds the facts that count once the program has closed its port.
type Exit struct {
	Rule ExitRule
	// Queued is how long the program had waited when the use began: behind earlier programs, or in the previous process.
	// Config.Waited is the part of it that also counts for an open program.
	Queued time.Duration
}

// LastBytesLost says that the use has ended, and that bytes of closed programs have not reached the device.
type LastBytesLost struct {
	// HasReplyReader is the result of ExitRule.HasReplyReader for any of them.
	HasReplyReader bool
}

func (LastBytesLost) isEvent() {}

// hasClosed reports whether only the program's last bytes remain, even if some of them are unread.
func (m *Machine) hasClosed() bool { return m.config.HasClosed || m.closing.isClosed }

// isUnserved reports whether the program has closed before its first session. Otherwise its bytes wait for the hold
// time, unless they are for a printer that was off.
func (m *Machine) isUnserved() bool { return m.hasClosed() && !m.hadSession }

// isCutShort reports whether the program is unserved, and may get less time than an open one.
func (m *Machine) isCutShort() bool { return m.isUnserved() && m.config.OutlastsExitWait }

// allowance returns how long the use may be without a stream.
func (m *Machine) allowance(now time.Duration, e Ready) time.Duration {
	switch {
	case m.isInLongWait:
		return e.Hold
	case m.bytesHaveExpired:
		return 0
	case m.isUnserved():
		alsoQueued := e.Exit.Queued - m.config.Waited
		return max(0, e.Exit.Rule.TryUntil(now+e.Exit.Queued)-alsoQueued)
	}
	return e.Hold
}

// haveBytesExpired reports whether the offered session must not deliver the bytes of a closed program.
func (m *Machine) haveBytesExpired(now time.Duration, e Offered) bool {
	switch rule := e.Exit.Rule; {
	case m.isInLongWait || !m.hasClosed():
		return false
	case !m.hadSession:
		return rule.HasExpired(now + e.Exit.Queued)
	default:
		return rule.IsPrinter && rule.Present > 0 && e.Outage >= max(rule.Wait, rule.Present)
	}
}

// sparesPort reports whether the end of a closed program's time must not hang up its port. The next program may be
// entitled to more time, or may have lost nothing, as after "stty -F PORT raw; cat PORT".
func (m *Machine) sparesPort() bool {
	if m.isUnserved() {
		return m.isCutShort() || (m.config.Hangup == HangupAuto && m.config.IsPTY)
	}
	return m.hasClosed()
}

// lastBytesLost hangs a reply reader up. Its script may then run again, and repeat the command.
func (m *Machine) lastBytesLost(e LastBytesLost) Decision {
	if e.HasReplyReader && m.config.Hangup != HangupNever {
		return hangUp(ReplyLost)
	}
	return Decision{}
}
