package lifecycle

import (
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// Stakes says what a program stands to lose. With the zero value, HangupAuto acts like HangupOutage.
type Stakes struct {
	// IsHarmless says that the end of its session would cost the program nothing that it will not ask for again.
	IsHarmless bool
	// Lingers says that the owner may keep the session for session.Linger, with readings that the program wants.
	Lingers bool
	// IsGeneric says that a lookup has shown that the device is not a radio stick.
	IsGeneric bool
}

// Commanded says that a program whose port was kept after the hold time has written something that it will not repeat.
// The first such write gets a hold time of its own.
type Commanded struct{}

func (Commanded) isEvent() {}

// counted returns the stakes as far as they count for this program.
func (m *Machine) counted(stakes Stakes) Stakes {
	if !m.config.LossIsFatal() {
		return Stakes{}
	}
	return stakes
}

// keep decides whether the program keeps its port after the hold time. held is the time without a stream. A program
// whose device was taken or refused is hung up as usual, unless its port had been kept before that.
func (m *Machine) keep(held, allowed time.Duration, stakes Stakes) (d Decision, isKept bool) {
	switch stakes = m.counted(stakes); {
	case m.closing.isClosed, !m.isKept && !m.failure.isAbsence():
		return d, false
	case stakes.Lingers && held < session.Linger:
		m.isKept = true
		return m.connect(allowed), true
	case stakes.IsHarmless:
		m.isKept = true
		m.isInLongWait = true
		m.hasCommand = false
		return Decision{Action: StartOver}, true
	}
	return d, false
}

func (m *Machine) commanded(now time.Duration) {
	if m.isKept && !m.hasCommand {
		m.hasCommand = true
		m.isInLongWait = false
		m.holdBegan = now
	}
}

// awaitsGeneric reports whether a new client of a socket waits for an absent device, in spite of Config.FailFast. Many
// clients reconnect after an error or a timeout, but not after a clean end of the stream.
func (m *Machine) awaitsGeneric(e Ended) bool {
	stakes := m.counted(e.Stakes)
	return stakes.IsHarmless && stakes.IsGeneric && e.isAbsence()
}
