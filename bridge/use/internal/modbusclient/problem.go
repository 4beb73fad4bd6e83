package modbusclient

import (
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
	"github.com/serialspan/serialspan/mesh/problem"
)

// problemRepeat is the shortest time between two reports of the same problem. The agent shows each for a minute.
const problemRepeat = modbus.FaultMemory / 4

// problemReporter passes the Modbus problem of a use to Port.Report, because the agent cannot read the Record
// of another process. It is safe for concurrent use.
type problemReporter struct {
	bus *Bus

	mu         sync.Mutex
	code       problem.Code // of the last report
	reportedAt time.Time
	symptomAt  time.Time // the last symptom that was reported, or that an earlier use has recorded
	isStopped  bool
}

// check reports the current problem if it is new, or if it has occurred again. It does not block.
func (m *problemReporter) check() {
	m.mu.Lock()
	defer m.mu.Unlock()

	record := m.bus.Requests.Record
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
	config := m.bus.config
	if config.Record == nil && record.IsAboutDeadline(found.Code) {
		found.Next = config.DeadlineAdvice(found.Next)
	}
	config.Port.Report(incident.FromProblem(found))
}

// stop ends the reports, because requests may still end after the use has.
func (m *problemReporter) stop() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.isStopped = true
}
