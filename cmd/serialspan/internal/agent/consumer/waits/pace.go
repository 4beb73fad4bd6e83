package waits

import (
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

// pacedConn is a stream to another member, which knows its line.
type pacedConn interface {
	Gap() time.Duration
	IsMetered() bool
}

// Gap passes on how far apart a stream of the mesh wants small writes.
func (s *stream) Gap() time.Duration {
	if c, ok := s.Conn.(pacedConn); ok {
		return c.Gap()
	}
	return 0
}

// IsMetered passes on whether the line of a stream of the mesh is paid by the byte.
func (s *stream) IsMetered() bool {
	c, ok := s.Conn.(pacedConn)
	return ok && c.IsMetered()
}

// shortfall is the last THIN frame of one direction.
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

// ThinProblems lists the devices whose line carries less than they or their programs send.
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
		all = append(all, problem.New(problem.PathThin, "device "+l.name, session.DescribeThin(nameOf(l.owner), l.device, l.program)))
	}
	return all
}

// IsCongested is that of the mesh's stream, and false for a stream within this host.
func (s *stream) IsCongested(within time.Duration) bool {
	c, ok := s.Conn.(interface{ IsCongested(time.Duration) bool })
	return ok && c.IsCongested(within)
}
