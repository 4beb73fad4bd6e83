package device

import (
	"errors"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/publish/internal/slot"
	"github.com/serialspan/serialspan/bridge/session"
)

var _ link.Driver = (*writer)(nil)

// WriteFor implements link.Driver.
func (w *writer) WriteFor(p []byte, d time.Duration) (n int, isPresent bool, err error) {
	w.late.setHeld(line.ModemOutputs)
	w.lease.program.output.beginWrite()
	n, isPresent, err = w.out.WriteFor(p, d)
	w.recordWritten(p[:n])

	if errors.Is(err, slot.ErrStuck) {
		w.dropPending(len(p) - n)
		n, err = len(p), nil
	}
	if errors.Is(err, slot.ErrStale) {
		w.lease.notifyLostWrite(uint64(len(p) - n + w.lease.link.Discard()))
		n, err = len(p), nil
	}
	if n == len(p) || err != nil {
		w.lease.program.output.endWrite()
		w.yieldPort()
	}
	return n, isPresent, err
}

// Expired implements link.Driver. The link tells the consumer.
func (w *writer) Expired(n int, isNewGap, isAfterOutage bool) {
	l := w.lease
	l.program.output.endWrite()
	if isNewGap {
		l.gaps.Add(1)
		w.log.Warn("commands were dropped: too old when the device could take them", "session", l.link.ID, "node", l.peer)
	}

	why := incident.TooOldBehindLine
	if wasJustPaused := w.pauses.Left(session.MaxAllowance) > 0; isAfterOutage || wasJustPaused {
		why = incident.TooOld
	}
	l.lost.Add(uint64(n))
	l.report(incident.Lost(incident.ToDevice, uint64(n), why))
	w.yieldPort()
}

// acceptDates fills in the fields of an ACCEPT that are about dates. An assist has its own limits, and its consumer
// offers no dates. arrived is when the OPEN arrived.
func (a *arbiter) acceptDates(l *lease, open session.Open, accept *session.Accept, arrived time.Time) {
	spec := a.spec()
	l.link.SetCommandLimit(spec.Rule.StaleLimitToDevice())

	hasAssist := accept.Assist != session.AssistNone || accept.Zigbee
	accept.Clock = l.link.CheckDates(open.Dates && !hasAssist)
	if accept.Clock != nil {
		accept.Clock.HeldMillis = uint32(time.Since(arrived).Milliseconds())
		accept.IsShared = spec.isShared()
	}
}

// applyCommandLimit applies the rule's max_stale to the sessions that are already open.
func (a *arbiter) applyCommandLimit() {
	a.leases.gate <- struct{}{} // wait for any OPEN that is being decided under the old rule
	defer func() { <-a.leases.gate }()

	for _, l := range a.leases.all() {
		l.link.SetCommandLimit(a.spec().Rule.StaleLimitToDevice())
	}
}

// finishCommands ends the delivery of each session between two commands, before the device stops.
func (c *core) finishCommands() {
	var finishing sync.WaitGroup
	for _, l := range c.leases.all() {
		finishing.Go(l.link.StopReceiving)
	}
	finishing.Wait()
}
