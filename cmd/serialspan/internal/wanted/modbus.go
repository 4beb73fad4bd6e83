package wanted

import (
	"fmt"
	"slices"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
)

// modbusProblems lists the attachments that need a Modbus bus, and whose device is none.
func (s *Set) modbusProblems() (all []string) {
	var specs []client.AttachmentSpec
	s.mu.Lock()
	for _, w := range s.all {
		if !w.off && (w.spec.Kind() == client.KindModbus || w.spec.AnswerWithin != 0) {
			specs = append(specs, w.spec)
		}
	}
	s.mu.Unlock()
	for _, spec := range specs {
		found, err := s.resolve(spec.Device)
		if err != nil || slices.Contains(found.Device.Capabilities, session.CapabilityModbus) {
			continue
		}
		effect := "answer_within has no effect"
		if spec.Kind() == client.KindModbus {
			effect = "Modbus TCP clients get no answers"
		}
		all = append(all, fmt.Sprintf("attachment %s: %s, since node %s does not run %s as a Modbus bus; write \"protocol: modbus\" in the device's rule there, which needs a SerialSpan newer than 0.1.0",
			spec.Where(), effect, found.OwnerName, found.Device.Name))
	}
	return all
}
