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
func (w Want) Openable() bool { return w.Present && w.Candidate.Skip == "" }

// port says how the port is to be opened.
func (w Want) port() PortSpec {
	return PortSpec{Path: w.Candidate.Path, Line: w.Rule.Line, DTR: w.Rule.DTR, RTS: w.Rule.RTS, RS485: w.Rule.RS485}
}

// ruleLine returns the line settings of the rule; zero for a Modbus TCP server, which has none.
func (w *Want) ruleLine() line.Settings {
	if w.isModbusServer() {
		return line.Settings{}
	}
	return cmp.Or(w.Rule.Line, line.Default())
}

func (w *Want) isShared() bool  { return w.Rule.Busy == profile.BusyShare }
func (w *Want) isModbus() bool  { return w.Rule.Protocol == profile.ProtocolModbus }
func (w *Want) isGateway() bool { return profile.IsGateway(w.Candidate.Path) }

// isRawGateway reports whether the device is behind a gateway that carries only bytes.
func (w *Want) isRawGateway() bool {
	if !w.isGateway() {
		return false
	}
	g, _ := profile.ParseGateway(w.Candidate.Path)
	return !g.RFC2217
}

// recipe returns the steps of a reset recipe of the profile.
func (w *Want) recipe(name string) ([]profile.Step, error) {
	r, ok := w.Profile.Recipe(name)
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

func (s overrides) over(spec PortSpec) PortSpec {
	spec.Line = cmp.Or(s.line, spec.Line)
	spec.DTR = cmp.Or(s.dtr, spec.DTR)
	spec.RTS = cmp.Or(s.rts, spec.RTS)
	return spec
}
