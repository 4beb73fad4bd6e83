//go:build !linux || portable

package port

import "slices"

// List returns the serial ports. Each is at the path that the system gave it.
func (Host) List([]string) ([]Candidate, error) { return List() }

// At returns the port at a path, if there is one.
func (Host) At(path string) []Candidate {
	listed, _ := List() // Host.List reports the error
	return slices.DeleteFunc(listed, func(c Candidate) bool { return c.Path != path })
}

// IsStale returns false: these systems remove a node with its device.
func (Host) IsStale(string) bool { return false }

// Buses returns nothing, because it needs sysfs.
func (Host) Buses() []Bus { return nil }

// Unbound returns nothing, because it needs sysfs.
func (Host) Unbound() []Unbound { return nil }
