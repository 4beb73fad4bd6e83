package attachments

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/resolver"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/waits"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/registry/naming"
)

// missingDevices records since when the device of each attachment has been missing.
type missingDevices struct {
	mu    sync.Mutex
	since map[string]time.Time
}

// CheckMissing resolves the devices of all attachments. For each device that cannot be found, it
// returns the reason, and since when the device has been missing. The maps are never changed
// afterwards.
func (s *Set) CheckMissing() (why map[string]error, since map[string]time.Time) {
	why = map[string]error{}
	for _, w := range s.Places() {
		_, err := s.resolve(w.Device)
		if err != nil {
			why[w.Device] = err
		}
	}
	s.missing.mu.Lock()
	defer s.missing.mu.Unlock()
	since = map[string]time.Time{}
	for device := range why {
		since[device] = cmp.Or(s.missing.since[device], time.Now())
	}
	s.missing.since = since
	return why, since
}

// missingProblems lists the attachments whose devices can't be found.
func (s *Set) missingProblems(self identity.NodeID) []problem.Problem {
	why, since := s.CheckMissing()
	var all []problem.Problem
	for _, w := range s.Places() {
		err := why[w.Device]
		if err == nil || resolver.IsEarly(err) {
			continue
		}

		p := resolver.Problem(err, self)
		p.Object = "attachment " + w.Where
		p.Device = w.Device
		p.Since = since[w.Device]
		p.Affects = p.Object
		p.Cause = fmt.Sprintf("for %v, %s", time.Since(p.Since).Round(time.Second), p.Cause)

		if renamed, ok := errors.AsType[*resolver.RenamedError](err); ok {
			p.Next = s.renameStepAt(w, renamed.Now)
			p.Actions = nil
		} else if errors.Is(err, registry.ErrNotFound) {
			p.Next += ", or remove the attachment: serialspan detach " + naming.ShellWord(w.Where)
		}
		all = append(all, p)
	}
	return all
}

// Places returns the device and the place (the path or address) of each wanted attachment.
func (s *Set) Places() (all []client.Attachment) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.all {
		if !w.isDetached {
			all = append(all, client.Attachment{Device: w.spec.Device, Where: w.spec.Where()})
		}
	}
	return all
}

// SilentProblems lists the silent devices of other hosts that this host is using or has attached. self
// is this host's ID, and used holds the devices that its programs use. The owners report these devices
// too.
func (s *Set) SilentProblems(devices []client.Device, self identity.NodeID, used map[waits.Device]bool) (all []problem.Problem) {
	for _, d := range devices {
		if d.Silent == "" || d.NodeID == self || d.State == client.DeviceAway {
			continue
		}
		if d.Device.User != self && !used[waits.Device{Owner: d.NodeID, Name: d.Name}] && !s.isAttached(d) {
			continue
		}
		all = append(all, problem.Problem{
			Code:   problem.DeviceSilent,
			Object: "device " + d.Name,
			Cause:  fmt.Sprintf("silent: %s, although the network to %s is fine and the port there is open", naming.Printable(d.Silent), d.Node),
			Next:   publish.SilenceAdvice(d.Device, d.Name+"@"+d.Node),
		}.HiddenBy(resolver.Subject(d.NodeID, d.Name, self), problem.OfNode(d.NodeID)))
	}
	return all
}

func (s *Set) isAttached(d client.Device) bool {
	return slices.ContainsFunc(s.Places(), func(a client.Attachment) bool {
		found, err := s.resolve(a.Device)
		return err == nil && found.Owner == d.NodeID && found.Device.Name == d.Name
	})
}

// modbusProblems lists the attachments that need a Modbus bus but whose device is not one, and those
// whose line settings a Modbus bus ignores.
func (s *Set) modbusProblems() (all []problem.Problem) {
	var specs []client.AttachmentSpec
	s.mu.Lock()
	for _, w := range s.all {
		dependsOnBus := w.spec.Kind() == client.KindModbus || w.spec.AnswerWithin != 0 || !w.spec.Line.IsZero()
		if !w.isDetached && dependsOnBus {
			specs = append(specs, w.spec)
		}
	}
	s.mu.Unlock()
	for _, spec := range specs {
		if found, err := s.resolve(spec.Device); err == nil {
			if p := ModbusProblem(spec, found.Device, found.OwnerName); !p.IsZero() {
				p.Object = "attachment " + spec.Where()
				all = append(all, p)
			}
		}
	}
	return all
}

// WithoutObsoleteNotes removes the note that advises "protocol: modbus", for devices that now have
// that setting. The attachment itself notices the change only when a program opens it again.
func (s *Set) WithoutObsoleteNotes(all []problem.Problem, attached []use.Status) []problem.Problem {
	return slices.DeleteFunc(all, func(p problem.Problem) bool {
		at := slices.IndexFunc(attached, func(a use.Status) bool { return p.Object == "attachment "+a.Where })
		if p.Code != problem.NoteModbusPlain || at < 0 {
			return false
		}
		found, err := s.resolve(attached[at].Device)
		return err == nil && slices.Contains(found.Device.Capabilities, session.CapabilityModbus)
	})
}

// ModbusProblem returns a problem, without an object, if an option of the attachment has no effect on its device.
func ModbusProblem(spec client.AttachmentSpec, device registry.Device, owner string) problem.Problem {
	effect := ""
	switch {
	case slices.Contains(device.Capabilities, session.CapabilityModbus):
		if spec.Line.IsZero() || device.RuleLine == "" || spec.Line.String() == device.RuleLine {
			return problem.Problem{}
		}
		return problem.Problem{
			Code:  problem.AttachmentNoEffect,
			Cause: fmt.Sprintf("line %v has no effect, since the Modbus bus %s keeps %s", spec.Line, device.Name, naming.Printable(device.RuleLine)),
			Next:  "remove it, or set it in the device's rule on host " + owner,
		}
	case spec.Kind() == client.KindModbus:
		effect = "Modbus TCP clients get no responses"
	case spec.AnswerWithin != 0:
		effect = "answer_within has no effect"
	default:
		return problem.Problem{}
	}

	command := "serialspan publish " + naming.ShellWord(device.Name) + " --protocol modbus"
	next := `set "protocol: modbus" in the device's rule there, or run on that host: ` + command
	if strings.HasPrefix(device.Hardware.Path, "tcp://") {
		next = "use modbus:// instead of tcp:// there if the gateway speaks Modbus TCP, or, if it forwards RTU, run on that host: " + command
	}
	return problem.Problem{
		Code:  problem.AttachmentNoEffect,
		Cause: fmt.Sprintf("%s, since host %s does not run %s as a Modbus bus", effect, owner, device.Name),
		Next:  next,
	}
}
