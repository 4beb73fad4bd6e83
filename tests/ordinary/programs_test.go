package ordinary

import (
	"fmt"
	"io"
	"iter"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
)

const (
	// programTimeout is how long a program waits for a response.
	programTimeout = 6 * time.Second
	// absentUnitTimeout is how long it waits for a Modbus unit that never responds.
	absentUnitTimeout = 1500 * time.Millisecond
)

// program uses one device throughout the day.
type program struct {
	site   *site
	device *device
	dice   *rand.Rand
}

func newProgram(s *site, dev *device) *program {
	return &program{site: s, device: dev, dice: s.dice(dev.String())}
}

func (p *program) play() {
	time.Sleep(between(p.dice, 0, 6*time.Second))

	switch p.device.habit {
	case keepsOpen:
		p.allDay(p.askOrListen)
	case opensEach:
		for idle := range p.idleTimes() {
			p.rest(idle)
			p.withPort((*openPort).ask)
		}
	case opensTwice: // a script with two lines like "echo on > PORT", which is not started again within 4 s
		for idle := range p.idleTimes() {
			time.Sleep(idle)
			for _, rest := range []time.Duration{shortestIdle, 4 * time.Second} {
				p.withPort(func(port *openPort) { port.tell(0) })
				p.rest(rest)
			}
		}
	case streams: // 3.3 kB/s
		p.allDay(func(port *openPort) { p.whileBusy(30*time.Millisecond, func() { port.tell(99) }) })
	case listens:
		p.allDay(func(*openPort) { p.whileBusy(100*time.Millisecond, func() { p.device.report() }) })
	case polls: // and never flushes
		p.allDay(func(port *openPort) { p.untilDusk(300*time.Millisecond, port.ask) })
	case onlyReads:
		p.withPort(p.readSteadyDevice)
	}
}

// readSteadyDevice never writes, while the device reports twice a second.
func (p *program) readSteadyDevice(*openPort) {
	where := p.device.address
	if p.device.way == byPTY {
		where = p.device.path
	}

	// Reports from before the session are lost by design. The audit finds out if there is no session.
	checkSession := p.site.server.CheckAttachment(where, client.AttachmentConnected)
	for opened := time.Now(); checkSession() != nil && time.Since(opened) < programTimeout; {
		time.Sleep(100 * time.Millisecond)
	}

	p.untilDusk(500*time.Millisecond, func() { p.device.report() })
	time.Sleep(3 * time.Second) // the last report is in flight
}

func (p *program) untilDusk(pause time.Duration, do func()) {
	for time.Sleep(pause); p.site.hours.contains(time.Now()); time.Sleep(pause) {
		do()
	}
}

// allDay keeps the port open until the last response of the day has had time to arrive.
func (p *program) allDay(use func(*openPort)) {
	p.withPort(func(port *openPort) {
		port.ask()
		use(port)
		sleepUntil(p.site.hours.until.Add(3 * time.Second))
	})
}

// askOrListen ends each idle time with a request, or now and then with a report of the device.
func (p *program) askOrListen(port *openPort) {
	for idle := range p.idleTimes() {
		time.Sleep(idle)
		if hasReported := p.dice.IntN(10) < 3 && p.device.report(); !hasReported {
			port.ask()
		}
	}
}

func (p *program) whileBusy(interval time.Duration, do func()) {
	sleepUntil(p.site.busy.from)
	for ; p.site.busy.contains(time.Now()); time.Sleep(interval) {
		do()
	}
}

// idleTimes yields 0, and then random times until the day is over. Short ones are as likely as long ones.
func (p *program) idleTimes() iter.Seq[time.Duration] {
	dusk := p.site.hours.until
	needsLongest := p.dice.IntN(3) == 0
	longestFrom := dusk.Add(-longestIdle - between(p.dice, 5*time.Second, 20*time.Second))

	return func(yield func(time.Duration) bool) {
		for idle := time.Duration(0); time.Until(dusk) > idle && yield(idle); {
			idle = time.Duration(float64(shortestIdle) * math.Pow(float64(usualIdle/shortestIdle), p.dice.Float64()))
			if needsLongest && time.Until(longestFrom) < idle {
				idle = longestIdle
				needsLongest = false
			}
		}
	}
}

// rest keeps the port closed for a while.
func (p *program) rest(d time.Duration) {
	if p.site.isUploadingAt(time.Now()) {
		d = max(d, restInUpload)
	}
	time.Sleep(d)
}

// withPort opens the port, calls use, and closes the port.
func (p *program) withPort(use func(*openPort)) {
	dev, opened := p.device, time.Now()
	conn, err := p.site.open(dev)
	if err != nil {
		p.site.noteFault(dev, period{opened, time.Now()}, "the open failed: %v", err)
		return
	}

	port := &openPort{device: dev, wasRead: make(chan struct{}, 1), ended: make(chan struct{})}
	port.endpoint = &endpoint{port: conn, out: &dev.commands, in: &dev.replies, framer: dev.kind.protocol.newFramer()}
	go p.read(port)
	if !port.connect() {
		p.site.noteFault(dev, period{opened, time.Now()}, "the stick did not respond to its reset")
	}
	use(port)
	p.close(port, conn)
}

// read receives the device's messages until the port is closed or hung up.
func (p *program) read(port *openPort) {
	defer close(port.ended)
	err := port.endpoint.receive(func([]string) {
		select {
		case port.wasRead <- struct{}{}:
		default:
		}
	})

	if !port.isClosing.Load() {
		p.site.noteFault(p.device, lately(programTimeout), "the port was hung up: %v", err)
	}
}

func (p *program) close(port *openPort, conn io.Closer) {
	port.isClosing.Store(true)
	if err := conn.Close(); err != nil {
		p.site.note(reportedLoss, p.device, lately(2*programTimeout), "the program failed: %v", err)
	}

	<-port.ended
	if stray := port.endpoint.unread; len(stray) > 0 {
		p.site.noteFault(p.device, period{}, "the program has read the stray bytes %q", stray)
	}
}

// openPort is a port from its open to its close.
type openPort struct {
	device    *device
	endpoint  *endpoint
	wasRead   chan struct{} // signals each read
	ended     chan struct{} // closed after the last read
	isClosing atomic.Bool
}

// connect resets a Zigbee stick, and reports whether it has responded. Other devices need nothing.
func (o *openPort) connect() bool {
	e := o.endpoint
	ash, isZigbee := e.framer.(*ashFramer)
	if !isZigbee {
		return true
	}

	e.write(ash.reset())
	return o.await(func() bool {
		e.mu.Lock()
		defer e.mu.Unlock()
		return ash.isConnected
	})
}

// ask sends a request, and waits for the response. The audit finds out whether it came.
func (o *openPort) ask() {
	protocol := o.device.kind.protocol
	request := protocol.request(o.device.nextNumber())
	o.endpoint.send(request)
	if isForAbsentUnit := protocol.respond(request) == ""; isForAbsentUnit {
		time.Sleep(absentUnitTimeout)
		return
	}

	o.await(func() bool {
		received, _ := o.device.replies.received.contents()
		return slices.ContainsFunc(received, func(m message) bool { return m.text == protocol.respond(request) })
	})
}

// tell sends a line of at least the given size, which has no response.
func (o *openPort) tell(size int) {
	line := fmt.Sprint("set ", o.device.nextNumber())
	o.endpoint.send(line + strings.Repeat(".", max(0, size-len(line))))
}

// await waits until isDone, for at most programTimeout.
func (o *openPort) await(isDone func() bool) bool {
	timeout := time.After(programTimeout)
	for !isDone() {
		select {
		case <-o.wasRead:
		case <-o.ended:
			return false
		case <-timeout:
			return false
		}
	}
	return true
}
