package agent

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/silence"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
)

const (
	// narrowPoll is how often the members are searched for suspect paths.
	narrowPoll = 10 * time.Second
	// maxTrialPause is the longest pause between two measurements of a suspect path. Each sends
	// some dozen datagrams of full size, and the line may be metered.
	maxTrialPause = 5 * time.Minute
	// trialTimeout bounds one measurement.
	trialTimeout = 10 * time.Second
)

// narrowPaths knows the paths that carry small datagrams and drop large ones. Probes are small, so
// such a path looks fine, and no stream works on it. A path is only measured while something
// fails on it. Its zero value works.
type narrowPaths struct {
	mu    sync.Mutex
	paths map[identity.NodeID]*suspectPath
	wake  chan struct{} // signals that a program waits for a measurement; nil until followPaths runs
}

// suspectPath is the path to a member with which something fails.
type suspectPath struct {
	first, last time.Time // when something failed
	due         time.Time // of the next measurement
	path        string    // as in mesh.Member, when it was measured
	cause       string    // "cause; what to do"; empty: it is not known to be narrow
}

// suspect notes that a member does not answer on a stream. since is when that began; zero: not
// known.
func (n *narrowPaths) suspect(id identity.NodeID, since time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	now, p := time.Now(), n.paths[id]
	if p == nil {
		if n.paths == nil {
			n.paths = map[identity.NodeID]*suspectPath{}
		}
		p = &suspectPath{first: now}
		n.paths[id] = p
	}
	if p.last = now; since.After(p.first) && p.cause == "" { // earlier measurements were of another fault
		p.first, p.due = now, now
	}
	if !since.IsZero() && !now.Before(p.due) {
		select {
		case n.wake <- struct{}{}:
		default:
		}
	}
}

// cause returns the text about the narrow path to a member, "" if it has none.
func (n *narrowPaths) cause(id identity.NodeID) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if p := n.paths[id]; p != nil {
		return p.cause
	}
	return ""
}

// causes returns the texts about all narrow paths.
func (n *narrowPaths) causes() map[identity.NodeID]string {
	n.mu.Lock()
	defer n.mu.Unlock()
	all := map[identity.NodeID]string{}
	for id, p := range n.paths {
		if p.cause != "" {
			all[id] = p.cause
		}
	}
	return all
}

// due returns the members whose paths are to be measured now. paths are the present ones, by
// member. It forgets suspects with which nothing fails any more.
func (n *narrowPaths) due(paths map[identity.NodeID]string) (ids []identity.NodeID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	now := time.Now()
	for id, p := range n.paths {
		if path := paths[id]; path != "" && path != p.path {
			p.due = now
		}
		switch {
		case p.cause == "" && now.Sub(p.last) > 2*narrowPoll:
			delete(n.paths, id)
		case paths[id] == "" && now.Sub(p.due) > maxTrialPause:
			p.cause = ""
		case paths[id] != "" && !now.Before(p.due) && len(ids) < sizesAtOnce:
			ids = append(ids, id)
		}
	}
	return ids
}

// measured notes the result of a measurement. The longer a path is suspect, the longer is the
// pause until the next one.
func (n *narrowPaths) measured(id identity.NodeID, path, cause string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	p := n.paths[id]
	if p == nil {
		return
	}
	if cause == "" && p.cause != "" {
		p.first = time.Now()
	}
	pause := min(time.Since(p.first), maxTrialPause)
	if cause != "" {
		pause = maxTrialPause
	}
	p.path, p.cause, p.due = path, cause, time.Now().Add(pause)
}

// followPaths measures suspect paths until ctx is done. A member that has a path and is not alive
// is suspect too: it has joined, but its first stream fails.
func (a *Agent) followPaths(ctx context.Context) {
	wake := make(chan struct{}, 1)
	a.narrow.mu.Lock()
	a.narrow.wake = wake
	a.narrow.mu.Unlock()
	poll := time.NewTicker(narrowPoll)
	defer poll.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-wake:
		case <-poll.C:
		}
		paths := map[identity.NodeID]string{}
		for _, m := range a.mesh.Members() {
			if m.Self || m.Path == "" {
				continue
			}
			if paths[m.ID] = m.Path; m.State == mesh.Known || m.State == mesh.Dead {
				a.narrow.suspect(m.ID, time.Time{})
			}
		}
		var trials sync.WaitGroup
		for _, id := range a.narrow.due(paths) {
			trials.Go(func() { a.narrow.measured(id, paths[id], a.measurePath(ctx, id)); a.changes.tell() })
		}
		trials.Wait()
	}
}

// measurePath returns the text about the path to a member, "" unless the path is narrow.
func (a *Agent) measurePath(ctx context.Context, id identity.NodeID) string {
	trial, cancel := context.WithTimeout(ctx, trialTimeout)
	defer cancel()
	size, err := a.mesh.TryPathSize(trial, id)
	if err != nil || size.There == 0 || isWide(size) || !a.isNarrow(ctx, id) {
		return ""
	}
	way, most := "to", size.There
	if most >= size.Data {
		way, most = "from", size.Back
	}
	node := a.nameOf(id)
	if size.Headers == 0 {
		return fmt.Sprintf("large datagrams %s node %s get lost (%s): %d bytes arrive, but SerialSpan needs %d; allow IP fragments in the firewalls between %s and both machines, or forward a UDP port for a direct path, which needs less",
			way, node, size.Path, most, size.Data, strings.TrimPrefix(size.Path, "via "))
	}
	return fmt.Sprintf("large datagrams %s node %s get lost (%s): IP packets of %d bytes arrive, but SerialSpan needs %d; allow IP fragments in the firewalls on the way and set the MTU of the route to %[4]d, or use a link with an MTU of at least %[5]d",
		way, node, size.Path, most+size.Headers, size.Data+size.Headers)
}

// isWide reports whether the largest datagrams of a stream get through.
func isWide(s mesh.PathSize) bool { return s.There >= s.Data && (s.Back == 0 || s.Back >= s.Data) }

// isNarrow is a short measurement, which does not search for the largest size.
func (a *Agent) isNarrow(ctx context.Context, id identity.NodeID) bool {
	ctx, cancel := context.WithTimeout(ctx, silence.Timeout)
	defer cancel()
	size, err := a.mesh.TryPathSize(ctx, id)
	return err == nil && size.There > 0 && !isWide(size)
}

// checkNarrowPaths forgets the narrow paths that are wide now, or gone. It takes silence.Timeout at most.
func (a *Agent) checkNarrowPaths(ctx context.Context) {
	var trials sync.WaitGroup
	defer trials.Wait()
	for id := range a.narrow.causes() {
		trials.Go(func() {
			if !a.isNarrow(ctx, id) && ctx.Err() == nil {
				a.narrow.measured(id, "", "")
			}
		})
	}
}

// pathProblems lists the narrow paths.
func (a *Agent) pathProblems() []string {
	causes := a.narrow.causes()
	var all []string
	for id, cause := range causes {
		all = append(all, fmt.Sprintf("path to %s: %s", a.nameOf(id), cause))
	}
	slices.Sort(all)
	return all
}
