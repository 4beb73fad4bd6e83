package lifecycle

import "time"

// ExitRule says how long the bytes of a program that has closed its port wait for the device. The hold time only keeps
// an open port from being hung up. It must not make the command of an exited script arrive minutes later, so such bytes
// normally get the shorter time Wait. They get the hold time in two cases:
//
//   - They are a job for a printer that has stayed connected since they were written. A network outage then delays a
//     receipt, but a printer that was switched off does not start heating.
//   - A reply reader waits for their effect, as after "echo START >PORT; cat PORT". A reply reader is a later program that has
//     written nothing, and that opened the port within Wait. That does not apply to a printer.
type ExitRule struct {
	Wait, Hold time.Duration
	// IsPrinter says that the device is a printer. IsUnplugged says that its host is online, and does not have it.
	IsPrinter, IsUnplugged bool
	// HasGateway says that the device is behind a gateway. A session does not learn how long that has been silent.
	HasGateway bool
	// Present is how long the device has been connected without interruption, or 0 if that is unknown.
	Present time.Duration
	// ReadFor is how long the next program has had the port open without writing, or 0 if there is none.
	ReadFor time.Duration
}

// HasReplyReader reports whether a reply reader waits for bytes of this age.
func (r ExitRule) HasReplyReader(age time.Duration) bool {
	return !r.IsPrinter && r.ReadFor > 0 && age-r.ReadFor < r.Wait
}

// TryUntil returns the age up to which it is worth trying to reach the device, for bytes that now have the given age.
// Only a printer's host can say whether it has stayed connected.
func (r ExitRule) TryUntil(age time.Duration) time.Duration {
	if r.IsPrinter && !r.IsUnplugged {
		return max(r.Wait, r.Hold)
	}
	return r.limit(age)
}

// HasExpired reports whether bytes of this age must not reach the device now.
func (r ExitRule) HasExpired(age time.Duration) bool { return age >= r.limit(age) }

func (r ExitRule) limit(age time.Duration) time.Duration {
	switch {
	case r.IsPrinter:
		return max(r.Wait, min(r.Present, r.Hold))
	case r.HasReplyReader(age):
		return max(r.Wait, r.Hold)
	}
	return r.Wait
}

// Queued describes a closed program that has waited behind another one.
type Queued struct {
	// AtLeast and AtMost bound the time since its open.
	AtLeast, AtMost time.Duration
	// Outage is how long the outage in which it started has lasted after that, or 0 if there was none.
	Outage time.Duration
	// Reachable is how much of AtMost was not part of any outage.
	Reachable time.Duration
}

// HasQueuedExpired is HasExpired for such a program. The wait behind an earlier job does not count, however long it is.
func (r ExitRule) HasQueuedExpired(q Queued) bool {
	if !r.IsPrinter || r.Present == 0 {
		return q.Outage >= r.limit(q.AtMost)
	}

	wasInterrupted := r.Present < q.AtMost
	interruption := q.AtLeast - r.Present // at most from the open until the printer's return
	if !r.HasGateway {
		interruption = min(interruption, q.AtMost-q.Reachable)
	}
	if wasInterrupted && max(q.Outage, interruption) >= r.Wait {
		return true
	}
	return q.Outage >= max(r.Wait, r.Hold)
}
