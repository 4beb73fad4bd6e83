// Package modbusclient is the program's side of a Modbus bus. A Program splits a program's bytes into requests, and
// delivers only the responses that the program still waits for. A TCPClient sends the requests of a Modbus TCP client.
//
// Package bridge/internal/protocol/modbus/consumer computes the deadlines, and handles delivery on a PTY. Package
// bridge/use/internal/requests tracks the outstanding requests. Each Program has two timers.
package modbusclient

import (
	"time"

	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus/consumer"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use/internal/requests"
)

// Port is the use as a Bus sees it.
type Port interface {
	// IsInOutage reports whether the device or its host is known to be unavailable.
	IsInOutage() bool
	// Stream describes the use's stream.
	Stream() Stream
	// WasPausedWithin reports whether this process has been paused within the last d.
	WasPausedWithin(d time.Duration) bool
	// WithDevice calls f with what the use knows of its device. That does not change until f returns.
	WithDevice(f func(Device))
	// CountInvalid counts bytes that were dropped because they are not a request.
	CountInvalid(n uint64)
	Report(incident.Incident)
}

// Stream is the state of a use's stream.
type Stream struct {
	IsOver    bool          // the use has ended
	IsWorking bool          // there is a stream, and the owner has the device
	Stalled   time.Duration // how long an acknowledgement has been overdue
	RoundTrip time.Duration
}

// Config holds the arguments of NewBus. Port and Slept are required.
type Config struct {
	Port  Port
	Slept func() time.Duration // how long this host has been suspended so far
	// Record is that of the use's attachment, or nil if it has none.
	Record *consumer.Record
	// AnswerWithin is the user's limit for a request and its response, or 0.
	AnswerWithin time.Duration
	// DeadlineAdvice turns advice to set an attachment's answer_within into advice for this program. It is required
	// without a Record.
	DeadlineAdvice func(next string) string
}

// Bus is the Modbus side of one use. It is safe for concurrent use.
type Bus struct {
	// Requests are those of all programs of the use.
	Requests *requests.Table

	config   Config
	plain    plainNote
	problems problemReporter
}

// NewBus returns a Bus. The caller must call Close.
func NewBus(c Config) *Bus {
	b := &Bus{config: c, Requests: requests.New(c.Record, c.AnswerWithin, c.Slept, c.Port.IsInOutage)}
	b.problems.bus = b
	b.problems.symptomAt = b.Requests.Record.LastSymptom()
	return b
}

// IsModbus reports whether the owner has said that the device is a Modbus bus.
func (b *Bus) IsModbus() bool { return b.Requests.Mode() == requests.ModeModbus }

// HandleResponse handles a session.KindAnswer.
func (b *Bus) HandleResponse(c session.Control) {
	b.Requests.HandleResponse(c)
	b.problems.check()
}

// Close ends all requests.
func (b *Bus) Close() {
	b.problems.stop()
	b.Requests.Close()
}

// mayHaveTimedOut reports whether a client's timeout may have expired since its latest request. A pause of this
// process restarts the wait, because the client may have disconnected or written at any time during the pause.
func (b *Bus) mayHaveTimedOut(latest time.Time) bool {
	return time.Since(latest) >= modbus.MinClientTimeout && !b.config.Port.WasPausedWithin(modbus.MinClientTimeout)
}
