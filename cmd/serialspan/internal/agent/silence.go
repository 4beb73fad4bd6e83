package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/registry/naming"
)

const (
	// silentAfter is how long a node has to answer when somebody asks for its state.
	silentAfter = 800 * time.Millisecond
	// heardLately: nodes that were heard so recently aren't asked.
	heardLately = time.Second
	// askAgain is how long the answers are used. After that, nodes are asked again.
	askAgain = 2 * time.Second
	// forgetSilent is how long a node counts as silent without being asked again.
	forgetSilent = 5 * time.Second
	// mostAsked is how many nodes are asked at once.
	mostAsked = 32
)

// silence knows which nodes don't answer. Gossip needs half a minute to find that out, but
// people who look at a list want to know at once.
type silence struct {
	asking sync.Mutex // held while nodes are asked; guards asked
	asked  time.Time

	mu    sync.Mutex
	nodes map[identity.NodeID]time.Duration // nodes that did not answer, and how long they had been silent
	found time.Time                         // when nodes was set
}

// of returns for how long a node has been silent, 0 if it answers or wasn't asked.
func (s *silence) of(id identity.NodeID) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.found) > forgetSilent {
		return 0
	}
	return s.nodes[id]
}

// AskNodes implements control.Agent.
func (a *Agent) AskNodes(ctx context.Context) {
	s := &a.silent
	s.asking.Lock()
	defer s.asking.Unlock()
	if !s.asked.IsZero() && time.Since(s.asked) < askAgain {
		return
	}
	soon, cancel := context.WithTimeout(ctx, silentAfter)
	defer cancel()
	var trials sync.WaitGroup
	defer trials.Wait()
	trials.Go(func() { a.checkNarrowPaths(ctx) })
	trials.Go(func() { a.askDead(soon) })
	var ids []identity.NodeID
	heard := map[identity.NodeID]time.Duration{}
	for _, m := range a.nodesToAsk() {
		ids = append(ids, m.ID)
		heard[m.ID] = m.Heard
	}
	silent := map[identity.NodeID]time.Duration{}
	for _, id := range a.mesh.Ask(soon, ids) {
		silent[id] = heard[id] + silentAfter
	}
	s.asked = time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nodes, s.found = silent, s.asked
}

// nodesToAsk returns the nodes that gossip calls alive, but that were not heard lately. Nodes
// with devices come first, and among them the one that was silent longest. A node without
// devices and without a path is left out, since nobody needs it now.
func (a *Agent) nodesToAsk() []mesh.Member {
	owners := map[identity.NodeID]bool{}
	for _, d := range a.registry.Devices() {
		owners[d.Owner] = true
	}
	all := slices.DeleteFunc(a.mesh.Members(), func(m mesh.Member) bool {
		return m.Self || m.State != mesh.Alive || !owners[m.ID] && m.Path == "" || m.Heard >= 0 && m.Heard < heardLately
	})
	slices.SortFunc(all, func(x, y mesh.Member) int {
		switch {
		case owners[x.ID] == owners[y.ID]:
			return cmp.Compare(y.Heard, x.Heard)
		case owners[x.ID]:
			return -1
		}
		return 1
	})
	return all[:min(len(all), mostAsked)]
}

// silenceProblems names the nodes that don't answer, with what can't be used now.
func (a *Agent) silenceProblems() []string {
	devices := map[identity.NodeID][]string{}
	for _, d := range a.registry.Devices() {
		if a.silent.of(d.Owner) > 0 {
			devices[d.Owner] = append(devices[d.Owner], d.Device.Name)
		}
	}
	var all []string
	for id, names := range devices {
		all = append(all, fmt.Sprintf("node %s: no answer for %v, so %s cannot be used; %s",
			a.nameOf(id), a.silent.of(id).Round(time.Second), strings.Join(names, ", "), a.silentAdvice(id)))
	}
	slices.Sort(all)
	return all
}

// missing has the devices of attachments that can't be found, and since when.
type missing struct {
	mu    sync.Mutex
	since map[string]time.Time
}

// lookForMissing finds out which devices of attachments can't be found. It returns the
// reasons, and since when. Nobody changes the maps later.
func (a *Agent) lookForMissing() (why map[string]error, since map[string]time.Time) {
	why = map[string]error{}
	for _, w := range a.wanted.places() {
		_, err := a.registry.Resolve(a.withNodeID(w.Device), a.known(w.Device))
		if err != nil {
			why[w.Device] = err
		}
	}
	a.missing.mu.Lock()
	defer a.missing.mu.Unlock()
	since = map[string]time.Time{}
	for device := range why {
		if since[device] = a.missing.since[device]; since[device].IsZero() {
			since[device] = time.Now()
		}
	}
	a.missing.since = since
	return why, since
}

// missingProblems lists the attachments whose devices can't be found.
func (a *Agent) missingProblems() []string {
	why, since := a.lookForMissing()
	var all []string
	for _, w := range a.wanted.places() {
		err := why[w.Device]
		if err == nil {
			continue
		}
		problem := fmt.Sprintf("attachment %s: for %v, %v", w.Where, time.Since(since[w.Device]).Round(time.Second), err)
		if errors.Is(err, registry.ErrNotFound) {
			problem += fmt.Sprintf(", or remove the attachment: serialspan detach %s", naming.ShellWord(w.Where))
		}
		all = append(all, problem)
	}
	return all
}

// places returns the device and place of each attachment that is wanted.
func (s *wantedSet) places() (all []client.Attachment) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.all {
		if !w.off {
			all = append(all, client.Attachment{Device: w.spec.Device, Where: w.spec.Where()})
		}
	}
	return all
}

// withSilence marks a device whose node doesn't answer.
func (a *Agent) withSilence(d client.Device) client.Device {
	if silent := a.silent.of(d.NodeID); silent > 0 && d.State != registry.StateAway {
		d.State, d.Detail = registry.StateAway, fmt.Sprintf("its node has not answered for %v", silent.Round(time.Second))
	}
	return d
}
