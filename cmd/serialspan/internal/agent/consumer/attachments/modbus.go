package attachments

import (
	"fmt"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/registry/naming"
)

// modbusProblems lists the attachments that need a Modbus bus and have none, or whose line a bus ignores.
func (s *Set) modbusProblems() (all []problem.Problem) {
	var specs []client.AttachmentSpec
	s.mu.Lock()
	for _, w := range s.all {
		if !w.off && (w.spec.Kind() == client.KindModbus || w.spec.AnswerWithin != 0 || !w.spec.Line.IsZero()) {
			specs = append(specs, w.spec)
		}
	}
	s.mu.Unlock()
	for _, spec := range specs {
		if found, err := s.resolve(spec.Device); err == nil {
			if text := ModbusProblem(spec, found.Device, found.OwnerName); text != "" {
				all = append(all, problem.New(problem.AttachmentNoEffect, "attachment "+spec.Where(), text))
			}
		}
	}
	return all
}

// ModbusProblem returns "cause; what to do" if an option of the attachment has no effect on its device.
func ModbusProblem(spec client.AttachmentSpec, device registry.Device, owner string) string {
	effect := ""
	switch {
	case slices.Contains(device.Capabilities, session.CapabilityModbus):
		if spec.Line.IsZero() || device.RuleLine == "" || spec.Line.String() == device.RuleLine {
			return ""
		}
		return fmt.Sprintf("line %v has no effect, since the Modbus bus %s keeps %s; remove it, or write it in the device's rule on host %s",
			spec.Line, device.Name, naming.Printable(device.RuleLine), owner)
	case spec.Kind() == client.KindModbus:
		effect = "Modbus TCP clients get no answers"
	case spec.AnswerWithin != 0:
		effect = "answer_within has no effect"
	default:
		return ""
	}
	command := "serialspan publish " + naming.ShellWord(device.Name) + " --protocol modbus"
	next := `write "protocol: modbus" in the device's rule there, or run on that host: ` + command
	if strings.HasPrefix(device.Hardware.Path, "tcp://") {
		next = "write modbus:// in place of tcp:// there if the gateway speaks Modbus TCP, or if it passes RTU run on that host: " + command
	}
	return fmt.Sprintf("%s, since host %s does not run %s as a Modbus bus; %s", effect, owner, device.Name, next)
}
