package publish

import (
	"slices"

	"github.com/serialspan/serialspan/bridge/internal/port"
	"github.com/serialspan/serialspan/bridge/profile"
)

// hasLeftoverNode reports whether a published USB stick is unplugged while its device node remains, as in a container.
// Only polling notices its return there: no path changes, and an unprivileged container gets no uevents.
func (v *inventory) hasLeftoverNode() bool {
	for _, s := range v.sticks {
		isAwaited := s.isPublished && !s.isPluggedIn() && s.Hardware.VID != ""
		hasItsPath := func(c profile.Candidate) bool { return c.Path == s.Path }
		if isAwaited && !slices.ContainsFunc(v.pluggedIn, hasItsPath) && port.Exists(s.Path) {
			return true
		}
	}
	return false
}
