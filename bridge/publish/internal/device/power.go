package device

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/publish/internal/slot"
	"github.com/serialspan/serialspan/bridge/session"
)

// shortestSuspend is shorter than any suspend, but longer than an error in measuring one.
const shortestSuspend = 100 * time.Millisecond

// power holds what a consumer needs to know after a gap: whether the device can have lost power, and whether it has had
// traffic. It is safe for concurrent use, and acquires no other lock.
type power struct {
	began     time.Time
	trafficAt atomic.Int64 // counted from began

	mu    sync.Mutex
	epoch session.PowerEpoch
	slept time.Duration // Config.Slept when epoch was set
}

// epochOf returns the epoch of a port that has just been opened with spec. It does not outlast the agent unless the
// kernel identifies the port. Nor does it if an output rests off: each open raises it, which resets some devices.
func epochOf(port slot.Port, spec PortSpec) session.PowerEpoch {
	if known, ok := port.(incarnated); ok && spec.DTR != line.DriveOff && spec.RTS != line.DriveOff {
		if id := known.Incarnation(); id != 0 {
			return session.PowerEpoch(id | 1)
		}
	}
	return briefEpoch()
}

// briefEpoch returns a new epoch that ends with this agent.
func briefEpoch() session.PowerEpoch { return session.PowerEpoch(rand.Uint64()&^1 | 2) }

// begin records a port that the agent has not watched until now.
func (p *power) begin(epoch session.PowerEpoch, slept time.Duration) {
	p.noteTraffic()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.epoch = epoch
	p.slept = slept
}

func (p *power) current() session.PowerEpoch {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.epoch
}

// renewAfterSuspend gives the port a new epoch if the host has been suspended, and reports whether it did.
func (p *power) renewAfterSuspend(port slot.Port, slept time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if slept-p.slept < shortestSuspend {
		return false
	}

	next := epochOf(port, PortSpec{})
	if next == p.epoch || !p.epoch.OutlastsAgent() { // the kernel does not count a hibernation
		next = briefEpoch()
	}
	p.epoch = next
	p.slept = slept
	return true
}

func (p *power) noteTraffic() { p.trafficAt.Store(int64(time.Since(p.began))) }

func (p *power) idleTime() time.Duration {
	return time.Since(p.began) - time.Duration(p.trafficAt.Load())
}

// checkSuspend tells the sessions if this host has been suspended. A USB device can lose power then, and keep its tty.
func (m *portManager) checkSuspend() {
	port := m.slot.Current()
	if port == nil || m.spec().isGateway() || !m.power.renewAfterSuspend(port, m.config.Slept()) {
		return
	}

	m.power.noteTraffic() // the port was not watched
	m.mu.Lock()
	m.presence.restart()
	m.mu.Unlock()
	for _, l := range m.leases.all() {
		l.link.OfferControl(m.portOpen())
	}
}

// portOpen returns the control that announces the present port.
func (c *core) portOpen() session.Control {
	return session.Control{Kind: session.KindPort, Bits: session.PortOpen, Number: uint64(c.power.current())}
}

// describePower sets the fields of an ACCEPT that tell what the consumer may have missed.
func (c *core) describePower(accept *session.Accept) {
	if c.slot.Current() != nil {
		accept.Power = c.power.current()
		accept.IdleMillis = uint64(c.power.idleTime().Milliseconds())
	}
}
