package use

import (
	"time"

	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/use/internal/assist"
	"github.com/serialspan/serialspan/bridge/use/internal/modbusclient"
)

// partPort is all that the packages assist, nodeids and modbusclient get of a use. It implements the Port of each.
type partPort struct{ use *Use }

func (p partPort) Link() *link.Consumer              { return p.use.Link() }
func (p partPort) OpenLink() (*link.Consumer, error) { return p.use.linkAfter(nil) }
func (p partPort) Report(i Incident)                 { p.use.Report(i) }
func (p partPort) DropHeld()                         { p.use.nodeIDs.Drop() }
func (p partPort) IsInLongWait() bool                { return p.use.longWait.isOn() }
func (p partPort) IsInOutage() bool                  { return p.use.View().Failure != nil }

func (p partPort) WasPausedWithin(d time.Duration) bool { return p.use.reporter.Pauses.Left(d) > 0 }

func (p partPort) Forward(b []byte, ageLimit time.Duration, written age.Stamp) (unsent int, err error) {
	return p.use.nodeIDs.Send(b, ageLimit, written)
}

func (p partPort) SendNow(b []byte, ageLimit time.Duration, written age.Stamp) (unsent int, err error) {
	return p.use.sendNow(b, ageLimit, written)
}

func (p partPort) Reach() assist.Reach {
	u := p.use
	u.mu.Lock()
	defer u.mu.Unlock()
	_, hasStream := u.link.View()
	return assist.Reach{HasSession: u.hasSession, HasStream: hasStream, HasFailed: u.failure != nil, IsAway: u.Lines.state.Away() != ""}
}

func (p partPort) Stream() modbusclient.Stream {
	view := p.use.View()
	return modbusclient.Stream{IsOver: view.Over, IsWorking: view.Connected && view.Failure == nil, Stalled: p.Link().Stalled(), RoundTrip: view.RoundTrip}
}

func (p partPort) WithDevice(f func(modbusclient.Device)) {
	u := p.use
	u.mu.Lock()
	defer u.mu.Unlock()
	f(modbusclient.Device{
		Name: u.target.Device, Host: u.target.node(), Line: u.Lines.state.Status().Line, RuleLine: u.target.RuleLine,
		IsFrameless: u.Frameless, StaleLimit: u.staleLimit,
	})
}

func (p partPort) CountGap() { p.count(func(c *counters) { c.countGap(0) }) }

func (p partPort) CountRefusals(n int) { p.count(func(c *counters) { c.totals.Refusals += n }) }

func (p partPort) CountStale(n uint64, why string) {
	p.count(func(c *counters) { c.countLoss(n) })
	p.use.reportStale(n, why)
}

func (p partPort) CountInvalid(n uint64) {
	p.count(func(c *counters) { c.countGap(n) })
	p.use.observers.bytesLost(n)
	p.use.log.Warn("dropped bytes that are not a Modbus RTU request", "lost", n)
}

func (p partPort) count(change func(*counters)) {
	p.use.mu.Lock()
	defer p.use.mu.Unlock()
	change(&p.use.counters)
}
