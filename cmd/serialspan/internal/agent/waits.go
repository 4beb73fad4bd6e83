package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/waits"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// The consumers in a waits.Key. An attachment's place or a user's ID follows the first two.
const (
	attachmentConsumer    = "attachment "
	userConsumer          = "user "
	homeAssistantConsumer = "Home Assistant"
)

const (
	// waitPoll is how often waits are looked at, while there are any.
	waitPoll = 500 * time.Millisecond
	// suspectAfter is how long a consumer waits for its node until the path to it is measured.
	suspectAfter = 5 * time.Second
	// checksAtOnce bounds the idle waits that are checked at the same time.
	checksAtOnce = 16
)

func (a *Agent) observeAttachment(where, device string, config use.Config) use.Config {
	return a.waits.Observe(waits.Key{Consumer: attachmentConsumer + where, Device: device}, config)
}

// observeProgram takes the config of Uses. The errors of its Resolve are those of the control API, and
// lack the facts that a problem needs. So the tracker sees those of target.
func (a *Agent) observeProgram(who control.Caller, device string, config use.Config) use.Config {
	config.Resolve = a.target
	config = a.waits.Observe(waits.Key{Consumer: fmt.Sprint(userConsumer, who.User), Device: device}, config)
	observed := config.Resolve
	config.Resolve = func(ctx context.Context, query string) (use.Target, error) {
		target, err := observed(ctx, query)
		return target, controlError(err)
	}
	return config
}

func (a *Agent) observeHomeAssistant(device string, config use.Config) use.Config {
	config.Report = a.events.ReportConsumer
	return a.waits.Observe(waits.Key{Consumer: homeAssistantConsumer, Device: device}, config)
}

// followWaits keeps the causes of waits up to date, until ctx is done.
func (a *Agent) followWaits(ctx context.Context) {
	for problems := 0; ; {
		all, before := a.waits.Waits(), problems
		problems = 0
		var checks errgroup.Group
		checks.SetLimit(checksAtOnce)
		for _, w := range all {
			if w.IsProblem {
				problems++
			}
			if _, isMissing := errors.AsType[*use.TargetError](w.Cause); isMissing || isSilence(w.Cause) {
				a.mesh.Expect(w.Owner)
			}
			if w.For >= suspectAfter && (isSilence(w.Cause) || errors.Is(w.Cause, waits.ErrStuck)) {
				a.narrow.Suspect(w.Owner, time.Now().Add(-w.For))
			}
			if queued := a.queuedBehind(w); queued != nil {
				checks.Go(func() error {
					if a.answersWait(ctx, w.Owner, w) {
						a.waits.Checked(w, queued)
					}
					return nil
				})
			} else if w.Idle {
				checks.Go(func() error { a.waits.Checked(w, a.causeNow(ctx, w)); return nil })
			}
		}
		if problems != before {
			a.changes.tell()
		}
		_ = checks.Wait() // none fails
		began, again := a.waits.Began(), (<-chan time.Time)(nil)
		if len(all) > 0 {
			began, again = nil, time.After(waitPoll)
		}
		select {
		case <-began:
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}

// isSilence reports whether a cause says only that the owner is not heard.
func isSilence(cause error) bool {
	_, isClose := errors.AsType[*session.CloseError](cause)
	return !isClose && (errors.Is(cause, use.ErrNoAnswer) || errors.Is(cause, waits.ErrBroken))
}

// isTaken reports whether a cause says that others have the device.
func isTaken(cause error) bool {
	return errors.Is(cause, session.CodeBusy) || errors.Is(cause, session.CodeKicked) || errors.Is(cause, session.CodeFull)
}

// queuedBehind returns a refusal for a consumer that has got no answer while another one has its device,
// and otherwise nil. With busy "wait" an owner answers late, and the program may give up before that.
func (a *Agent) queuedBehind(w waits.Wait) error {
	if !errors.Is(w.Cause, use.ErrNoAnswer) || w.For < time.Second {
		return nil
	}
	found, err := a.resolver.Resolve(w.Device)
	if err != nil || found.Owner != w.Owner || found.Device.State != registry.StateInUse || found.Device.User.IsZero() || a.narrow.Cause(w.Owner) != "" {
		return nil
	}
	if _, isHere := a.waits.Holder(waits.Device{Owner: found.Owner, Name: found.Device.Name}, w.Key); !isHere && found.Device.User == a.mesh.Self() {
		return nil // the owner still holds the consumer's own session
	}
	return &session.CloseError{Code: session.CodeBusy, Text: "held by " + a.nameOf(found.Device.User)}
}

// causeNow returns why the consumer would wait if it tried now, nil if it would get its device. It
// does not open the device: that would take it from others, and move DTR and RTS.
func (a *Agent) causeNow(ctx context.Context, w waits.Wait) error {
	target, err := a.resolver.Target(ctx, w.Device)
	if err != nil {
		return &use.TargetError{Err: err}
	}
	device := a.entry(target.Owner, target.Device).Device
	inUse := device.State == registry.StateInUse
	switch {
	case device.State == registry.StateFault:
		return &session.CloseError{Code: session.CodeGone, Text: device.Detail}
	case inUse && device.User.IsZero():
		return &session.CloseError{Code: session.CodeOccupied, Text: device.Detail}
	case inUse && isTaken(w.Cause), errors.Is(w.Cause, session.ErrProtocol), errors.Is(w.Cause, session.CodeProtocol):
		return w.Cause
	case errors.Is(w.Cause, session.CodeRefused):
		if !a.mayCheck(target.Owner) || !a.mayOpen(ctx, target) {
			return w.Cause
		}
	case isSilence(w.Cause) && a.isNarrow(ctx, target.Owner): // a ping is small
		return w.Cause
	case !a.answersWait(ctx, target.Owner, w):
		return use.ErrNoAnswer
	}
	return nil
}

// entry returns the registry's entry of a device, the zero value if there is none.
func (a *Agent) entry(owner identity.NodeID, name string) registry.Status {
	status, err := a.registry.Resolve(name+"@"+owner.String(), nil)
	if away, ok := errors.AsType[*registry.AwayError](err); ok {
		status = away.Device
	}
	return status
}
