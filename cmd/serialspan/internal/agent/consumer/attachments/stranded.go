package attachments

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/waits"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

// StrandedProblems lists the PTYs whose programs have not recovered from a hang-up, although the device has been back
// for waits.Limit. It must be called regularly, because it measures that time.
func (s *Set) StrandedProblems(tracker *waits.Tracker) []problem.Problem {
	var found []problem.Problem
	for _, w := range s.createdPTYs() {
		p := s.attacher.Stranded(w.id) // reads /proc, so mu is not held
		if p.IsZero() {
			continue
		}

		device, err := s.resolve(w.spec.Device)
		if err != nil || !isUsable(device.Device, w.spec) || isBlocked(tracker, w.spec) {
			continue
		}

		status, _ := s.attacher.Status(w.id)
		p.Object = "attachment " + w.spec.Where()
		p.Device = w.spec.Device
		p.Cause += ", although the device is back"
		p.Next = w.strandedAdvice(status.SuggestedHangup, device.Device)
		if p.Code.IsNote() {
			p.Next = "if your program has stopped working, " + p.Next
		}
		found = append(found, p)
	}
	return s.stranded.overdue(found)
}

// strandedAdvice says how to get a stranded program working again.
func (w *wantedAttachment) strandedAdvice(suggested use.Hangup, device registry.Device) string {
	const restart = "restart the program"
	if suggested != use.HangupNever || !mayAdvise(suggested, w.spec, device) {
		return restart
	}
	return restart + "; or, if it polls or only listens, " + w.hangupStep(client.HangupAuto)
}

// createdPTYs returns copies of the PTY attachments that exist.
func (s *Set) createdPTYs() (all []wantedAttachment) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.all {
		if w.id != "" && w.spec.Kind() == client.KindPTY {
			all = append(all, *w)
		}
	}
	return all
}

// isUsable reports whether a program could use a device that is present, without taking it from another program.
func isUsable(device registry.Device, spec client.AttachmentSpec) bool {
	if device.State != registry.StateInUse {
		return device.State == registry.StateAvailable
	}
	isShared := slices.Contains(device.Capabilities, session.CapabilityModbus) || strings.HasPrefix(device.Detail, registry.DetailShared)
	return isShared || spec.ReadOnly
}

// isBlocked reports whether the cause of an attachment's hang-up persists. The registry knows nothing of denied
// access, and learns late that a host is unreachable.
func isBlocked(tracker *waits.Tracker, spec client.AttachmentSpec) bool {
	key := waits.Key{Consumer: waits.Attachment(spec.Where()), Device: spec.Device}
	_, isDenied := tracker.Denials()[key]
	return isDenied || slices.ContainsFunc(tracker.Waits(), func(w waits.Wait) bool { return w.Key == key })
}

// reopenTimer gives programs time to open their ports again. The zero value is ready, and it is safe for concurrent
// use.
type reopenTimer struct {
	mu        sync.Mutex
	backSince map[hangup]time.Time
}

// hangup identifies one hang-up of one attachment.
type hangup struct {
	object string
	at     time.Time
}

// overdue takes the problems of all stranded programs whose devices are back. It returns those that every call for
// waits.Limit has included.
func (r *reopenTimer) overdue(found []problem.Problem) (all []problem.Problem) {
	r.mu.Lock()
	defer r.mu.Unlock()

	backSince := map[hangup]time.Time{}
	for _, p := range found {
		key := hangup{object: p.Object, at: p.Since}
		backSince[key] = cmp.Or(r.backSince[key], time.Now())
		if time.Since(backSince[key]) >= waits.Limit {
			p.Since = backSince[key]
			all = append(all, p)
		}
	}
	r.backSince = backSince
	return all
}
