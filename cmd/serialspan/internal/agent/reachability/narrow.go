package reachability

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

const (
	// narrowPoll is how often Run checks the members for suspect paths.
	narrowPoll = 10 * time.Second
	// maxMeasurementPause is the longest pause between two measurements of a suspect path. Each measurement
	// sends a few dozen full-size datagrams, and the link may be metered.
	maxMeasurementPause = 5 * time.Minute
	// measurementTimeout is the timeout of one measurement.
	measurementTimeout = 10 * time.Second
	// stalledAfter is how long a program must have waited before a path is measured although it seems congested.
	stalledAfter = 10 * time.Second
	// stillStalledFor is how long a stall counts as current after Suspect has reported it.
	stillStalledFor = time.Second
	// queuedRoundTrip is the shortest round trip of a probe that may have waited in the queue of a slow link.
	queuedRoundTrip = 150 * time.Millisecond
)

// NarrowMesh is the part of mesh.Mesh that NarrowPaths uses.
type NarrowMesh interface {
	Members() []mesh.Member
	TryPathSize(ctx context.Context, id identity.NodeID) (mesh.PathSize, error)
}

// NarrowConfig has the arguments of NewNarrowPaths. All but IsReconnecting are required.
type NarrowConfig struct {
	Mesh         NarrowMesh                   // measures the paths
	ShortTimeout time.Duration                // the timeout of IsNarrow and Check
	NameOf       func(identity.NodeID) string // returns a member's display name
	OnChange     func()                       // called after each measurement that Run makes
	// IsReconnecting reports whether a member is waiting for its turn at a hub. Run does not measure its path,
	// because that would use the bandwidth for which it is waiting.
	IsReconnecting func(identity.NodeID) bool
}

// NarrowPaths finds narrow paths, which carry small datagrams but drop large ones. Such a path looks fine,
// because probes are small, but no stream works on it. An MTU of 1280 is always enough. A path is measured
// only while something fails on it, or when the user asks.
//
// It is safe for concurrent use. Each method joins its goroutines before it returns.
type NarrowPaths struct {
	config NarrowConfig
	wake   chan struct{} // signals that a program is waiting for a measurement

	mu    sync.Mutex
	paths map[identity.NodeID]*suspectPath
}

// NewNarrowPaths returns a NarrowPaths without any suspect paths.
func NewNarrowPaths(config NarrowConfig) *NarrowPaths {
	return &NarrowPaths{config: config, wake: make(chan struct{}, 1), paths: map[identity.NodeID]*suspectPath{}}
}

// suspectPath is the state of a path on which communication has failed.
type suspectPath struct {
	first, last time.Time       // the times of the first and the latest failure
	stalledAt   time.Time       // when a program had last waited for stalledAfter or longer
	downAt      time.Time       // when the member was last seen without a path
	due         time.Time       // the time of the next measurement
	path        string          // the value of mesh.Member.Path at the last measurement
	fault       problem.Problem // zero unless the path is known to be narrow
}

// Suspect records that a member is not responding on a stream. since is when the failure began, or zero if that
// is unknown.
func (n *NarrowPaths) Suspect(id identity.NodeID, since time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	now, p := time.Now(), n.paths[id]
	if p == nil {
		p = &suspectPath{first: now}
		n.paths[id] = p
	}
	p.last = now
	if !since.IsZero() && now.Sub(since) >= stalledAfter {
		p.stalledAt = now
	}
	if since.After(p.first) && p.fault.IsZero() { // the earlier measurements were for a different fault
		p.first = now
		p.due = now
	}
	if !since.IsZero() && !now.Before(p.due) {
		chans.Signal(n.wake)
	}
}

// Problem returns the problem of the narrow path to a member, without an object. It returns the zero value if the
// path is not known to be narrow.
func (n *NarrowPaths) Problem(id identity.NodeID) problem.Problem {
	n.mu.Lock()
	defer n.mu.Unlock()
	if p := n.paths[id]; p != nil {
		return p.fault
	}
	return problem.Problem{}
}

// faults returns the problems of all narrow paths.
func (n *NarrowPaths) faults() map[identity.NodeID]problem.Problem {
	n.mu.Lock()
	defer n.mu.Unlock()
	all := map[identity.NodeID]problem.Problem{}
	for id, p := range n.paths {
		if !p.fault.IsZero() {
			all[id] = p.fault
		}
	}
	return all
}

// due returns the members whose paths should be measured now. paths holds each member's current path. due also
// forgets suspect paths on which nothing fails any more.
func (n *NarrowPaths) due(paths map[identity.NodeID]string) (ids []identity.NodeID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	now := time.Now()
	for id, p := range n.paths {
		if path := paths[id]; path != "" && path != p.path {
			p.due = now
		}
		switch {
		case p.fault.IsZero() && now.Sub(p.last) > 2*narrowPoll:
			delete(n.paths, id)
		case paths[id] == "" && now.Sub(p.due) > maxMeasurementPause:
			p.fault = problem.Problem{}
		case paths[id] != "" && !now.Before(p.due) && len(ids) < maxParallelMeasurements:
			ids = append(ids, id)
		}
	}
	return ids
}

// recordMeasurement records the result of a measurement. The longer a path has been suspect, the longer the
// pause before the next measurement.
func (n *NarrowPaths) recordMeasurement(id identity.NodeID, path string, fault problem.Problem) {
	n.mu.Lock()
	defer n.mu.Unlock()
	p := n.paths[id]
	if p == nil {
		return
	}
	if fault.IsZero() && !p.fault.IsZero() {
		p.first = time.Now()
	}
	pause := min(time.Since(p.first), maxMeasurementPause)
	if !fault.IsZero() {
		pause = maxMeasurementPause
	}
	p.path = path
	p.fault = fault
	p.due = time.Now().Add(pause)
}

// Run measures suspect paths until ctx is done. A path is also suspect if its member is not alive, because the
// member may have joined and then failed to open its first stream.
func (n *NarrowPaths) Run(ctx context.Context) {
	poll := time.Tick(narrowPoll)
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.wake:
		case <-poll:
		}

		paths := map[identity.NodeID]string{}
		for _, m := range n.config.Mesh.Members() {
			if m.Self || m.Distant {
				continue
			}
			if m.Path == "" {
				n.noteDown(m.ID)
				continue
			}
			if n.isCongested(m) { // a measurement would occupy that link for seconds
				continue
			}
			if n.config.IsReconnecting != nil && n.config.IsReconnecting(m.ID) {
				continue
			}
			paths[m.ID] = m.Path
			if m.State == mesh.Known || m.State == mesh.Dead {
				n.Suspect(m.ID, time.Time{})
			}
		}

		var measuring sync.WaitGroup
		for _, id := range n.due(paths) {
			measuring.Go(func() { n.recordMeasurement(id, paths[id], n.measurePath(ctx, id)); n.config.OnChange() })
		}
		measuring.Wait()
	}
}

// noteDown records that a member has no path, which explains a program's wait so far.
func (n *NarrowPaths) noteDown(id identity.NodeID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if p := n.paths[id]; p != nil {
		p.downAt = time.Now()
	}
}

// isCongested reports whether the link to a member is really congested. The losses on a narrow path look like
// congestion too. But there probes meet no queue, and a program's bytes make no progress although the path is up.
func (n *NarrowPaths) isCongested(m mesh.Member) bool {
	if !m.LineIsFull {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	p := n.paths[m.ID]
	isStalled := p != nil && time.Since(p.stalledAt) < stillStalledFor && p.stalledAt.Sub(p.downAt) >= stalledAfter
	return !isStalled || m.RoundTrip >= queuedRoundTrip
}

// measurePath measures the path to a member. It returns a problem if the path is narrow, and the zero value
// otherwise.
func (n *NarrowPaths) measurePath(ctx context.Context, id identity.NodeID) problem.Problem {
	trial, cancel := context.WithTimeout(ctx, measurementTimeout)
	defer cancel()
	size, err := n.config.Mesh.TryPathSize(trial, id)
	isMeasured := err == nil && size.There != 0
	if !isMeasured || isWide(size) || !n.IsNarrow(ctx, id) {
		return problem.Problem{}
	}

	direction, largest := "to", size.There
	if largest >= size.Data {
		direction, largest = "from", size.Back
	}
	node := n.config.NameOf(id)

	if size.Headers == 0 {
		return problem.Problem{
			Code: problem.PathNarrow,
			Cause: fmt.Sprintf("large datagrams %s host %s get lost (%s): %d bytes arrive, but SerialSpan needs %d",
				direction, node, size.Path, largest, size.Data),
			Next: fmt.Sprintf("allow IP fragments in the firewalls between %s and both hosts, "+
				"or forward a UDP port for a direct path, which uses smaller packets",
				cmp.Or(client.RelayOf(size.Path), size.Path)),
		}
	}
	return problem.Problem{
		Code: problem.PathNarrow,
		Cause: fmt.Sprintf("large datagrams %s host %s get lost (%s): IP packets of %d bytes arrive, but SerialSpan needs %d",
			direction, node, size.Path, largest+size.Headers, size.Data+size.Headers),
		Next: fmt.Sprintf("allow IP fragments in the firewalls along the path and set the MTU of the route to %d, "+
			"or use a link with an MTU of at least %d", largest+size.Headers, size.Data+size.Headers),
	}
}

// isWide reports whether the largest datagrams of a stream get through.
func isWide(s mesh.PathSize) bool { return s.There >= s.Data && (s.Back == 0 || s.Back >= s.Data) }

// IsNarrow reports whether the path to a member drops large datagrams. It makes only a short measurement, which
// does not search for the largest size that gets through.
func (n *NarrowPaths) IsNarrow(ctx context.Context, id identity.NodeID) bool {
	ctx, cancel := context.WithTimeout(ctx, n.config.ShortTimeout)
	defer cancel()
	size, err := n.config.Mesh.TryPathSize(ctx, id)
	return err == nil && size.There > 0 && !isWide(size)
}

// Check measures the narrow paths again, and forgets those that are no longer narrow or no longer exist. It
// skips the members for which isSkipped returns true. It takes at most ShortTimeout.
func (n *NarrowPaths) Check(ctx context.Context, isSkipped func(identity.NodeID) bool) {
	var measuring sync.WaitGroup
	defer measuring.Wait()
	for id := range n.faults() {
		measuring.Go(func() {
			if !isSkipped(id) && !n.IsNarrow(ctx, id) && ctx.Err() == nil {
				n.recordMeasurement(id, "", problem.Problem{})
			}
		})
	}
}

// Problems lists the narrow paths.
func (n *NarrowPaths) Problems() []problem.Problem {
	var all []problem.Problem
	for id, p := range n.faults() {
		p.Object = "path to " + n.config.NameOf(id)
		all = append(all, p.About(problem.OfNode(id)))
	}
	slices.SortFunc(all, func(a, b problem.Problem) int { return strings.Compare(a.Object, b.Object) })
	return all
}

// maxParallelMeasurements is how many paths are measured concurrently. Each measurement sends a burst of
// full-size datagrams.
const maxParallelMeasurements = 8

// sizes measures the paths to all members, suspect or not.
func (n *NarrowPaths) sizes(ctx context.Context) []client.PathSize {
	all := []client.PathSize{}
	var mu sync.Mutex // guards all
	var trying sync.WaitGroup
	slots := make(chan struct{}, maxParallelMeasurements)

	for _, m := range n.config.Mesh.Members() {
		if m.Self || m.State == mesh.Left || m.Path == "" {
			continue
		}
		trying.Go(func() {
			select {
			case slots <- struct{}{}:
				defer func() { <-slots }()
			case <-ctx.Done():
				return
			}

			s, err := n.config.Mesh.TryPathSize(ctx, m.ID)
			if err != nil {
				return // the member no longer has a path
			}
			mu.Lock()
			defer mu.Unlock()
			all = append(all, client.PathSize{
				Node: m.Name, ID: m.ID, Path: s.Path, Endpoint: s.Endpoint,
				Data: s.Data, Full: s.Full, There: s.There, Back: s.Back, Headers: s.Headers,
				MTU: s.MTU, Seen: s.Seen, Translated: s.Translated,
			})
		})
	}

	trying.Wait()
	slices.SortFunc(all, func(x, y client.PathSize) int { return cmp.Or(strings.Compare(x.Node, y.Node), x.ID.Compare(y.ID)) })
	return all
}
