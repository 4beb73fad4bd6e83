package device

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/internal/history"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/slot"
	"github.com/serialspan/serialspan/bridge/internal/standstill"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// core is what all parts of a device share. It has no lock: its fields never change, or guard themselves.
type core struct {
	config      Config
	log         *slog.Logger
	name        string
	id          uint64               // differs from that of an earlier device of this name; never 0
	currentSpec atomic.Pointer[Want] // only portManager.follow replaces it
	slot        *slot.Slot
	leases      *leaseSet
	queue       queue
	history     history.Buffer
	silence     silence
	pauses      standstill.Watch // runs while there are leases
	// historyStore stores the history, with keep_history.
	historyStore history.Store
	// zigbeeRun lets the next session go on with the assist of a Zigbee stick.
	zigbeeRun lastRun

	fromPort, toPort atomic.Uint64 // see Totals
	opens            atomic.Int64  // how often the port was opened
}

func newCore(config Config, spec Want) *core {
	if config.Slept == nil {
		config.Slept = standstill.SleepClock()
	}
	c := &core{config: config, log: config.Logger.With("device", spec.Name), name: spec.Name, id: rand.Uint64() | 1, slot: slot.New(), leases: newLeaseSet()}
	c.currentSpec.Store(&spec)
	c.silence.changed = make(chan struct{}, 1)
	c.silence.applySpec(spec)
	c.history.Resize(spec.Rule.History)
	return c
}

// spec returns how the device shall run. Nobody changes the result.
func (c *core) spec() *Want { return c.currentSpec.Load() }

// record adds an event to the history and gives it to the monitors. It never blocks.
func (c *core) record(e capture.Event) {
	c.history.Add(e)
	for _, l := range c.leases.all() {
		l.role.observe(e)
	}
}

// recordWritten counts and records bytes that the driver has taken.
func (c *core) recordWritten(p []byte) {
	if len(p) > 0 {
		c.toPort.Add(uint64(len(p)))
		c.silence.noteWrite(p)
		c.record(capture.Event{Kind: capture.ToDevice, Data: p})
	}
}

// holdTime returns how long the session of l outlives its stream.
func (c *core) holdTime(l *lease) time.Duration {
	hold := c.spec().Rule.Hold
	if l.isBrowserTab() { // it never resumes, and its baud rate lasts as long as its session
		hold = min(hold, session.DefaultHold)
	}
	return max(hold, l.minHold())
}

// portHoldTime returns how long the sessions wait for a lost port.
func (c *core) portHoldTime() time.Duration {
	hold := c.spec().Rule.Hold
	for _, l := range c.leases.all() {
		if _, isReplay := l.role.(*replayer); !isReplay { // the history needs no port
			hold = max(hold, l.minHold())
		}
	}
	return hold
}

// end ends the session of l, unless it has ended already. After it returns, nothing from the
// session reaches the port. Every session ends here.
func (c *core) end(l *lease, why session.CloseError) {
	if !l.readOnly {
		c.queue.noteRelease() // first, since the next step wakes those who wait
	}
	if a, ok := l.role.(*zwaveAssistant); ok {
		a.notifyWaitingFrames()
	}
	if !c.leases.remove(l) {
		return
	}
	lost, ended := c.closeAccount(l, why)
	stats, _ := l.link.View()
	attributes := []any{"session", l.link.ID, "node", l.peer, "reason", why.Code.Error(), "sent", stats.Sent, "received", stats.Received}
	if lost > 0 && (why.Code != session.CodeNormal || l.isAbandoned.Load()) {
		c.leases.countEndedGap(lost)
		l.report(incident.Lost(incident.FromDevice, lost, "the session ended before they were acknowledged"))
		c.log.Warn("session ended with a gap", append(attributes, "lost", lost)...)
	} else {
		c.log.Info("session ended", attributes...)
	}
	if !l.readOnly {
		c.history.Add(capture.Event{Kind: capture.Note, Text: c.config.NameOf(l.peer) + l.usedBy() + " ends"})
	}
	c.config.EndedSessions.add(l.peer, l.link.ID, ended)
	c.config.Changed()
}

// endAll ends sessions, the oldest first, until there is none.
func (c *core) endAll(why session.CloseError) {
	for all := c.leases.all(); len(all) > 0; all = c.leases.all() {
		c.end(all[0], why)
	}
}

// reportHostPauses reports each time that this host stands still while the device has sessions, until ctx is done.
func (c *core) reportHostPauses(ctx context.Context) {
	for ctx.Err() == nil {
		_, changed := c.leases.watch()
		c.pauses.Run(ctx, func() bool { return len(c.leases.all()) > 0 }, func(lasted time.Duration) {
			c.report(incident.Incident{Kind: incident.Outage, Text: "the device's host" + incident.StoodStill, Lasted: lasted})
		})
		chans.Wait(ctx, changed)
	}
}

// clip shortens text to what fits into a control.
func clip(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), session.MaxText)], "")
}

// report passes an incident of the device on to Config.Report. It does not block, and the caller may
// hold any lock.
func (c *core) report(i incident.Incident) {
	if c.config.Report != nil {
		i.Device = c.name
		c.config.Report(i)
	}
}

// reporterFor returns the report function of a lease, which adds its program to each incident.
func (c *core) reporterFor(peer identity.NodeID, open session.Open) func(incident.Incident) {
	return func(i incident.Incident) {
		i.Consumer = peer
		i.Program = c.programOf(peer, open)
		c.report(i)
	}
}

// programOf names the program behind an OPEN: "server (console of user 1000)".
func (c *core) programOf(peer identity.NodeID, open session.Open) string {
	what := cmp.Or(open.Kind, "program")
	if open.Claim != "" {
		what = "claim " + open.Claim
	} else if open.User != "" {
		what += " of " + open.User
	}
	return c.config.NameOf(peer) + " (" + what + ")"
}

// Shows reports whether the rule lets the peer open or read the device.
func (d *Device) Shows(peer identity.NodeID) bool {
	rule := d.spec().Rule
	return rule.Allows(peer) || rule.AllowsRead(peer)
}
