package inventory

import (
	"slices"

	"github.com/serialspan/serialspan/bridge/profile"
)

// AwaitedNodes returns the last device nodes of the published USB sticks that are unplugged. If such a node remains, as in a
// container, only polling notices the stick's return: no path changes, and an unprivileged container gets no uevents.
func (v *Inventory) AwaitedNodes() (paths []string) {
	for _, s := range v.sticks.byKey {
		isAwaited := s.isPublished && !s.isPluggedIn() && s.Hardware.VID != ""
		hasItsPath := func(c profile.Candidate) bool { return c.Path == s.Path }
		if isAwaited && !slices.ContainsFunc(v.pluggedIn, hasItsPath) {
			paths = append(paths, s.Path)
		}
	}
	return paths
}
