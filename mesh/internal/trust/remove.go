package trust

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/chans"
	"github.com/serialspan/serialspan/mesh/internal/trust/admission"
	"github.com/serialspan/serialspan/mesh/internal/trust/keyring"
	"github.com/serialspan/serialspan/mesh/internal/trust/removal"
	"github.com/serialspan/serialspan/mesh/problem"
)

// stepTime lies between the steps in which this node disconnects from a removed one. Meanwhile
// the ends of the sessions reach that node, and say why.
const stepTime = 250 * time.Millisecond

// ErrRemoveSelf means that a node was told to remove itself.
var ErrRemoveSelf = errors.New("a host cannot remove itself; run the command on another host")

// Removal says that a node was removed.
type Removal struct {
	ID   identity.NodeID
	Name string // as the remover knew it; may be empty
	By   identity.NodeID
	// Honoured: this node has removed it too. If not, By is not among the
	// administrators here, and the removal is only passed on.
	Honoured bool
}

// Remove removes a node for ever: here at once, and on each member that has this node
// among its administrators. name is for people. To remove a node again changes nothing.
func (t *Trust) Remove(id identity.NodeID, name string) (Removal, error) {
	if id == t.self {
		return Removal{}, fmt.Errorf("remove host %s: %w", id.Short(), ErrRemoveSelf)
	}
	s, err := removal.Sign(t.cfg.Identity, t.cfg.Secret.Cluster, id, name)
	if err != nil {
		return Removal{}, fmt.Errorf("remove host %s: %w", id.Short(), err)
	}
	t.addRemovals([]removal.Statement{s})
	if !t.IsRemoved(id) {
		return Removal{}, fmt.Errorf("remove host %s: %w", id.Short(), removal.ErrFull)
	}
	t.cfg.Broadcast("removal of "+id.String(), admission.EncodeRemoval(s))
	t.planHint()
	return t.describe(s), nil
}

// Removals returns all removals that this node knows, by NodeID.
func (t *Trust) Removals() []Removal {
	var all []Removal
	for _, s := range t.statements() {
		all = append(all, t.describe(s))
	}
	return all
}

func (t *Trust) describe(s removal.Statement) Removal {
	return Removal{ID: s.Node(), Name: s.Name(), By: s.Issuer(), Honoured: t.honours(s.Issuer())}
}

func (t *Trust) statements() []removal.Statement {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.removals.All()
}

// AdminsChanged makes Trust look again whose removals count.
func (t *Trust) AdminsChanged() { chans.Signal(t.compareWake) }

// addRemovals adds removals and saves them. It reports whether any was new. They take effect before the
// write, so that a stalled disk does not keep a removed host connected.
func (t *Trust) addRemovals(statements []removal.Statement) (changed bool) {
	if len(statements) == 0 {
		return false
	}
	t.mu.Lock()
	for _, s := range statements {
		added, err := t.removals.Add(s, t.honours)
		if err != nil {
			t.log.Warn("removal not saved", "node", s.Node().Short(), "err", err)
		}
		if err != nil && t.honours(s.Issuer()) {
			t.problems[removalsFull] = problem.Newf(problem.RemovalListFull, "host "+s.Node().Short(), "it stays a member here: %v; keep it out with cluster.admission: allowlist, or create a new cluster", err)
		}
		changed = changed || added
	}
	t.mu.Unlock()
	if !changed {
		return false
	}
	chans.Signal(t.compareWake)
	t.changing.Lock()
	defer t.changing.Unlock()
	t.saveRemovals()
	t.cfg.OnChange()
	return true
}

// saveRemovals writes the removals. changing is held.
func (t *Trust) saveRemovals() {
	t.mu.Lock()
	text := string(t.removals.Marshal())
	t.mu.Unlock()
	var unsaved problem.Problem
	if err := t.cfg.Files.Write(RemovalsFile, text); err != nil {
		if !t.hasProblem(removalsNotSaved) {
			t.log.Warn("list of removed hosts not saved", "err", err)
		}
		unsaved = problem.Newf(problem.StateNotWritten, "state directory", "list of removed hosts could not be saved: %v; free up space or repair the disk, or a removed host may be admitted after a restart", err)
	}
	t.setProblem(removalsNotSaved, unsaved)
}

// disconnecting says what comes next for a removed member.
type disconnecting struct {
	nextStep     time.Duration
	disconnected bool
	// relayUntil is how long a removed hub may still relay this node's deliveries.
	relayUntil time.Duration
}

// disconnectRemoved does the next step with each member that was removed: it ends the sessions,
// then disconnects, then forgets the member. Its writes run in saving.
func (t *Trust) disconnectRemoved(saving *sync.WaitGroup) {
	now := t.now()
	for _, s := range t.statements() {
		id := s.Node()
		if id == t.self || !t.cfg.IsMember(id) || !t.IsRemoved(id) {
			continue
		}
		step := disconnecting{nextStep: now + stepTime}
		var toNotify []identity.NodeID
		if s.Issuer() == t.self && t.cfg.IsHub(id) { // a hub cannot be trusted to flood its own removal
			toNotify = t.cfg.Alive()
			step.relayUntil = now + handOutTime
		}
		t.mu.Lock()
		_, begun := t.disconnecting[id]
		if !begun {
			t.disconnecting[id] = step
			for _, member := range toNotify {
				t.deliveries.add(member, now)
				t.planComparison(member, 0)
			}
		}
		t.mu.Unlock()
		if !begun {
			t.log.Info("host was removed from the cluster", "node", id.Short())
			t.cfg.EndSessions(id)
		}
	}
	var disconnect, forget []identity.NodeID
	t.mu.Lock()
	for id, p := range t.disconnecting {
		switch {
		case now < p.nextStep:
		case p.disconnected && now < p.relayUntil && t.deliveries.isPending():
			p.nextStep = now + stepTime
			t.disconnecting[id] = p
		case p.disconnected:
			forget = append(forget, id)
			delete(t.disconnecting, id)
		default:
			disconnect = append(disconnect, id)
			t.disconnecting[id] = disconnecting{nextStep: now + stepTime, disconnected: true, relayUntil: p.relayUntil}
		}
	}
	t.mu.Unlock()
	for _, id := range disconnect {
		t.cfg.Disconnect(id)
	}
	for _, id := range forget {
		t.cfg.Forget(id)
		saving.Go(func() {
			t.changeKeys(func(ring *keyring.Ring) bool {
				known := ring.WasMember(id)
				ring.Forget(id)
				return known
			})
		})
	}
}
