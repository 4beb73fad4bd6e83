package cable

import (
	"slices"
	"strconv"

	"github.com/serialspan/serialspan/bridge/line"
)

// FirstLine returns a port's initial line settings. They are Linux's default, and the device's rule uses them too.
func FirstLine() line.Settings { return line.Settings{Baud: 9600, DataBits: 8} }

// Model simulates a local CP2102N port on Linux. Each call to differs names a row of the table of known
// differences, and changes the behaviour if that row is enabled. With no rows, it is a plain local port.
type Model struct {
	// Trace is the expected activity at the device's UART.
	Trace Trace
	// Used lists the rows that have affected a result.
	Used []string

	rows []string

	running bool // the program is running
	opens   int
	hungUp  bool
	locked  bool
	clocal  bool
	isB0    bool
	shown   line.Settings   // the settings that the program reads back
	inForce line.Settings   // the UART's actual settings
	instead []line.Settings // acceptable alternatives to inForce
	outputs line.ModemLines
	carrier bool
	input   []string

	askedOn  line.ModemLines // the outputs that the program has switched on since its open, and so may have keyed
	mayBeOff bool            // the end of a session may have switched the outputs off

	isShared bool // the device's rule allows sharing
	isRoot   bool // the agents run with full root privileges
	hasPort  bool // the owner has the device's port open
	isUnheld bool // the agent may have no file descriptor for the open PTY
	isLate   bool // opens may fail for a while
}

// NewModel returns a model of an unopened port, with the given rows of the table enabled.
func NewModel(rows []string) *Model {
	return &Model{rows: rows, shown: FirstLine(), inForce: FirstLine(), carrier: true}
}

func (m *Model) differs(row string) bool {
	if !slices.Contains(m.rows, row) {
		return false
	}
	if !slices.Contains(m.Used, row) {
		m.Used = append(m.Used, row)
	}
	return true
}

// IsRunning reports whether the program is running.
func (m *Model) IsRunning() bool { return m.running }

// IsOpen reports whether the port is open and has not been hung up.
func (m *Model) IsOpen() bool { return m.opens > 0 && !m.hungUp }

// MayFailToOpen reports whether the next open may fail for a while.
func (m *Model) MayFailToOpen() bool { return m.isLate }

// Line returns the expected line settings of the UART, or the zero value if they are unspecified.
func (m *Model) Line() line.Settings {
	if !m.IsOpen() || m.isB0 || len(m.instead) > 0 {
		return line.Settings{}
	}
	return m.inForce
}

// Outputs returns the outputs that are on at the UART.
func (m *Model) Outputs() line.ModemLines { return m.outputs }

// View returns what the program must read back from its port.
func (m *Model) View() string {
	switch {
	case m.opens == 0:
		return Closed
	case m.hungUp:
		return HungUp
	}
	shown, on := m.shown, m.outputs
	if m.isB0 {
		shown.Baud = 0
	}
	if m.carrier && !m.differs("inputs") {
		on |= line.DCD
	}
	if m.differs("modem-lines") {
		return View(shown, "")
	}
	return View(shown, on.String())
}

// Do applies a burst, and returns the expected result of each call. isSent reports whether all bytes must have
// reached the UART when the last call returns.
func (m *Model) Do(b Burst) (results []string, isSent bool) {
	shown, earlier := m.shown, append([]line.Settings{m.inForce}, m.instead...)
	from, lines, order := len(m.Trace), slices.Clone(earlier), ""
	for step, s := range b {
		if !s.IsCall() {
			m.disturb(s)
			continue
		}
		if s.Verb == "flush" && len(m.Trace) > from && m.differs("flush") {
			for i := from; i < len(m.Trace); i++ {
				m.Trace[i].Optional = true
			}
		}
		results = append(results, m.call(s))
		isSet := s.Verb == "set" || s.Verb == "speed"
		isUnnoticedReopen := step == 1 && reopens(b) && slices.Contains(m.rows, "reopen")
		if (isSet || isUnnoticedReopen) && m.shown == shown {
			m.missRepeat(earlier)
		}
		lines = append(lines, m.inForce)
		order += map[string]string{"write": "w", "set": "s", "speed": "s", "flush": "f"}[s.Verb]
	}

	if reopens(b) && len(m.Trace) > from && m.Trace[from].Lines == nil && m.differs("reopen") {
		m.Trace[from].Optional, m.Trace[from+1].Optional = true, true
	}
	if m.losesOrder(order) {
		for i := from; i < len(m.Trace); i++ {
			if m.Trace[i].Lines != nil {
				m.Trace[i].Lines = slices.Compact(slices.Clone(lines))
			}
		}
	}

	return results, b[len(b)-1].Verb == "drain" && !m.differs("drain")
}

// reopens reports whether a burst begins with a close and an open.
func reopens(b Burst) bool { return len(b) > 1 && b[0].Verb == "close" && b[1].Verb == "open" }

// missRepeat models an agent that does not notice when a program applies the settings that it had before the burst.
// The UART then keeps its earlier settings.
func (m *Model) missRepeat(earlier []line.Settings) {
	kept := slices.DeleteFunc(slices.Clone(earlier), func(s line.Settings) bool { return s == m.inForce })
	if len(kept) > 0 && m.differs("same-line") {
		m.instead = kept
	}
}

// mayKeepState reports whether reopening the port immediately may preserve UART state that would be reset after a
// pause.
func (m *Model) mayKeepState() bool {
	return m.isShared && (m.shown != FirstLine() || m.outputs != line.ModemOutputs) && m.differs("shared-reopen")
}

// losesOrder reports whether a burst's bytes may be sent with any of the line settings used in that burst. order
// has one letter for each write, set and flush.
func (m *Model) losesOrder(order string) bool {
	switch string(slices.Compact([]byte(order))) {
	case "wsw", "sws":
		return m.differs("write-set-write")
	case "sw", "ws", "fsw", "fws":
		return (m.locked && !m.isRoot && m.differs("lock-order")) || (m.isUnheld && m.differs("close-order"))
	}
	return false
}

func (m *Model) call(s Step) string {
	isTTYCall := s.Verb == "lock" || s.Verb == "clocal" || s == Step{"speed", "0"} || (s.Verb == "open" && m.opens > 0)
	switch {
	case s.Verb == "close":
		m.close(m.opens - 1)
		return OK
	case s.Verb == "exit":
		m.exit()
		return OK
	case m.hungUp:
		return HungUp
	case isTTYCall && m.differs("no-tty"):
		return NoCall
	}

	switch s.Verb {
	case "open":
		return m.open()
	case "lock":
		m.locked = true
	case "clocal":
		m.clocal = s.Argument == "on"
	case "set":
		wanted, _ := line.Parse(s.Argument)
		return m.set(wanted)
	case "speed":
		baud, _ := strconv.ParseUint(s.Argument, 10, 32)
		return m.set(withBaud(m.shown, uint32(baud)))
	case "write":
		written := Byte(s.Argument[0], m.inForce)
		written.Lines = append(written.Lines, m.instead...)
		m.Trace = append(m.Trace, written)
	case "read":
		first := m.input[0]
		m.input = m.input[1:]
		return first
	case "flush":
		m.input = nil
	case "dtr", "rts":
		return m.setOutput(s)
	case "break":
		if m.differs("no-break") {
			return NoCall
		}
		if !m.differs("break") {
			m.Trace = append(m.Trace, Break())
		}
	}
	return OK
}

func (m *Model) drive(on line.ModemLines) {
	if on != m.outputs {
		m.outputs = on
		m.Trace = append(m.Trace, Edge(on))
	}
}

// mayDrive adds a change of the outputs that depends on timing.
func (m *Model) mayDrive(on line.ModemLines) {
	edge := Edge(on)
	edge.Optional = true
	m.Trace = append(m.Trace, edge)
}

// mayBeKeyed reports whether one of these outputs may be keyed. That depends on how long it was off, which the model
// does not know.
func (m *Model) mayBeKeyed(outputs line.ModemLines) bool { return m.askedOn&m.outputs&outputs != 0 }

// endSession models a session that ends without a close that switches the outputs off.
func (m *Model) endSession() {
	if m.mayBeKeyed(line.ModemOutputs) {
		m.mayDrive(0)
		m.mayBeOff = true
	}
	m.askedOn = 0
}

func (m *Model) setOutput(s Step) string {
	if m.differs("modem-lines") {
		return NoCall
	}
	output := map[string]line.ModemLines{"dtr": line.DTR, "rts": line.RTS}[s.Verb]
	if s.Argument == "on" {
		m.askedOn |= output
		m.drive(m.outputs | output)
	} else {
		m.drive(m.outputs &^ output)
	}
	return OK
}

func (m *Model) open() string {
	if m.locked && !m.differs("lock") {
		return Busy
	}
	if m.opens++; m.opens > 1 {
		m.openAgain("second-open")
		return OK
	}
	m.clocal, m.hasPort, m.isLate = true, true, false
	if m.mayBeOff && m.outputs == line.ModemOutputs {
		m.mayDrive(line.ModemOutputs)
	}
	m.mayBeOff = false
	m.drive(line.ModemOutputs)
	return OK
}

// openAgain models opening a port that is already open. Linux raises the outputs on every open.
func (m *Model) openAgain(row string) {
	if m.outputs != line.ModemOutputs && !m.differs(row) {
		m.drive(line.ModemOutputs)
	}
}

// close closes files until only left remain open.
func (m *Model) close(left int) {
	if m.opens == 0 {
		return
	}
	if m.opens, m.isUnheld = left, left > 0; left > 0 {
		return
	}
	if m.locked && m.differs("lock-close") {
		m.isLate = true
	}
	if !m.hungUp && !m.differs("close") {
		m.drive(0)
	}
	m.endSession()
	m.hungUp, m.locked, m.input, m.instead = false, false, nil, nil
	if m.shown != FirstLine() && m.differs("settings") {
		m.shown, m.inForce = FirstLine(), FirstLine()
	}
	m.inForce = withBaud(m.shown, CP2102N(m.shown.Baud))
}

func (m *Model) exit() {
	m.close(0)
	m.running = false
	m.endRunSession()
}

func (m *Model) endRunSession() {
	if m.shown != FirstLine() && m.differs("next-run") {
		m.shown, m.inForce = FirstLine(), FirstLine()
	}
}

func (m *Model) set(wanted line.Settings) string {
	if wanted.Baud == 0 {
		m.isB0 = true
		m.drive(0)
		return OK
	}

	if framed := wanted.WithFrameOf(FirstLine()); framed != wanted && m.differs("framing") {
		wanted = framed
	}
	if wanted.Baud > 3_000_000 && m.differs("divisor") {
		wanted.Baud = 9600
	}

	result, real := OK, withBaud(wanted, CP2102N(wanted.Baud))
	if !isNear(real.Baud, wanted.Baud) {
		if m.differs("refused-undone") {
			return Refused
		}
		if m.differs("refused-error") {
			result = Refused
		}
		if !m.differs("shown") {
			wanted = real
		}
	}

	if wanted != m.shown {
		m.instead = nil
	}
	m.shown, m.inForce = wanted, real
	if m.isB0 {
		m.isB0, m.askedOn = false, line.ModemOutputs
		m.drive(line.ModemOutputs)
	}
	return result
}
