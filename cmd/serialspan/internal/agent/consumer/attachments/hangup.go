package attachments

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/registry/naming"
)

// withoutDefaultHangup turns a request for "hangup: auto" into a reset, so that the default is never stored.
func withoutDefaultHangup(spec client.AttachmentSpec) client.AttachmentSpec {
	if spec.Hangup.IsDefault() && spec.Hangup != client.HangupAuto {
		spec.Hangup = client.HangupAuto
		spec.Reset = strings.TrimPrefix(spec.Reset+",hangup", ",")
	}
	return spec
}

// WithHangupAdvice adds advice to the note about a device's recent events, if an attachment of that
// device shows signs that it needs a different hangup setting.
func (s *Set) WithHangupAdvice(notes []problem.Problem) []problem.Problem {
	isNote := func(p problem.Problem) bool { return p.Code == problem.NoteRecentEvents }
	if !slices.ContainsFunc(notes, isNote) {
		return notes
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.all {
		status, _ := s.attacher.Status(w.id)
		if status.SuggestedHangup == use.HangupOutage {
			continue
		}
		device := s.lastKnown(w.spec.Device)
		at := slices.IndexFunc(notes, func(p problem.Problem) bool { return isNote(p) && p.Object == "device "+device.Name })
		if at >= 0 && mayAdvise(status.SuggestedHangup, w.spec, device) {
			notes[at].Next = w.hangupAdvice(status.SuggestedHangup) + "; " + notes[at].Next
		}
	}
	return notes
}

// lastKnown returns the device that a query refers to, even if it is away. For an unknown device, only
// the name is set.
func (s *Set) lastKnown(query string) registry.Device {
	found, err := s.resolve(query)
	if err == nil {
		return found.Device
	}
	if away, ok := errors.AsType[*registry.AwayError](err); ok {
		return away.Device.Device
	}
	name, _, _ := strings.Cut(query, "@")
	return registry.Device{Name: name}
}

// mayAdvise reports whether the attachment supports the hangup key, and a different value can suit the device's
// programs. use.HangupNever suggests keeping the port open after the hold time, for which the advice is "auto". The
// program of a printer or a board does not only poll or listen, so it would gain nothing from that.
func mayAdvise(suggested use.Hangup, spec client.AttachmentSpec, device registry.Device) bool {
	traits := profile.TraitsOf(device.Kind)
	isAutoUseless := spec.Hangup.IsDefault() || traits.HasKnownPrograms
	if traits.HasReopeningPrograms || (suggested == use.HangupNever && isAutoUseless) {
		return false
	}

	spec.Hangup = client.HangupReplug
	return spec.Err() == nil
}

// hangupAdvice says when and how to change the attachment's hangup setting. The advice is conditional,
// because only the user knows what the program needs.
func (w *wantedAttachment) hangupAdvice(suggested use.Hangup) string {
	value := client.HangupAuto
	sign := fmt.Sprintf("no program has reopened %s since its hang-up; if yours polls or only listens", w.spec.Where())
	if suggested == use.HangupReplug {
		value = client.HangupReplug
		sign = fmt.Sprintf("the device has sent nothing since it was replugged; if the program at %s sets it up only when it opens the port", w.spec.Where())
	}
	return sign + ", " + w.hangupStep(value)
}

// hangupStep says how to change the attachment's hangup setting.
func (w *wantedAttachment) hangupStep(value client.Hangup) string {
	if value.IsDefault() {
		value = "auto"
	}
	if w.origin == client.OriginFile {
		return fmt.Sprintf("set hangup: %s in its attachment (%s), and restart the program", value, w.configPlace)
	}

	command := fmt.Sprintf("serialspan attach %s --%s %s --hangup %s", naming.ShellWord(w.spec.Device), w.spec.Kind(), naming.ShellWord(w.spec.Where()), value)
	if w.spec.Expose {
		command += " --expose"
	}
	if w.origin == client.OriginEphemeral {
		command += " --ephemeral"
	}
	return fmt.Sprintf("stop the program, run `%s`, and start it again", command)
}
