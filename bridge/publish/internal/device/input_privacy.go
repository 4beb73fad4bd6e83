package device

import "github.com/serialspan/serialspan/bridge/internal/kinds"

// A device's input is what programs send to it. It can include a password that the device never echoes, and that no
// later user of a cable would see. So the history records none of it, and only some monitors get it. The others get a
// single note, because one for each write would reveal the password's length.

// hiddenInputNote is the text of that note.
const hiddenInputNote = "what programs send to the device is hidden, because it may include passwords"

// hasPublicInput reports whether the device is a Modbus bus or a radio stick, to which nobody types a password.
func (s *Spec) hasPublicInput() bool {
	traits := kinds.Of(s.Kind)
	return s.isModbus() || traits.SuggestsModbus || traits.IsRadio || traits.IsRFXtrx
}

// seesInput reports whether a live monitor gets the device's input. A device with a history is usually a console.
func (m *monitor) seesInput() bool {
	spec := m.spec()
	return m.isAdmin || spec.hasPublicInput() || (spec.Rule.History == 0 && spec.Rule.Allows(m.lease.peer))
}
