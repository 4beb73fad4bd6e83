package attachments

import (
	"errors"
	"fmt"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/resolver"
	"github.com/serialspan/serialspan/registry/naming"
)

// newName returns the query that finds the device of w after a rename, or "" if the device was not
// renamed.
func (s *Set) newName(w *wantedAttachment) string {
	_, err := s.resolve(w.spec.Device)
	if renamed, ok := errors.AsType[*resolver.RenamedError](err); ok {
		return renamed.Now
	}
	return ""
}

// renameStep returns advice on how to point w at the new name of its device, while keeping its place
// and options.
func (s *Set) renameStep(w *wantedAttachment, name string) string {
	where, isUSB := w.spec.Where(), w.spec.Kind() == client.KindUSB
	if w.origin == client.OriginFile {
		step := fmt.Sprintf(`set "device: %s" at %s`, name, w.configPlace)
		if isUSB && where == s.LinkFor(w.spec.Device) { // "usb: true" would create a link with the new name
			step += fmt.Sprintf(", and %s as the usb link", where)
		}
		return step
	}

	separator := " "
	if isUSB {
		separator = "=" // the value of --usb is optional
	}
	command := fmt.Sprintf("serialspan attach %s --%s%s%s", naming.ShellWord(name), w.spec.Kind(), separator, naming.ShellWord(where))
	if w.spec.Expose {
		command += " --expose"
	}
	if w.origin == client.OriginEphemeral {
		command += " --ephemeral"
	}
	return "point the attachment at the new name (its options are kept): " + command
}

// renameStepAt is like renameStep, but finds the attachment by the device and place of a.
func (s *Set) renameStepAt(a client.Attachment, name string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.all {
		if w.spec.Device == a.Device && w.spec.Where() == a.Where {
			return s.renameStep(w, name)
		}
	}
	return "use the new name"
}
