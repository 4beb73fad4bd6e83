package attachments

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/resolver"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/registry/naming"
)

// missing has the devices of attachments that can't be found, and since when.
type missing struct {
	mu    sync.Mutex
	since map[string]time.Time
}

// LookForMissing finds out which devices of attachments can't be found. It returns the
// reasons, and since when. Nobody changes the maps later.
func (s *Set) LookForMissing() (why map[string]error, since map[string]time.Time) {
	why = map[string]error{}
	for _, w := range s.Places() {
		_, err := s.resolve(w.Device)
		if err != nil {
			why[w.Device] = err
		}
	}
	s.missing.mu.Lock()
	defer s.missing.mu.Unlock()
	since = map[string]time.Time{}
	for device := range why {
		if since[device] = s.missing.since[device]; since[device].IsZero() {
			since[device] = time.Now()
		}
	}
	s.missing.since = since
	return why, since
}

// missingProblems lists the attachments whose devices can't be found.
func (s *Set) missingProblems(self identity.NodeID) []problem.Problem {
	why, since := s.LookForMissing()
	var all []problem.Problem
	for _, w := range s.Places() {
		err := why[w.Device]
		if err == nil || resolver.IsEarly(err) {
			continue
		}
		p := resolver.Problem(err, self)
		p.Object, p.Since = "attachment "+w.Where, since[w.Device]
		p.Affects, p.Cause = p.Object, fmt.Sprintf("for %v, %s", time.Since(p.Since).Round(time.Second), p.Cause)
		if errors.Is(err, registry.ErrNotFound) {
			p.Next += ", or remove the attachment: serialspan detach " + naming.ShellWord(w.Where)
		}
		all = append(all, p)
	}
	return all
}

// Places returns the device and place of each attachment that is wanted.
func (s *Set) Places() (all []client.Attachment) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.all {
		if !w.off {
			all = append(all, client.Attachment{Device: w.spec.Device, Where: w.spec.Where()})
		}
	}
	return all
}
