package device

import (
	"context"
	"errors"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/port"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
)

// A port is opened when somebody first asks for the device, and then stays open. The
// agent does not open ports at its start: it would take them from programs of its own
// machine, and each open moves DTR and RTS, which resets many boards. Until the first
// open the port is only inspected from outside. A gateway, and a port whose
// rule has a history, are opened at once.

// inspectAgain is how often a port is inspected while another program has it. If only an
// open shows the other program, as when that runs in another container, opens are also
// this far apart: each moves DTR and RTS, and applications ask again and again.
const inspectAgain = 10 * time.Second

// requestPort makes Run open the port, unless it is open, and waits for the result. If there
// is no port, the error is a *session.CloseError that says why.
func (d *Device) requestPort(ctx context.Context) error {
	return d.requestPortWithin(ctx, d.openPatience())
}

func (d *Device) requestPortWithin(ctx context.Context, limit time.Duration) error {
	outcome := make(chan error, 1)
	d.mu.Lock()
	if d.release != nil || !d.want.Openable() || d.closeReason.Code != 0 || time.Now().Before(d.noOpenBefore) {
		defer d.mu.Unlock()
		return d.portErrorLocked()
	}
	d.isRequested = true
	d.requests = append(d.requests, outcome)
	d.mu.Unlock()
	wake(d.recheck)
	patience := time.NewTimer(limit)
	defer patience.Stop()
	select {
	case err := <-outcome:
		return err
	case <-patience.C:
		return &session.CloseError{Code: session.CodeGone, Text: d.whyGone()}
	case <-ctx.Done():
		return ctx.Err()
	}
}

// portErrorLocked returns why there is no port, or nil if there is one. mu is held.
func (d *Device) portErrorLocked() error {
	why := session.CloseError{Code: session.CodeGone, Text: d.whyGoneLocked()}
	switch {
	case d.closeReason.Code != 0:
		why = d.closeReason
	case d.release != nil:
		return nil
	case d.busy && d.want.Openable():
		why.Code = session.CodeOccupied
	}
	return &why
}

// answerRequestsLocked gives all callers of requestPort their result. mu is held.
func (d *Device) answerRequestsLocked() {
	for _, outcome := range d.requests {
		outcome <- d.portErrorLocked()
	}
	d.requests = nil
}

// wantsOpen reports whether the port shall be open, and whether there is one to open.
func (d *Device) wantsOpen() (asked, openable bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.want.Openable() {
		d.answerRequestsLocked()
	}
	// A history also has what the device sends while nobody uses it.
	keeps := d.want.Rule.History > 0 && !time.Now().Before(d.noOpenBefore)
	keeps = keeps || d.want.isGateway() && !d.want.Rule.CloseUnused
	return d.isRequested || keeps, d.want.Openable()
}

// inspect checks, without opening the port, whether it could be opened.
func (d *Device) inspect() error {
	d.mu.Lock()
	path, spared := d.want.Candidate.Path, time.Now().Before(d.noOpenBefore)
	d.mu.Unlock()
	if spared {
		return port.ErrBusy
	}
	var err error
	if !profile.IsGateway(path) {
		err = d.config.Look(path)
	}
	d.mu.Lock()
	changed := d.setFaultLocked(err)
	d.mu.Unlock()
	if changed && err != nil {
		d.log.Warn("port cannot be opened now", "err", err)
	}
	if changed {
		d.config.Changed()
	}
	return err
}

// setFaultLocked notes why the port is not open; nil: it is open, or nobody has asked
// for it. It reports whether the text has changed. mu is held.
func (d *Device) setFaultLocked(err error) (changed bool) {
	text := ""
	switch {
	case err == nil:
	case !d.want.Present:
		text = "unplugged"
	case errors.Is(err, errUnwanted):
		text = "being opened again"
	default:
		text = err.Error()
	}
	changed = d.fault != text
	d.fault, d.away, d.busy = text, isAway(err), errors.Is(err, port.ErrBusy)
	return changed
}

// whyGone returns the reason for consumers whose sessions waited in vain for the port.
func (d *Device) whyGone() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.whyGoneLocked()
}

// whyGoneLocked is whyGone while mu is held.
func (d *Device) whyGoneLocked() string {
	switch {
	case d.want.Candidate.Skip != "":
		return "left alone: " + d.want.Candidate.Skip
	case !d.want.Present:
		return "unplugged"
	case d.fault == "":
		return "being opened"
	}
	return d.fault
}
