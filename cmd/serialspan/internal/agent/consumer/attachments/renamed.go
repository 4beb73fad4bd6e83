package attachments

import (
	"errors"
	"fmt"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/resolver"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/registry/naming"
)

// deviceOf finds a device, even if it is unplugged or offline.
func (s *Set) deviceOf(query string) (registry.Status, error) {
	return resolver.EvenIfAway(s.resolve(query))
}

// mayStandFor reports whether an attachment leads to the device, or has lost its device and may be pointed at this one.
func (s *Set) mayStandFor(a client.Attachment, device registry.Status) bool {
	found, err := s.deviceOf(a.Device)
	if err != nil {
		return a.Origin == client.OriginCommand
	}
	return found.Owner == device.Owner && found.Device.Name == device.Device.Name
}

// repoint gives the device of spec to a command's attachment at the same place, if that has lost its own device. The
// attachment keeps its options. The caller saves the state files.
func (s *Set) repoint(spec client.AttachmentSpec, who control.Caller) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.byPlace[spec.Where()]
	if w == nil || w.origin != client.OriginCommand || w.spec.Kind() != spec.Kind() {
		return nil
	}
	if _, err := s.deviceOf(w.spec.Device); err == nil || s.find(spec) == w { // Attach follows a rename that the resolver knows
		return nil
	}
	if err := w.mayChange("attach", who); err != nil {
		return err
	}

	next := w.spec
	next.Device = spec.Device
	return s.change(w, next)
}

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
