package problem

import (
	"slices"
	"strings"
)

// Code identifies a kind of problem. It has the form "area-fault", such as "device-silent". Alerts and
// scripts depend on codes, so a released code keeps its meaning.
type Code string

// areas lists the first words of the codes, from most to least severe.
var areas = []string{
	"identity", "config", "secret", "removal", "join", "state", "version", "path", "node", "registry",
	"port", "rule", "gateway", "device", "attachment", "modbus", "client", "esphome", "agent", "note",
}

// Rank returns the severity of the code's area, where 0 is the most severe. It returns -1 for an unknown area.
func (c Code) Rank() int {
	area, _, _ := strings.Cut(string(c), "-")
	return slices.Index(areas, area)
}

// IsNote reports whether the code is for an informational note and not for a fault.
func (c Code) IsNote() bool { return strings.HasPrefix(string(c), "note-") }
