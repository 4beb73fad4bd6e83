package waits

import (
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

// pacedConn is a stream to another member, which knows the properties of its network link.
type pacedConn interface {
	Gap() time.Duration
	IsMetered() bool
}

// Gap returns the interval that the underlying mesh stream wants between small writes, or 0 for a
// stream within this host.
func (s *stream) Gap() time.Duration {
	if c, ok := s.Conn.(pacedConn); ok {
		return c.Gap()
	}
	return 0
}

// IsMetered reports whether the underlying mesh stream uses a metered link.
func (s *stream) IsMetered() bool {
	c, ok := s.Conn.(pacedConn)
	return ok && c.IsMetered()
}

// shortfall holds the last THIN frame of one direction. Such a frame reports that the link is too slow
// for the data.
type shortfall struct {
	session.Shortfall
	at time.Time
}

func (s *shortfall) update(f session.Frame) {
	if short, ok := session.ParseThin(f); ok {
		*s = shortfall{short, time.Now()}
	}
}

func (s *shortfall) current() session.Shortfall {
	if time.Since(s.at) > session.ThinLife {
		return session.Shortfall{}
	}
	return s.Shortfall
}

// ThinProblems lists the devices whose network link is too slow for the data that they or their
// programs send.
func (t *Tracker) ThinProblems(nameOf func(identity.NodeID) string) (all []problem.Problem) {
	type slowLink struct {
		name            string
		owner           identity.NodeID
		device, program session.Shortfall
	}
	var links []slowLink
	t.mu.Lock()
	for key, r := range t.records {
		if l := (slowLink{key.Device, r.owner, r.thinIn.current(), r.thinOut.current()}); l.device.Written > 0 || l.program.Written > 0 {
			links = append(links, l)
		}
	}
	t.mu.Unlock()
	slices.SortFunc(links, func(a, b slowLink) int { return strings.Compare(a.name, b.name) })
	for _, l := range slices.CompactFunc(links, func(a, b slowLink) bool { return a.name == b.name }) {
		p := session.ThinProblem(nameOf(l.owner), l.device, l.program)
		p.Object = "device " + l.name
		all = append(all, p)
	}
	return all
}

// IsCongested reports whether the underlying mesh stream is congested. It returns false for a stream
// within this host.
func (s *stream) IsCongested(within time.Duration) bool {
	c, ok := s.Conn.(interface{ IsCongested(time.Duration) bool })
	return ok && c.IsCongested(within)
}
