package device

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/kernel/standstill"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/gateway"
	"github.com/serialspan/serialspan/bridge/publish/internal/slot"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

const (
	// portPoll is how often the bus polls a port that does not accept a request, or has not sent it yet.
	portPoll = 10 * time.Millisecond
	// portWaitTimeout is how long a request waits for an unavailable port. Redialling a gateway takes less time.
	portWaitTimeout = 900 * time.Millisecond
	// minAckWait is the minimum time that a port is given to send a write request. A gateway may delay its
	// acknowledgement for that long.
	minAckWait = 250 * time.Millisecond
	// settleLimit is the longest time that a stopping device waits for responses. Service managers wait 10 s or
	// more.
	settleLimit = 5 * time.Second
)

// bus runs the modbus.Bus of a device whose rule has "protocol: modbus". It has no goroutine of its own. The
// port's reader, the streams' readers and a timer call it. Only settle blocks.
type bus struct {
	*core
	began     time.Time
	writer    *slot.Writer
	otherBaud atomic.Uint32 // last baud rate that a program set and that differs from the rule's; 0 if none

	mu sync.Mutex
	// queue is nil before the first step. A request whose From is nil belongs to an ended session.
	queue         *modbus.Bus[*master]
	timer         *time.Timer
	counts        unitCounts
	mode          gatewayMode
	seenOpens     int64         // value of core.opens at the last step
	requestInPort bool          // the port may still hold bytes of the last request
	lastPortAt    time.Duration // time of the last step at which the port was open
	// withdrawAt is the time at which the last request is discarded if it is still in the port. Only writes are
	// discarded, because they must not arrive late.
	withdrawAt time.Duration
	sleepStep  func() time.Duration // see standstill.SleepSteps
	settling   bool                 // settle was called, so no more requests are sent
	stopped    bool
}

func newBus(c *core) *bus {
	b := &bus{core: c, began: time.Now(), writer: c.slot.NewWriter(), counts: unitCounts{}, sleepStep: standstill.SleepSteps(c.config.Slept)}
	b.timer = time.AfterFunc(time.Hour, func() { b.step(func(time.Duration) {}) })
	b.timer.Stop()
	return b
}

// busConfig returns the settings of the device's Modbus bus.
func (s *Spec) busConfig() modbus.Config {
	rule := s.Rule.Modbus
	return modbus.Config{
		Baud: int(s.ruleLine().Baud), Timeout: rule.Timeout, Pause: rule.Pause, Echo: rule.Echo,
		UnitZero: rule.UnitZero == profile.UnitZeroAnswers, Server: s.isModbusServer(),
	}
}

// configure applies the spec to the queue. The caller holds mu.
func (b *bus) configure(spec *Spec) {
	if b.queue == nil { // the queue is large, and most devices are not Modbus buses
		b.queue = &modbus.Bus[*master]{Config: spec.busConfig()}
		if at := b.config.CrashedAt; !at.IsZero() {
			b.queue.ExpectLateResponses(at.Sub(b.began))
			if left := b.queue.SettledAt() - time.Since(b.began); left > 0 && spec.isModbusServer() {
				b.report(incident.Incident{
					Kind: incident.Modbus,
					Text: fmt.Sprintf("no request is sent for %v, since responses to earlier requests may still arrive", left.Round(time.Second)),
				})
			}
		}
	}
	b.queue.Config = spec.busConfig()
	if b.mode.path != spec.Candidate.Path {
		b.mode = gatewayMode{path: spec.Candidate.Path}
		b.queue.Wire = nil
	}
	b.chooseWire(spec)
}

// receive handles bytes that were read from the port.
func (b *bus) receive(p []byte) {
	b.step(func(now time.Duration) {
		b.mode.noteBytes(now, p)
		b.queue.Receive(now, p)
	})
}

// step calls change with mu held. It then sends the next request if one is due, delivers results and resets the
// timer.
func (b *bus) step(change func(now time.Duration)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.stopped {
		return
	}

	now := time.Since(b.began)
	b.configure(b.spec())
	opened := b.seenOpens
	b.addSleep()
	b.syncPort(now)
	change(now)

	switch {
	case b.settling:
		b.queue.Expire(now, modbus.Never)
	case b.slot.Current() != nil:
		b.lastPortAt = now
	// Some servers close the connection after each response, so a server gets time to reconnect.
	case !b.queue.Config.Server || now >= b.lastPortAt+portWaitTimeout:
		b.queue.Expire(now, now-portWaitTimeout)
	}

	report, wake := b.queue.Step(now, b.write)
	if r := report.Sent; r != nil {
		b.requestInPort = true
		b.withdrawAt = modbus.Never
		if !modbus.IsRead(r.Frame) && r.Until != modbus.Never {
			b.withdrawAt = max(r.Until, now+minAckWait) + b.queue.Config.WireTime(len(r.Frame))
			if b.queue.Config.Server { // a server's longer deadline allows for queueing, not for a stalled network
				b.withdrawAt = min(b.withdrawAt, now+portWaitTimeout)
			}
		}
	}

	for _, r := range report.Ended {
		if r.From != nil {
			r.From.respond(r)
		}
	}
	b.counts.add(report)
	b.recordReport(report)
	b.mode.noteReport(now, report, opened != b.seenOpens)
	b.redialIfStuck()

	if b.requestInPort || (b.slot.Current() == nil && wake != modbus.Never) {
		wake = min(wake, now+portPoll)
	}
	switch {
	case wake == modbus.Never:
		b.timer.Stop()
	case wake <= now:
		b.timer.Reset(portPoll)
	default:
		b.timer.Reset(wake - time.Since(b.began))
	}
}

// addSleep adds the time that this host was suspended to the age of the waiting writes. The caller holds mu.
func (b *bus) addSleep() {
	slept := b.sleepStep()
	b.queue.AddSleep(slept)
	if b.withdrawAt != modbus.Never {
		b.withdrawAt -= slept
	}
}

// syncPort informs the queue if the port was reopened, or if the last request is still in the port. A request can
// stay in a gateway's socket for longer than the response timeout. The caller holds mu.
func (b *bus) syncPort(now time.Duration) {
	if opens := b.opens.Load(); opens != b.seenOpens {
		b.seenOpens = opens
		b.requestInPort = false
		b.queue.Reopen(now)
	}
	b.requestInPort = b.requestInPort && queued(b.slot.Current()) > 0
	if b.requestInPort {
		b.queue.Delay(now)
		if now >= b.withdrawAt {
			b.withdraw()
		}
	}
}

// withdraw discards the bytes that the port has not sent yet. The caller holds mu.
func (b *bus) withdraw() {
	b.requestInPort = false
	switch port := b.slot.Current().(type) {
	case nil:
	case interface{ Reset() }: // a gateway
		port.Reset()
	default:
		_ = port.PurgeOutput() // a failing port is removed anyway
	}
}

// write writes a request, unless there is no port or the port still holds earlier bytes. If the driver accepts
// only part of the request, the rest is dropped, because no unit would accept it after a pause.
func (b *bus) write(p []byte) bool {
	if queued(b.slot.Current()) > 0 || b.opens.Load() != b.seenOpens {
		return false
	}
	n := b.writer.TryWrite(p)
	b.writer.Leave()
	b.recordWritten(p[:n])
	return n > 0
}

// settle stops sending requests, and waits until no more responses can arrive. Otherwise the next program to open
// the port could mistake a late response for the response to its own request.
func (b *bus) settle() {
	for end := time.Now().Add(settleLimit); ; time.Sleep(portPoll) {
		b.mu.Lock()
		b.settling = true
		now := time.Since(b.began)
		isOver := time.Now().After(end)
		isWrite := b.withdrawAt != modbus.Never
		if isOver && b.requestInPort && isWrite {
			b.withdraw()
		}
		writeInPort := b.requestInPort && isWrite
		isSettled := b.queue == nil || (now >= b.queue.SettledAt() && !writeInPort)
		b.mu.Unlock()
		if isSettled || isOver || b.slot.IsDead() {
			return
		}
	}
}

// stop ends the bus. After it returns, the port gets no more requests.
func (b *bus) stop() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.stopped = true
	b.timer.Stop()
}

func (s *Spec) isModbusServer() bool { return profile.IsModbusTCP(s.Candidate.Path) }

// chooseWire selects Modbus TCP framing if the device's address is that of a Modbus TCP server. The caller holds mu.
func (b *bus) chooseWire(spec *Spec) {
	if !spec.isModbusServer() {
		return
	}
	wire, ok := b.queue.Wire.(*modbus.ServerWire)
	// Start at a random transaction ID, because a gateway may still deliver a response for the previous process.
	if !ok {
		wire = modbus.NewServerWire(&b.queue.Config, uint16(rand.Uint32()))
	}
	wire.ConnectPause = spec.Rule.Modbus.ConnectPause
	b.queue.Wire = wire
}

// redialIfStuck resets the connection to a server that has stopped responding on it, or whose responses may be out
// of sync. The caller holds mu.
func (b *bus) redialIfStuck() {
	wire, isServer := b.queue.Wire.(*modbus.ServerWire)
	port, isGateway := b.slot.Current().(*gateway.Port)
	if !isServer || !isGateway {
		return
	}
	if wire.NeedsRedial() && b.opens.Load() == b.seenOpens {
		port.Reset()
	}
}

// survivesCloses reports whether the device is a Modbus TCP server, and no request has recently failed because the
// connection was closed.
func (b *bus) survivesCloses() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.spec().isModbusServer() && time.Since(b.began) >= b.mode.closeFailureUntil
}

// AwaitsResponses reports whether responses to the device's Modbus requests may still arrive.
func (d *Device) AwaitsResponses() bool {
	d.bus.mu.Lock()
	defer d.bus.mu.Unlock()
	return d.bus.queue != nil && time.Since(d.bus.began) < d.bus.queue.SettledAt()
}

// UnitTotals counts the requests for one Modbus unit since its device was published. Each finished request is
// counted in exactly one of Requests, Expired, Cancelled and Refused.
type UnitTotals struct {
	Unit       byte
	Requests   uint64        // requests that were sent: the sum of Answers, Timeouts, CRCErrors and broadcasts
	Answers    uint64        // responses, including exceptions
	Timeouts   uint64        // requests without a response
	CRCErrors  uint64        // requests with a corrupted response
	Expired    uint64        // requests that waited too long, and were not sent
	Cancelled  uint64        // unsent requests that their program replaced or abandoned
	Refused    uint64        // writes from read-only consumers
	Late       uint64        // responses that arrived after their requests were counted in Timeouts
	AnswerTime time.Duration // total time of all Answers, from writing the request to the response's last byte
}

// unitCounts holds the totals of each unit that has had a request.
type unitCounts map[byte]*UnitTotals

func (c unitCounts) of(unit byte) *UnitTotals {
	if c[unit] == nil {
		c[unit] = &UnitTotals{Unit: unit}
	}
	return c[unit]
}

func (c unitCounts) add(report modbus.Report[*master]) {
	for _, h := range report.Heard {
		if h.Kind == modbus.HeardLate {
			c.of(h.Frame[0]).Late++
		}
	}

	for _, r := range report.Ended {
		switch unit := c.of(r.Frame[0]); r.Outcome {
		case modbus.Answered:
			unit.Requests++
			unit.Answers++
			unit.AnswerTime += r.Took
		case modbus.Broadcast:
			unit.Requests++
		case modbus.TimedOut:
			unit.Requests++
			unit.Timeouts++
		case modbus.Damaged:
			unit.Requests++
			unit.CRCErrors++
		case modbus.Unsent:
			unit.Expired++
		case modbus.Cancelled:
			unit.Cancelled++
		}
	}
}

// totals returns the counts of each unit, sorted by the unit's address.
func (b *bus) totals() (all []UnitTotals) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, unit := range b.counts {
		all = append(all, *unit)
	}
	slices.SortFunc(all, func(x, y UnitTotals) int { return cmp.Compare(x.Unit, y.Unit) })
	return all
}

// recordReport reports an incident when a unit stops or resumes responding. It also records the bus's traffic as
// text, for monitors and the history.
func (b *bus) recordReport(report modbus.Report[*master]) {
	for _, change := range report.Changes {
		text := "unit %d is responding again"
		if change.IsAsleep {
			text = "unit %d stopped responding"
		}
		b.report(incident.Incident{Kind: incident.Modbus, Text: fmt.Sprintf(text, change.Unit)})
	}

	hasMonitorRole := func(l *lease) bool {
		_, ok := l.role.(*monitor)
		return ok
	}
	if b.spec().Rule.History == 0 && !slices.ContainsFunc(b.leases.all(), hasMonitorRole) {
		return
	}

	note := func(text string) {
		if text != "" {
			b.record(capture.Event{Kind: capture.Note, Text: text})
		}
	}
	for _, h := range report.Heard {
		note(describeHeard(h))
	}
	for _, r := range report.Ended {
		note(describeEnd(r))
	}
	if r := report.Sent; r != nil {
		who := "a closed program"
		if r.From != nil {
			who = b.config.NameOf(r.From.lease.peer)
		}
		note(who + " asks " + modbus.DescribeRequest(r.Frame))
	}
}

func rounded(d time.Duration) time.Duration { return d.Round(100 * time.Microsecond) }

// describeHeard describes a frame that is not the response to the current request. For anything else, it returns
// "".
func describeHeard(h modbus.Heard) string {
	switch h.Kind {
	case modbus.HeardLate:
		return fmt.Sprintf("unit %d responded too late, after %v: %s", h.Frame[0], rounded(h.Took), modbus.DescribeResponse(h.Frame))
	case modbus.HeardOtherRequest:
		return "another master asks " + modbus.DescribeRequest(h.Frame)
	case modbus.HeardOtherResponse:
		return fmt.Sprintf("unit %d responded to the other master after %v: %s", h.Frame[0], rounded(h.Took), modbus.DescribeResponse(h.Frame))
	case modbus.HeardStray:
		return fmt.Sprintf("unit %d sent an unsolicited response: %s", h.Frame[0], modbus.DescribeResponse(h.Frame))
	case modbus.HeardMisfit, modbus.HeardUnsure:
		return "response discarded: it " + h.Why.String()
	case modbus.HeardAtZero:
		return fmt.Sprintf("unit %d responded to a broadcast: %s", h.Frame[0], modbus.DescribeResponse(h.Frame))
	}
	return ""
}

// describeEnd describes the outcome of a request. It returns "" for a broadcast.
func describeEnd(r modbus.Result[*master]) string {
	switch unit := r.Frame[0]; r.Outcome {
	case modbus.Answered:
		return fmt.Sprintf("unit %d responded after %v: %s", unit, rounded(r.Took), modbus.DescribeResponse(r.Response))
	case modbus.TimedOut:
		return fmt.Sprintf("unit %d did not respond within %v", unit, rounded(r.Took))
	case modbus.Damaged:
		return fmt.Sprintf("unit %d responded with a bad CRC, or another master transmitted at the same time", unit)
	case modbus.Unsent:
		if r.IsSkipped {
			return "skipped because the server ignores it: " + modbus.DescribeRequest(r.Frame)
		}
		if r.Wait > 0 {
			return "rejected while responses to earlier requests may still arrive: " + modbus.DescribeRequest(r.Frame)
		}
		return "expired in the queue: " + modbus.DescribeRequest(r.Frame)
	case modbus.Cancelled:
		return "cancelled by its program: " + modbus.DescribeRequest(r.Frame)
	}
	return ""
}

// noteLine records a program's baud rate for diagnostics, if it differs from the rule's. The bus keeps the rule's
// line settings.
func (b *bus) noteLine(text string) {
	if wanted, err := line.Parse(text); err == nil && wanted.Baud != b.spec().ruleLine().Baud {
		b.otherBaud.Store(uint32(wanted.Baud))
	}
}

// ModbusProblems returns the problems and notes of a Modbus bus.
func (d *Device) ModbusProblems() (all []problem.Problem) {
	b := d.bus
	b.mu.Lock()
	defer b.mu.Unlock()
	// GatewayProblem reports a wrong gateway mode instead.
	if b.queue == nil || !b.spec().isModbus() || !b.mode.problem(time.Since(b.began)).IsZero() {
		return nil
	}
	for _, f := range b.queue.Faults(time.Since(b.began)) {
		all = append(all, b.problemOf(f).HiddenBy(problem.OfDevice(b.name)))
	}
	return all
}

// problemOf converts a fault of the bus to a problem report. The caller holds mu.
func (b *bus) problemOf(f modbus.Fault) problem.Problem {
	device := "device " + b.name
	unit := fmt.Sprintf("%s unit %d", device, f.Unit)

	switch f.Kind {
	case modbus.NeverAnswered:
		return b.noResponsesProblem(f)
	case modbus.Echoes:
		return problem.Problem{
			Code:   problem.ModbusEcho,
			Object: device,
			Cause:  "its adapter echoes every request, and the echo can be mistaken for the response to a write",
			Next:   `set "modbus: {echo: true}" in the device's rule`,
		}
	case modbus.Waits:
		return problem.Problem{
			Code:   problem.NoteModbusWaits,
			Object: device,
			Cause: fmt.Sprintf("requests to its server are paused for another %v, "+
				"because responses to requests from before the device was opened may still arrive",
				f.Left.Truncate(time.Second)+time.Second),
		}
	case modbus.AnswersLate:
		return problem.Problem{
			Code:   problem.ModbusUnitLate,
			Object: unit,
			Cause:  fmt.Sprintf("it responded after %v, but the timeout is %v", f.Took.Round(10*time.Millisecond), b.queue.Config.ResponseTimeout()),
			Next:   fmt.Sprintf(`set "modbus: {timeout: %v}" in the device's rule`, (f.Took+f.Took/4).Truncate(time.Second)+time.Second),
		}
	case modbus.AnswersAtZero:
		return problem.Problem{
			Code:   problem.ModbusUnitZero,
			Object: unit,
			Cause:  "it responds to requests for unit 0, and those responses are discarded",
			Next:   `use its own address, or set "modbus: {unit_zero: answers}" in the device's rule`,
		}
	case modbus.Misfit:
		return problem.Problem{
			Code:   problem.ModbusMisfit,
			Object: unit,
			Cause: fmt.Sprintf(`a request (%s) got the response "% .20x", which was discarded: it %s`,
				modbus.DescribeRequest(f.Request), f.Response.Frame, f.Response.Why.Cause),
			Next: f.Response.Why.Next,
		}
	case modbus.Garbled:
		return problem.Problem{
			Code:   problem.ModbusDamaged,
			Object: unit,
			Cause:  fmt.Sprintf("its responses have been corrupted for more than %v", modbus.FailingLimit),
			Next:   "check the line settings, the cable and its terminators, and that no other unit has the same address",
		}
	case modbus.Starved:
		return problem.Problem{
			Code:   problem.ModbusUnsent,
			Object: unit,
			Cause:  fmt.Sprintf("the bus has been too busy for its requests for more than %v", modbus.FailingLimit),
			Next:   "poll less often, and look for noise or another master with: serialspan monitor " + naming.ShellWord(b.name),
		}
	case modbus.Ignores:
		return problem.Problem{
			Code:   problem.NoteModbusIgnored,
			Object: unit,
			Cause:  fmt.Sprintf("it ignores a request (%s), which is sent less often so that it does not block the others", modbus.DescribeRequest(f.Request)),
			Next:   "remove that read from the program",
		}
	case modbus.Asleep:
		return problem.Problem{
			Code:   problem.NoteModbusAsleep,
			Object: unit,
			Cause:  "it has stopped responding, so it is polled less often while other requests are waiting",
		}
	}
	return problem.Problem{
		Code:   problem.ModbusUnitSilent,
		Object: unit,
		Cause:  fmt.Sprintf("it has been polled for more than %v and has never responded", modbus.FailingLimit),
		Next:   "check its address, power and line settings",
	}
}

// noResponsesProblem returns the problem of a bus on which no unit has ever responded.
func (b *bus) noResponsesProblem(f modbus.Fault) problem.Problem {
	p := problem.Problem{
		Code:   problem.ModbusNoAnswers,
		Object: "device " + b.name,
		Cause:  fmt.Sprintf("no unit has responded to any of %d Modbus requests", f.Count),
	}
	if f.Noise {
		p.Cause += ", and only corrupted data was received"
	}

	spec := b.spec()
	switch baud := b.otherBaud.Load(); {
	case spec.isModbusServer():
		p.Next = "check the units' addresses, and the gateway's line settings and wiring"
	case spec.isRawGateway():
		p.Next = "check the units' addresses, and the gateway's line settings and wiring, or use modbus:// if it speaks Modbus TCP"
	case baud != 0 && baud != uint32(spec.ruleLine().Baud):
		wanted := spec.ruleLine()
		wanted.Baud = baud
		p.Cause += fmt.Sprintf(": a program has set %d baud, but the bus keeps the rule's %v", baud, spec.ruleLine())
		p.Next = fmt.Sprintf(`put the units' settings in the device's rule, such as "line: %v"`, wanted)
	default:
		p.Next = fmt.Sprintf("check that the units use %v, their addresses, and the A and B wires", spec.ruleLine())
	}
	return p
}
