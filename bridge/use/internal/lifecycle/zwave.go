package lifecycle

import "github.com/serialspan/serialspan/bridge/session"

// ZWaveWait says how long a program that has not had a session waits for an absent Z-Wave stick.
//
// If Z-Wave JS is hung up while it starts, that driver fails, but still reopens the port a second later. It then keeps
// the port from its successor. A driver that has had its stick is running, so it recovers from a hang-up.
type ZWaveWait uint8

// The values of ZWaveWait.
const (
	ZWaveWaitsAsUsual ZWaveWait = iota // like the program of any other device
	ZWaveWaitsForHold                  // for the hold time, even with Config.FailFast
	ZWaveWaitsAlways                   // for the hold time, and then in a long wait
)

// awaitsZWave reports whether Config.ZWaveWait applies after the latest failure.
func (m *Machine) awaitsZWave() bool {
	return m.config.ZWaveWait != ZWaveWaitsAsUsual && m.isZWave && !m.hadSession && m.failure.isAbsence()
}

// isAbsence reports whether the attempt has failed because the device or its owner is not there. An owner that has
// just started may not have found its devices yet.
func (e Ended) isAbsence() bool {
	switch e.Cause {
	case Closed:
		return e.isClosedWith(session.CodeNotFound, session.CodeGone, session.CodeShuttingDown, session.CodeMoved, session.CodeWithdrawn)
	case Violation:
		return false
	}
	return true
}
