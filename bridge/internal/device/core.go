package device

import (
	"cmp"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/slot"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// core is what all parts of a device share. It has no lock: its fields never change, or guard themselves.
type core struct {
	config  Config
	log     *slog.Logger
	name    string
	current atomic.Pointer[Want] // only portManager.follow replaces it
	slot    *slot.Slot
	leases  *leaseSet
	queue   queue
	history history
	silence silence
	// historyFile stores the history, with keep_history.
	historyFile historyFile
	// unfinished lets the next session go on with the assist of a Zigbee stick.
	unfinished lastRun

	fromPort, toPort atomic.Uint64 // see Totals
	opens            atomic.Int64  // how often the port was opened
}

func newCore(config Config, w Want) *core {
	c := &core{config: config, log: config.Logger.With("device", w.Name), name: w.Name, slot: slot.New(), leases: newLeaseSet()}
	c.current.Store(&w)
	c.silence.changed = make(chan struct{}, 1)
	c.silence.follow(w)
	c.history.resize(w.Rule.History)
	return c
}

// want returns how the device shall run. Nobody changes the result.
func (c *core) want() *Want { return c.current.Load() }

// record adds an event to the history and gives it to the monitors. It never blocks.
func (c *core) record(e capture.Event) {
	c.history.add(e)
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
func (c *core) holdTime(l *lease) time.Duration { return max(c.want().Rule.Hold, l.leastHold()) }

// portHoldTime returns how long the sessions wait for a lost port.
func (c *core) portHoldTime() time.Duration {
	hold := c.want().Rule.Hold
	for _, l := range c.leases.all() {
		if _, isReplay := l.role.(*replayer); !isReplay { // the history needs no port
			hold = max(hold, l.leastHold())
		}
	}
	return hold
}

// end ends the session of l, unless it has ended already. After it returns, nothing from the
// session reaches the port.
func (c *core) end(l *lease, why session.CloseError) {
	if !l.readOnly {
		c.queue.noteRelease() // first, since the next step wakes those who wait
	}
	if !c.leases.remove(l) {
		return
	}
	lost := l.link.Close(why)
	l.role.stop(why.Code)
	if a, ok := l.role.(*zigbeeAssistant); ok && a.handsOver {
		lost = 0 // the consumer reports a gap if the next process does not send them
	}
	stats, _ := l.link.View()
	attributes := []any{"session", l.link.ID, "node", l.peer, "reason", why.Code.Error(), "sent", stats.Sent, "received", stats.Received}
	ended := endedSession{why: why}
	if lost > 0 && why.Code != session.CodeNormal {
		ended.lost = uint64(lost)
		c.leases.countEndedGap(ended.lost)
		l.report(incident.Lost(incident.FromDevice, ended.lost, "the session ended before they were confirmed"))
		c.log.Warn("session ended with a gap", append(attributes, "lost", lost)...)
	} else {
		c.log.Info("session ended", attributes...)
	}
	if l.isUnconfirmed() { // the next session tells the gap that this one began with
		ended.lost, ended.unknown = l.succeeds.lost+uint64(lost), l.succeeds.unknown
	}
	if !l.readOnly {
		c.history.add(capture.Event{Kind: capture.Note, Text: c.config.NameOf(l.peer) + l.usedBy() + " ends"})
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

// clip shortens text to what fits into a control.
func clip(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), session.MaxText)], "")
}

// wake signals ch, unless a signal is waiting there already.
func wake(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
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
		i.Consumer, i.Program = peer, c.programOf(peer, open)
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
	rule := d.want().Rule
	return rule.Allows(peer) || rule.AllowsRead(peer)
}
