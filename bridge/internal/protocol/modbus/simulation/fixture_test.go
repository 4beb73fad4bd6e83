package simulation_test

import (
	"context"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus/consumer"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
)

const ms = time.Millisecond

// Faults happen until faultsEnd, and programs run until simulationEnd.
const (
	faultsEnd     = 20 * time.Second
	simulationEnd = 45 * time.Second
)

// Faults that a simulation can inject.
const (
	cut             = "cut"
	silence         = "silence"
	stall           = "stall"
	gatewayStall    = "gateway stall"
	ownerRestart    = "owner restart"
	ownerCrash      = "owner crash"
	consumerRestart = "consumer restart"
)

// plan describes one simulation.
type plan struct {
	Seed                                 uint64
	Baud                                 int
	Units                                []simUnit // the first unit is always fast
	Programs                             []programConfig
	Faults                               []string
	Gateway, Echoes, KnowsEcho, AddsZero bool
	OtherMaster                          bool
	Pushes                               bool    // unit 1 sends unsolicited vendor-specific frames
	General                              byte    // unit that responds to ID 255 with its own ID, or 0 for none
	Server                               *quirks // nil if the device is a serial bus
	Name                                 string  // kind of simulation, for grouping results
	// IsCalm means that no faults affect fast units, so every request to them must succeed.
	IsCalm bool

	isControl bool
}

func oneOf[T any](r *rand.Rand, all ...T) T { return all[r.IntN(len(all))] }

func newPlan(seed uint64) *plan {
	r := rand.New(rand.NewPCG(seed, 0))
	chance := func(n int) bool { return r.IntN(n) == 0 }
	p := &plan{Name: "bus", Seed: seed, Baud: oneOf(r, 9600, 9600, 38400), Gateway: chance(3), Echoes: chance(5), AddsZero: chance(6), IsCalm: chance(3)}
	p.KnowsEcho, p.OtherMaster = p.Echoes && chance(2), !p.IsCalm && chance(3)

	for i := range 2 + r.IntN(4) {
		u := simUnit{Kind: oneOf(r, fast, dead, sleeping, odd), Think: time.Duration(5+r.IntN(40)) * ms, Queues: chance(2)}
		if i == 0 {
			u.Kind, u.AtZero = fast, !p.IsCalm && chance(5)
		} else if !p.IsCalm && !chance(3) {
			u.Kind = oneOf(r, slow, hiccups, hiccups, lossy)
		}
		if u.Kind == slow {
			u.Think = time.Duration(300+r.IntN(450)) * ms
		}
		p.Units = append(p.Units, u)
	}

	for range oneOf(r, 1, 1, 2, 3, 4) {
		h := programConfig{
			Way: oneOf(r, consumer.PTY, consumer.PTY, consumer.Stream, consumer.Numbered), Timeout: oneOf(r, 500*ms, 500*ms, time.Second, 5*time.Second),
			Flushes: chance(3), Repeats: chance(2), Writes: chance(2), Pause: oneOf(r, 50*ms, 300*ms, time.Second),
		}
		if h.Way == consumer.Numbered && chance(2) {
			h.Timeout = 15 * time.Second
		}
		h.Sleeps = h.Way == consumer.PTY && h.Timeout <= time.Second && chance(6)
		p.Programs = append(p.Programs, h)
	}

	for n := r.IntN(5); n > 0 && !p.IsCalm; n-- {
		fault := oneOf(r, cut, silence, stall, gatewayStall, gatewayStall, ownerRestart, ownerCrash, consumerRestart)
		if fault != ownerRestart || !p.OtherMaster { // the guarantees only cover a second master that the agent has already seen
			p.Faults = append(p.Faults, fault)
		}
	}

	return p
}

// newOddBusPlan returns a plan for a bus with one non-standard unit.
func newOddBusPlan(seed uint64) *plan {
	p, r := newPlan(seed+1<<50), rand.New(rand.NewPCG(seed, 4))
	switch unit := r.IntN(2); seed % 3 {
	case 0:
		p.Name, p.Units[unit].Moves = "bus: confirms another address", true
		for i := range p.Programs {
			p.Programs[i].Writes = true
		}
	case 1:
		p.Name, p.General = "bus: answers for unit 255", byte(1+unit)
		if p.Units[unit].Kind == odd { // a response with a different unit ID must have the expected size
			p.General = 1
		}
		p.IsCalm = p.IsCalm && p.Units[p.General-1].Kind == fast // an unresponsive unit 255 initially delays all units
	default:
		p.Name, p.Pushes, p.IsCalm = "bus: a vendor's frames", true, false
	}

	if p.OtherMaster {
		p.Name += ", second master"
	}
	return p
}

// addressOf returns the unit that handles a request, or 0 for a broadcast.
func (p *plan) addressOf(request []byte) byte {
	if request[0] == 255 {
		return p.General
	}
	return request[0]
}

func (p *plan) end() time.Duration {
	if p.Server != nil {
		return serverEnd
	}
	return simulationEnd
}

// hold blocks callers of wait until a deadline.
type hold struct{ until atomic.Int64 }

func (h *hold) set(d time.Duration) { h.until.Store(time.Now().Add(d).UnixNano()) }
func (h *hold) wait() {
	for time.Now().UnixNano() < h.until.Load() {
		time.Sleep(time.Duration(h.until.Load() - time.Now().UnixNano()))
	}
}

// heldConn is a connection that can be stalled without breaking.
type heldConn struct {
	net.Conn
	*hold
}

func (c heldConn) Read(p []byte) (int, error) {
	defer c.wait()
	return c.Conn.Read(p)
}

func (c heldConn) Write(p []byte) (int, error) {
	c.wait()
	return c.Conn.Write(p)
}

// fixture is a running simulation with an owner and its consumers.
type fixture struct {
	*bridgetest.Fixture
	plan     *plan
	wire     *wire
	server   *server // nil for a serial bus
	programs []*program
	port     *bridgetest.Port // nil when a gateway is used
	network  hold
	gateway  hold
	ports    []*bridgetest.Port // every port created so far
	far      net.Conn           // the gateway's end of its connection; guarded by Fixture.Set
	waits    []period           // waiting periods, during which a server must get no requests
}

type period struct{ from, to time.Time }

func (p period) contains(t time.Time) bool { return t.After(p.from) && t.Before(p.to) }

func (w *fixture) config() publish.Config {
	settings := line.Default()
	settings.Baud = uint32(w.plan.Baud)
	rule := profile.Rule{Match: profile.Match{VID: "0658"}, Name: "bus", Line: settings, Protocol: profile.ProtocolModbus, Hold: time.Minute}
	if rule.Modbus.Echo = w.plan.KnowsEcho; w.plan.Gateway {
		rule.Match = profile.Match{Path: "tcp://192.0.2.1:4196"}
	}
	if w.server != nil {
		rule = profile.Rule{Match: profile.Match{Path: "modbus://192.0.2.1:502"}, Name: "bus", Hold: time.Minute}
	}
	return publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}, Ports: publish.Ports{Dial: w.dialGateway}}
}

// dialGateway connects to an in-memory gateway or server. Writes to a gateway block until it reads them.
func (w *fixture) dialGateway(context.Context, string, string) (net.Conn, error) {
	if w.server != nil {
		if w.server.isRefusing() {
			return nil, syscall.ECONNREFUSED
		}
		near, far := w.server.accept()
		w.Set(func() { w.far = far })
		return near, nil
	}

	near, far := net.Pipe()
	answers, ended := make(chan []byte, 4096), make(chan struct{})
	w.wire.connect(func(p []byte) {
		select {
		case answers <- p:
		default: // the connection is closed
		}
	})

	w.Running.Go(func() {
		for {
			select {
			case p := <-answers:
				w.gateway.wait()
				_, _ = far.Write(p)
			case <-ended:
				return
			}
		}
	})

	w.Running.Go(func() {
		defer close(ended)
		for buf := make([]byte, 256); ; {
			w.gateway.wait()
			_ = far.SetReadDeadline(time.Time{})
			w.Set(func() { w.far = far })
			if n, err := far.Read(buf); n > 0 {
				w.wire.fromMaster(append([]byte(nil), buf[:n]...))
			} else if timeout, ok := err.(net.Error); !ok || !timeout.Timeout() {
				return
			}
		}
	})

	return near, nil
}

// plugPort connects a new port to the wire, for the next owner to open.
func (w *fixture) plugPort() {
	if w.plan.Gateway {
		return
	}

	port := bridgetest.NewPort()
	w.port = port
	w.Set(func() { w.Ports[bridgetest.Zwave.Path] = port })
	w.ports = append(w.ports, port)
	all := w.ports

	w.wire.connect(func(p []byte) {
		for _, port := range all {
			if port.WasOpened() {
				_, _ = port.FromDevice.Write(p) // fails once the port is closed
			}
		}
	})

	w.Running.Go(func() {
		for buf := make([]byte, 256); ; {
			n, err := port.ToDevice.Read(buf)
			if err != nil {
				return
			}
			w.wire.fromMaster(append([]byte(nil), buf[:n]...))
		}
	})
}

// attach starts a new Use for a program. As the manual requires, it sets answer_within for an RTU-over-TCP program
// whose timeout is under 900 ms.
func (w *fixture) attach(p *program) {
	config, options := w.Uses(byte(1+p.number), time.Minute), use.Options{Device: "bus", ModbusRecord: &p.record}
	var sink link.Sink = p.in
	if p.Way == consumer.PTY {
		sink = simPTY{p.in}
	} else if p.Way == consumer.Stream && p.Timeout < time.Second {
		options.AnswerWithin = p.Timeout - 50*ms
	}
	u := use.New(&config, w.Logger("consumer"), sink, use.NewMemory(session.TakeNormal), options)
	if old := p.current(); old != nil {
		u.Replace(old.Link().ID)
	}
	u.Start(w.Ctx, &w.Running, func(error) {})
	p.mu.Lock()
	defer p.mu.Unlock()
	p.use = u
}

// inject injects a fault and returns when it is over.
func (w *fixture) inject(fault string, r *rand.Rand) {
	length := time.Duration(100_000+r.IntN(oneOf(r, 1_500_000, 4_500_000))) * time.Microsecond
	switch fault {
	case cut:
		w.Set(func() { w.Down = true })
		w.Cut()
	case silence:
		w.Set(func() { w.Silent = true })
		w.Freeze()
	case stall:
		w.network.set(length)
	case gatewayStall:
		w.gateway.set(length)
		w.Set(func() {
			if w.far != nil {
				_ = w.far.SetReadDeadline(time.Now())
			}
		})
	case consumerRestart:
		p := oneOf(r, w.programs...)
		p.current().Cancel(use.ErrShutdown)
		p.current().Wait()
		w.attach(p)
		return
	default:
		w.restartOwner(fault == ownerCrash)
		return
	}

	time.Sleep(length)
	w.Set(func() { w.Down, w.Silent = false, false })
}

func (w *fixture) restartOwner(crashes bool) {
	if crashes { // drop the port and streams first, so the owner cannot shut down cleanly
		w.Set(func() {
			if w.Down, w.Broken = true, net.ErrClosed; w.far != nil {
				_ = w.far.Close()
			}
		})
		w.Cut()
		if w.port != nil {
			w.port.Unplug(net.ErrClosed)
		}
	}

	w.Set(func() { w.Down = true })
	w.RestartOwnerWith(func() publish.Config {
		config := w.config()
		config.AfterCrash = crashes || w.Publisher.LeavesAnswers()
		now := time.Now()
		if last := len(w.waits) - 1; last >= 0 && w.waits[last].contains(now) {
			w.waits[last].to = now
		}
		if config.AfterCrash {
			w.waits = append(w.waits, period{now, now.Add(30 * time.Second)})
		}
		return config
	})

	w.plugPort()
	w.Set(func() { w.Down, w.Broken = false, nil })
}

// withFixture sets up a simulation, starts its owner and calls run.
func withFixture(t *testing.T, pl *plan, run func(*fixture)) {
	w := &fixture{plan: pl, wire: newWire(pl)}
	if pl.Server != nil {
		w.server = newServer(w.wire)
	}

	var hardware []profile.Candidate
	if !pl.Gateway {
		hardware = append(hardware, bridgetest.Zwave)
	}
	w.Fixture = bridgetest.NewFixture(t, publish.Config{}, hardware...)
	defer w.Close()
	defer w.wire.end()
	defer func() {
		for _, port := range w.ports {
			port.Unplug(net.ErrClosed)
		}
	}()

	w.Set(func() {
		w.Serve = func(conn net.Conn) { _ = w.Publisher.Serve(w.OwnerCtx, heldConn{conn, &w.network}, identity.NodeID{1}) }
	})
	w.restartOwner(false)
	time.Sleep(time.Second)
	run(w)
}

// play runs the programs of a plan through agents. It calls check when all requests have ended.
func play(t *testing.T, pl *plan, check func(*fixture)) {
	withFixture(t, pl, func(w *fixture) {
		w.runPrograms()
		check(w)
	})
}

func (w *fixture) runPrograms() {
	pl := w.plan
	w.programs = programsOf(pl)
	for _, p := range w.programs {
		w.attach(p)
	}

	w.wire.begin()
	var running sync.WaitGroup
	for _, p := range w.programs {
		running.Go(func() { p.runAtAgent(pl) })
	}

	r := rand.New(rand.NewPCG(pl.Seed, 2))
	for _, fault := range pl.Faults {
		time.Sleep(time.Duration(r.Int64N(int64(faultsEnd) / int64(2*len(pl.Faults)))))
		if time.Since(w.wire.began) < faultsEnd-5*time.Second {
			w.inject(fault, r)
		}
	}

	running.Wait()
	time.Sleep(15 * time.Second)
	if w.server != nil { // a read on a PTY may wait for five server timeouts
		time.Sleep(40 * time.Second)
	}
	w.wire.end()
}

func programsOf(pl *plan) (all []*program) {
	for i, h := range pl.Programs {
		all = append(all, &program{programConfig: h, number: i, in: &inbox{arrived: make(chan struct{}, 1)}})
	}
	return all
}

// playOnCable is the control run: it connects the plan's only program directly to the bus or server, without
// agents.
func playOnCable(pl plan) (*program, *wire) {
	pl.isControl = true
	w, p := newWire(&pl), programsOf(&pl)[0]
	defer w.end()
	if pl.Server != nil {
		exchange, hangUp := newServer(w).direct(p.Timeout)
		defer hangUp()
		p.run(&pl, exchange)
		return p, w
	}
	w.connect(func(b []byte) { _, _ = p.in.Write(b) })
	w.begin()
	p.run(&pl, p.byRTU(func(request []byte) {
		if request != nil {
			w.fromMaster(request)
		}
	}))
	return p, w
}
