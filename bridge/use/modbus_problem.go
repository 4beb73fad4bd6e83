package use

import (
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

// problemRepeat is the shortest time between two reports of the same problem. The agent shows each for a minute.
const problemRepeat = modbus.FaultMemory / 4

// modbusReporter passes the Modbus problem of a use to Config.Report, because the agent cannot read the ModbusRecord
// of another process. It is safe for concurrent use.
type modbusReporter struct {
	use *Use

	mu         sync.Mutex
	code       problem.Code // of the last report
	reportedAt time.Time
	symptomAt  time.Time // the last symptom that was reported, or that an earlier use has recorded
	isStopped  bool
}

func newModbusReporter(u *Use) *modbusReporter {
	return &modbusReporter{use: u, symptomAt: u.requests.Record.LastSymptom()}
}

// check reports the current problem if it is new, or if it has occurred again. It does not block.
func (m *modbusReporter) check() {
	m.mu.Lock()
	defer m.mu.Unlock()

	record := m.use.requests.Record
	if m.isStopped {
		return
	}

	symptomAt := record.LastSymptom()
	if !symptomAt.After(m.symptomAt) {
		return
	}

	found := record.Problem()
	isReported := found.Code == m.code && time.Since(m.reportedAt) < problemRepeat
	if found.IsZero() || isReported {
		return
	}

	m.code = found.Code
	m.reportedAt = time.Now()
	m.symptomAt = symptomAt
	found.Next = m.nextStep(found)
	m.use.Report(incident.FromProblem(found))
}

// stop ends the reports, because requests may still end after the use has.
func (m *modbusReporter) stop() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.isStopped = true
}

// nextStep adapts the advice of a ModbusRecord, which is written for attachments, to the use's kind of program.
func (m *modbusReporter) nextStep(p problem.Problem) string {
	u := m.use
	isAttachment := u.ModbusRecord != nil
	if isAttachment || !u.requests.Record.IsAboutDeadline(p.Code) {
		return p.Next
	}

	switch u.Kind {
	case "run":
		return p.Next + " (for serialspan run: --answer-within)"
	case "console", "browser", "esphome":
		return "this kind of program cannot set answer_within, so use a PTY instead: serialspan attach " + naming.ShellWord(u.Device)
	}
	return p.Next + " (in Go: PortOptions.AnswerWithin)"
}
