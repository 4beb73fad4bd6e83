package access

import (
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/profile"
)

// Stick holds the facts about a serial port that decide its access. The port is or was plugged in on this host.
type Stick struct {
	profile.Candidate // as last discovered
	// ForRules is the port against which the rules are matched. It has RulePath as its path while the stick is
	// unplugged or in its bootloader, because a different stick may have its tty then.
	ForRules    profile.Candidate
	RulePath    string // the path in its rule when it was last plugged in
	ByPort      bool   // only its USB port distinguishes it from other sticks of its model
	IsPluggedIn bool
	MayAppear   bool // the process has just started, and the stick may not be enumerated yet
}

// ID returns a match that finds the stick at any tty.
func (s Stick) ID() profile.Match { return profile.MatchOf(s.Candidate, s.ByPort) }

// IsOnlyMatchOf reports whether m is so specific that it cannot match another stick by accident. m must match s.
func (s Stick) IsOnlyMatchOf(m profile.Match) bool {
	switch {
	case s.Hardware.VID == "":
		return m.Path != ""
	case s.ByPort:
		return m.Port != "" && m.PID != ""
	}
	return m.Serial != "" || strings.HasPrefix(m.Path, ByIDFolder)
}

// ByIDFolder is the directory of the udev links that are named after the hardware.
const ByIDFolder = "/dev/serial/by-id/"

// onUSB returns the USB sticks among the sticks.
func onUSB(sticks []Stick) []Stick {
	return slices.DeleteFunc(slices.Clone(sticks), func(s Stick) bool { return s.Hardware.VID == "" })
}
