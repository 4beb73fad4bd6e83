package device

import (
	"cmp"
	"fmt"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
)

// Want says how a device shall run.
type Want struct {
	Name      string       // of the device, without its node
	Stick     int          // number of the hardware; each stick has its own while the process lives
	Kind      string       // "zwave", "serial", ...
	Rule      profile.Rule // completed from the profile
	Profile   profile.Profile
	Labels    map[string]string // the node's; not changed in place
	Candidate profile.Candidate
	Present   bool // the hardware is plugged in
	// Bootloader is the tty as the kernel lists it, while a bootloader stands in for Candidate; else zero.
	Bootloader profile.Candidate
	Limit      Limit
}

// Limit explains why Want.Rule admits fewer hosts than the configuration lists. It affects only the text of a refusal.
type Limit struct {
	Listed profile.Rule // has the configured allow and allow_read; zero: all hosts
	Cause  string       // empty: there is no such limit
}

// Openable reports whether there is a port that may be opened.
func (s Want) Openable() bool { return s.Present && s.Candidate.Skip == "" }

// port says how the port is to be opened.
func (s Want) port() PortSpec {
	return PortSpec{Path: s.Candidate.Path, Line: s.Rule.Line, DTR: s.Rule.DTR, RTS: s.Rule.RTS, RS485: s.Rule.RS485}
}

// ruleLine returns the line settings of the rule; zero for a Modbus TCP server, which has none.
func (s *Want) ruleLine() line.Settings {
	if s.isModbusServer() {
		return line.Settings{}
	}
	return cmp.Or(s.Rule.Line, line.Default())
}

func (s *Want) isShared() bool  { return s.Rule.Busy == profile.BusyShare }
func (s *Want) isModbus() bool  { return s.Rule.Protocol == profile.ProtocolModbus }
func (s *Want) isGateway() bool { return profile.IsGateway(s.Candidate.Path) }

// isRawGateway reports whether the device is behind a gateway that carries only bytes.
func (s *Want) isRawGateway() bool {
	if !s.isGateway() {
		return false
	}
	g, _ := profile.ParseGateway(s.Candidate.Path)
	return !g.RFC2217
}

// storedHistorySize returns how many bytes of history to store in a file. It is 0 without keep_history.
func (s *Want) storedHistorySize() int {
	if !s.Rule.KeepHistory {
		return 0
	}
	return s.Rule.History
}

// recipe returns the steps of a reset recipe of the profile.
func (s *Want) recipe(name string) ([]profile.Step, error) {
	r, ok := s.Profile.Recipe(name)
	if !ok {
		return nil, fmt.Errorf("recipe %.64q: %w", name, profile.ErrNoRecipe)
	}
	return r.Steps, nil
}

// PortSpec is how a port is to be opened.
type PortSpec struct {
	Path string
	// Line are the line settings; the zero value means 115200n81.
	Line line.Settings
	// DTR and RTS are set once after the open. The zero value leaves them on, as Linux
	// does.
	DTR, RTS line.Drive
	RS485    line.RS485
}

// overrides replace settings of the rule. Zero fields change nothing.
type overrides struct {
	line     line.Settings
	dtr, rts line.Drive
}

func (s overrides) over(portSpec PortSpec) PortSpec {
	portSpec.Line = cmp.Or(s.line, portSpec.Line)
	portSpec.DTR = cmp.Or(s.dtr, portSpec.DTR)
	portSpec.RTS = cmp.Or(s.rts, portSpec.RTS)
	return portSpec
}
