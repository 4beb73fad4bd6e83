package cable

import "github.com/serialspan/serialspan/bridge/line"

// disturb applies an external event to the model. A local port has no agent or network, so most events have no
// effect unless a row of the table applies.
func (m *Model) disturb(s Step) {
	switch s.Verb {
	case "root":
		m.isRoot = true
	case "start":
		m.running = true
		m.takePort()
	case "say":
		m.input = append(m.input, s.Argument)
	case "dcd":
		m.carrier = s.Argument == "on"
		if !m.carrier && m.IsOpen() && !m.clocal && !m.differs("carrier") {
			m.hungUp = true
			m.drive(0)
		}
	case "other":
		m.setByOther(s.Argument)
	case "restart", "kill":
		m.restart(s)
	case "replug":
		m.replug()
	case "outage":
		m.differs("outage")
	case "blackout":
		m.blackout()
	}
}

func (m *Model) blackout() {
	m.hungUp = m.differs("hold")
	m.isLate = m.differs("run-hold") || m.differs("new-pty") || m.differs("new-stick")
	m.endRunSession()
	if !m.differs("stays") {
		m.endSession()
	} else if m.mayBeKeyed(line.ModemOutputs) {
		m.mayDrive(0)
		m.mayRestore()
	}
}

// mayRestore models the next session of an open port, which may have to switch its outputs on again, one at a time.
func (m *Model) mayRestore() {
	for _, on := range []line.ModemLines{line.DTR, line.RTS, line.ModemOutputs} {
		if m.outputs&on == on {
			m.mayDrive(on)
		}
	}
}

func (m *Model) setByOther(text string) {
	wanted, _ := line.Parse(text)
	m.openAgain("other-open")
	m.inForce, m.instead = withBaud(wanted, CP2102N(wanted.Baud)), nil
	if !m.differs("shown") {
		m.shown = wanted
	}
}

func (m *Model) restart(s Step) {
	if s.Argument == "owner" {
		if s.Verb == "restart" {
			m.stopOwner()
		}
		m.reopenPort()
		return
	}
	m.isUnheld = m.IsOpen()
	m.hungUp = m.IsOpen() && m.differs("connection")
	if m.hungUp {
		m.endSession()
	}
	if s.Verb == "kill" && m.differs("new-stick") {
		m.hungUp, m.isLate = m.IsOpen(), true
		m.shown, m.inForce = FirstLine(), FirstLine()
	}
}

func (m *Model) replug() {
	wanted := m.outputs
	m.outputs, m.hasPort = 0, m.IsOpen()
	if !m.IsOpen() {
		return
	}
	if m.hungUp = !m.differs("replug"); m.hungUp {
		m.shown, m.inForce = FirstLine(), FirstLine()
		return
	}
	m.drive(line.ModemOutputs)
	m.drive(wanted)
}

// stopOwner models an orderly stop of the owner, which switches a keyed RTS off.
func (m *Model) stopOwner() {
	if !m.IsOpen() || !m.mayBeKeyed(line.RTS) {
		return
	}
	m.mayDrive(m.outputs &^ line.RTS)
	if m.outputs == line.ModemOutputs { // otherwise reopenPort expects this change anyway
		m.mayDrive(line.ModemOutputs)
	}
}

// reopenPort models a restarted owner reopening the port for an ongoing session.
func (m *Model) reopenPort() {
	if m.hasPort = m.IsOpen(); !m.hasPort && m.running {
		m.takePort()
	}
	if wanted := m.outputs; m.IsOpen() && wanted != line.ModemOutputs && m.differs("pulse") {
		m.drive(line.ModemOutputs)
		m.drive(wanted)
	}
}

// takePort models `serialspan run` opening the device before its program has opened the port.
func (m *Model) takePort() {
	if !m.hasPort && m.differs("run-pulse") {
		m.hasPort = true
		m.drive(line.ModemOutputs)
		m.drive(0)
	}
}
