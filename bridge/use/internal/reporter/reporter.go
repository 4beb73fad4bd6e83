// Package reporter tracks the outages of one use of a device, and words them as incidents. Only WatchHost starts a
// goroutine.
package reporter

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/frontend"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/kernel/standstill"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use/internal/reason"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

// Target describes where the device is.
type Target struct {
	Owner      identity.NodeID
	Node       string // the owner's host name; may be empty
	Device     string
	RoundTrip  time.Duration // 0 if it is unknown
	IsGateway  bool
	NeedsSetup bool // a radio that its program must set up again after its host has lost power
}

// Past is what a Reporter passes on to the next process. See use.SavedPast.
type Past struct {
	Owner identity.NodeID
	Node  string
	Cause string
	Since time.Duration
}

// End describes how a use has ended.
type End struct {
	Reason           reason.Reason
	IsHungUp         bool // the use ended because of Reason, and not at the program's request
	IsHoldExpired    bool
	IsStickRestarted bool
	IsShutdown       bool
}

// Reporter reports the incidents of one use, and tracks its outages. An outage lasts from the first failure until
// the use has a stream and its device again, or until the use ends. A Reporter is safe for concurrent use, and
// acquires no other lock.
type Reporter struct {
	report        func(incident.Incident) // may be nil
	program, kind string
	Pauses        standstill.Watch
	HasClosed     atomic.Bool // the program has closed, and the use only delivers its last bytes

	mu           sync.Mutex
	target       Target        // result of the last lookup; before that, only the device name is set
	outageStart  time.Time     // zero if there is no outage
	lastHeard    time.Time     // the earliest time at which the current outage can have begun; zero if that is outageStart
	cause        reason.Reason // cause of the current outage
	outageTarget Target        // where the device was when cause occurred; it may have moved since
	hadDevice    bool          // the program has had access to the device at some point
}

// New returns a Reporter that passes incidents to report, which may be nil. kind is the kind of the program's session.
func New(report func(incident.Incident), program, kind, device string) *Reporter {
	return &Reporter{report: report, program: program, kind: kind, target: Target{Device: device}}
}

// Add fills in the device and the program of an incident, and reports it.
func (r *Reporter) Add(i incident.Incident) {
	if r.report == nil {
		return
	}
	r.mu.Lock()
	i.Device = r.target.Device
	i.Owner = r.target.Owner
	i.Program = r.program
	i.Way = r.kind
	i.HasGateway = r.target.IsGateway
	r.mu.Unlock()
	r.report(i)
}

// WatchHost reports an outage each time that this host was paused, until stop is called. The end of ctx does not stop
// it, because a cancelled use may still wait for its owner.
func (r *Reporter) WatchHost(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var watching sync.WaitGroup
	watching.Go(func() {
		r.Pauses.Run(ctx, func() bool { return true }, func(lasted time.Duration) {
			r.Add(incident.Incident{Kind: incident.Outage, Text: "the host of {program}" + incident.StoodStill, Lasted: lasted})
		})
	})
	return func() {
		cancel()
		watching.Wait()
	}
}

// SinceStall returns the time since this host last resumed after a pause, or 0 if it was never paused.
func (r *Reporter) SinceStall() time.Duration {
	pause := r.Pauses.Last()
	if pause.Ended.IsZero() {
		return 0
	}
	return max(time.Since(pause.Ended), time.Nanosecond)
}

// RoundTrip returns the round trip to the owner at the last lookup, and 0 if it is not known.
func (r *Reporter) RoundTrip() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return min(r.target.RoundTrip, session.MaxRoundTrip)
}

// NoteTarget records the result of a lookup.
func (r *Reporter) NoteTarget(t Target) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if t.Owner != r.target.Owner || t.Node != "" {
		r.target = t
	}
	if t.Owner == r.outageTarget.Owner {
		r.outageTarget.Node = r.target.Node
	}
}

// Save returns the owner and the current outage of a suspended use. age is the age of the use's link.
//
// If the use has a session, two kinds of outage are not saved. A short one may be caused by the suspension itself.
// If the device is unavailable, the owner reports its return anyway.
func (r *Reporter) Save(owner identity.NodeID, age time.Duration, hasSession bool) Past {
	r.mu.Lock()
	defer r.mu.Unlock()
	past := Past{Owner: owner}
	if r.target.Owner == owner {
		past.Node = r.target.Node
	}
	if r.outageStart.IsZero() {
		return past
	}
	lasted := time.Since(r.outageStart)
	isLastingPathOutage := lasted >= incident.MinOutage && !isFromOwner(r.cause)
	if !hasSession || isLastingPathOutage {
		past.Cause = r.describeLocked().String()
		past.Since = age - lasted
	}
	return past
}

// Restore loads the saved owner and outage of a use that had a session in an earlier process. age is the age of the
// use's link.
func (r *Reporter) Restore(past Past, device string, age time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.target = Target{Owner: past.Owner, Node: past.Node, Device: cmp.Or(device, r.target.Device)}
	r.hadDevice = true
	if past.Cause != "" {
		r.outageStart = time.Now().Add(past.Since - age)
		r.cause = reason.Reason{Kind: reason.Saved, Detail: registry.Detail(past.Cause)}
	}
}

// NoteFailure starts an outage that began lasted ago. If an outage is already in progress, its cause is replaced
// only by a more specific one.
func (r *Reporter) NoteFailure(cause reason.Reason, lasted time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.outageStart.IsZero() {
		r.outageStart = time.Now().Add(-lasted)
		r.cause = cause
		r.outageTarget = r.target
	} else if isMoreSpecific(cause, r.cause) {
		r.cause = cause
		r.outageTarget = r.target
	}
}

// NoteStreamEnd is NoteFailure for a stream that has ended while a response was overdue by stalled. An idle session
// expects no response, so its outage may have begun at any time since lastHeard.
func (r *Reporter) NoteStreamEnd(cause reason.Reason, stalled time.Duration, lastHeard time.Time) {
	r.mu.Lock()
	if r.outageStart.IsZero() && !isFromOwner(cause) {
		r.lastHeard = lastHeard
	}
	r.mu.Unlock()
	r.NoteFailure(cause, stalled)
}

// isMoreSpecific reports whether cause explains an outage better than the previous cause does.
func isMoreSpecific(cause, previous reason.Reason) bool {
	if isFromOwner(cause) && !isFromOwner(previous) {
		return true
	}
	return isSilence(cause) && isVague(previous)
}

// ExtendOutage moves the start of the current outage back, if the owner has measured a longer outage. A use that
// only reads mistakes the silence for an idle device, and notices the outage only at its end.
func (r *Reporter) ExtendOutage(measured time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	began := time.Now().Add(-measured)
	if !r.outageStart.IsZero() && began.Before(r.outageStart) {
		r.outageStart = began
	}
}

// OutageLength returns how long the current outage has lasted, or 0 if there is none.
func (r *Reporter) OutageLength() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.outageStart.IsZero() {
		return 0
	}
	return time.Since(r.outageStart)
}

func isFromOwner(why reason.Reason) bool {
	return why.Kind == reason.Closed || why.Code == session.CodeGone
}

func isSilence(why reason.Reason) bool {
	return why.Kind == reason.NoAnswer || why.Kind == reason.Silent
}

// isVague reports whether a reason says only that there is no stream.
func isVague(why reason.Reason) bool { return why.Kind == reason.Unknown && !isFromOwner(why) }

// recoveryTime is how long a host may need to reach the other members again after it was paused.
const recoveryTime = 10 * time.Second

// describeLocked returns the cause of the current outage in words. mu is held.
func (r *Reporter) describeLocked() problem.Problem {
	pause := r.Pauses.Last()
	if !isFromOwner(r.cause) && pause.Began.Sub(r.outageStart) < standstill.MinPause && time.Since(pause.Ended) < recoveryTime {
		return problem.Problem{Cause: "its own host was paused"}
	}
	return describe(r.cause, r.outageTarget)
}

// minMargin is the smallest uncertainty about the start of an outage that an incident mentions.
const minMargin = 2 * time.Second

// lengthText returns the words for the length of the current outage. They contain no figure, because only
// incidents with equal texts count as repeats.
func (r *Reporter) lengthText() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lastHeard.IsZero() || r.outageStart.Sub(r.lastHeard) < minMargin {
		return "{time}"
	}
	return "{time} or more"
}

// endOutage ends the outage, and returns its length and cause. The length is 0 if there was none.
func (r *Reporter) endOutage() (lasted time.Duration, cause problem.Problem, hadDevice bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.outageStart.IsZero() {
		lasted = time.Since(r.outageStart)
		cause = r.describeLocked()
	}
	hadDevice = r.hadDevice
	r.hadDevice = true
	r.outageStart = time.Time{}
	r.lastHeard = time.Time{}
	r.cause = reason.Reason{}
	return lasted, cause, hadDevice
}

// NoteRecovery ends an outage because data flows again, and reports it unless it was short. isSameSession is true if
// the session has survived the outage.
func (r *Reporter) NoteRecovery(isSameSession bool) {
	r.mu.Lock()
	mayHaveStarted := r.target.NeedsSetup && (!isSameSession || r.cause.Code == session.CodeGone)
	r.mu.Unlock()
	length := r.lengthText()
	lasted, cause, hadDevice := r.endOutage()
	text := "{program} had an outage of " + length + ", and its session resumed: "
	switch {
	case lasted < incident.MinOutage:
		return
	case !hadDevice:
		text = "{program} waited {time} for the device: "
	case mayHaveStarted: // a hang-up or a reset of the stick may follow
		text = "{program} had an outage of " + length + ": "
	case !isSameSession:
		text = "{program} had an outage of " + length + ", and continued with a new session: "
	}
	r.Add(incident.Incident{Kind: incident.Outage, Text: text + cause.Cause, Lasted: lasted}) // no next step, because the outage is over
}

// ReportEnd reports the end of the use, unless the program simply closed a working device.
func (r *Reporter) ReportEnd(end End) {
	length := r.lengthText()
	lasted, outage, hadDevice := r.endOutage()
	cause := outage.String()
	hasOwnCause := end.IsHungUp && !end.IsHoldExpired
	if cause == "" || hasOwnCause {
		r.mu.Lock()
		cause = describe(end.Reason, r.target).String()
		r.mu.Unlock()
	}

	i := incident.Incident{Kind: incident.Hangup, Lasted: lasted, Wrong: true}
	what := "was hung up"
	staysConnected := r.kind == session.ModbusKind || (frontend.Of(r.kind).OutlastsUse && !end.IsStickRestarted)
	if staysConnected {
		i.Kind = incident.Outage
		what = "lost its session"
	}

	hasClosed := r.HasClosed.Load()
	isHungUp := end.IsHungUp && (!hasClosed || !hadDevice)
	losesOpenPort := !hasClosed && i.Kind == incident.Hangup
	switch {
	case isHungUp && hadDevice && lasted >= incident.MinOutage:
		i.Text = "{program} " + what + " after an outage of " + length + ": " + cause
	case isHungUp && hadDevice:
		i.Text = "{program} " + what + ": " + cause
	case isHungUp && lasted >= incident.MinOutage && losesOpenPort:
		i.Text = "{program} was hung up after waiting {time} for the device: " + cause
	case isHungUp:
		i.Text = "{program} did not get the device: " + cause
	case end.IsShutdown && !hasClosed:
		i.Text = "{program} " + what + ": its agent was stopped"
		i.Wrong = false
	case lasted >= incident.MinOutage:
		i.Kind = incident.Outage
		i.Text = "{program} closed the device after an outage of " + length + ": " + cause
	default:
		return
	}

	r.Add(i)
}

// describe explains in the past tense why no data could be transferred. The result has only a cause and a next step.
func describe(why reason.Reason, t Target) problem.Problem {
	node := "the device's host"
	if !t.Owner.IsZero() {
		node = cmp.Or(t.Node, t.Owner.Short())
	}

	switch {
	case why.Kind == reason.Lookup:
		if p := problem.FromError("", "", why.Err); p.Next != "" {
			return p
		}
		return quote("", registry.Detail(why.Error())) // an agent sends the registry's errors to a program as one string
	case why.Kind == reason.Saved:
		return quote("", why.Detail)
	case isVague(why):
		return problem.Problem{Cause: "there was no connection to " + node}
	case why.Code == session.CodeGone && t.IsGateway:
		return problem.Problem{Cause: node + " had no connection to the gateway"}
	// The owner's text is not used, because it often names only a failed read. The owner's own event has the real
	// cause.
	case why.Code == session.CodeGone:
		return problem.Problem{Cause: "the device on " + node + " was unplugged or had failed"}
	case isSilence(why):
		return problem.Problem{Cause: node + " did not respond"}
	case why.Kind != reason.Closed:
		return problem.FromError("", "", why.Err)
	case why.Code == session.CodeShuttingDown:
		return problem.Problem{Cause: "the agent on " + node + " was stopped"}
	case why.Detail == "":
		return problem.Problem{Cause: why.Code.Error()}
	case why.NamesTaker(), why.Code == session.CodeBusy:
		return quote("the device was ", why.Detail)
	}
	return quote(why.Code.Error()+": ", why.Detail)
}

// quote returns the words of another process, with an introduction before their cause.
func quote(introduction string, words registry.Detail) problem.Problem {
	cause, next := words.Split()
	return problem.Problem{Cause: introduction + cause, Next: next}
}
