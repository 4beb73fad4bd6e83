package trust

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/quicnet"
	"github.com/serialspan/serialspan/mesh/internal/trust/keyring"
)

const (
	// handOutTime is how long a rotation tries to give the new secret to members that
	// are alive. Then it goes on without the rest.
	handOutTime = 20 * time.Second
	// switchTime is how long it then tries to tell them that the new secret is in use.
	// The rest learns it by a hint.
	switchTime = 10 * time.Second
	// retryPause lies between two tries.
	retryPause = time.Second
)

// ErrNotAdmin means that there are administrators, and this node is none.
var ErrNotAdmin = errors.New("this host is not in cluster.admins")

// ErrEphemeral means that an ephemeral node was asked to hand out a secret. Nobody waits for such a node to
// learn of a removal while it is offline, so it might give the secret to a removed one.
var ErrEphemeral = errors.New("a host with node.ephemeral does not hand out the cluster secret; run the command on a permanent member")

// Phase is how far a rotation is.
type Phase int

const (
	// PhaseNone: this node has not rotated since it started.
	PhaseNone Phase = iota
	// PhaseHandOut: this node gives the new secret to the other members.
	PhaseHandOut
	// PhaseSwitch: the new secret is in use here, and this node tells the others so.
	PhaseSwitch
	// PhaseDone: nothing is left to do.
	PhaseDone
	// PhaseOvertaken: another member has rotated meanwhile, and its secret counts.
	PhaseOvertaken
)

// String returns "none", "hand-out", "switch", "done" or "overtaken".
func (p Phase) String() string {
	names := [...]string{"none", "hand-out", "switch", "done", "overtaken"}
	if p < 0 || int(p) >= len(names) {
		return "unknown"
	}
	return names[p]
}

// Rotation is the last rotation that this node began.
type Rotation struct {
	Number  uint32 // key number of the new secret
	Phase   Phase
	Has     []identity.NodeID          // other members that have the new secret
	Missing map[identity.NodeID]string // members that do not have it, and why
}

// RotateOptions is how to rotate.
type RotateOptions struct {
	// DropOld: as soon as the new secret is in use, older ones are not accepted any
	// more. A person must then give the new secret to members that are away now.
	DropOld bool
}

// Rotate makes a new cluster secret and returns its key number. Run gives it to the
// members, also after a restart; Keys says how far that is. The error wraps ErrNotAdmin
// if the others would refuse this node's secret, or ErrEphemeral.
func (t *Trust) Rotate(options RotateOptions) (number uint32, err error) {
	if t.cfg.Ephemeral {
		return 0, fmt.Errorf("rotate cluster secret: %w", ErrEphemeral)
	}
	if !t.mayRotate(t.self) {
		return 0, fmt.Errorf("rotate cluster secret: %w; other members would refuse the new secret, so run the command on an admin host", ErrNotAdmin)
	}
	t.changeKeys(func(ring *keyring.Ring) bool {
		// Newer than all that are known, those too that another member offers now.
		number = ring.Keys()[0].Secret.KeyNumber + 1
		var next keyring.Key
		if next, err = t.nextKey(ring, number, options); err != nil {
			return false
		}
		var added bool
		if added, err = ring.Add(next); added {
			// Set the first phase before rotateLoop sees the key. The loop sets the later phases.
			t.log.Info("cluster secret rotation started", "key", number)
			t.setRotation(Rotation{Number: number, Phase: PhaseHandOut})
		}
		return added
	})
	if err != nil {
		return 0, fmt.Errorf("rotate cluster secret: %w", err)
	}
	return number, nil
}

// nextKey makes a secret that comes after those of a ring.
func (t *Trust) nextKey(ring *keyring.Ring, number uint32, options RotateOptions) (keyring.Key, error) {
	if number == 0 {
		return keyring.Key{}, errors.New("the key numbers are exhausted")
	}
	secret, err := ring.Current().Secret.Renewed(number)
	if err != nil {
		return keyring.Key{}, err
	}
	oldest := ring.OldestAfter(number)
	if options.DropOld {
		oldest = number
	}
	statement, err := keyring.SignStatement(t.cfg.Identity, secret, oldest)
	return keyring.Key{Secret: secret, Statement: statement}, err
}

func (t *Trust) setRotation(r Rotation) {
	t.mu.Lock()
	t.rotation = r
	t.mu.Unlock()
	t.cfg.OnChange()
}

// rotationLocked returns the rotation as it stands now: members that were away may have
// got the secret since, or were removed. mu is held.
func (t *Trust) rotationLocked() Rotation {
	r := t.rotation
	r.Has = slices.Clone(r.Has)
	r.Missing = make(map[identity.NodeID]string)
	for id, why := range t.rotation.Missing {
		if r.Phase == PhaseDone && t.plan.keyNumbers[id] >= r.Number {
			r.Has = append(r.Has, id)
		} else if _, removed := t.removals.Find(id, t.honours); !removed {
			r.Missing[id] = why
		}
	}
	slices.SortFunc(r.Has, identity.NodeID.Compare)
	return r
}

// rotateLoop carries on what Rotate began, in this run or in an earlier one.
func (t *Trust) rotateLoop(ctx context.Context) {
	for {
		if next, ok := t.cloneRing().Next(); ok && next.Statement.Issuer() == t.self && !t.cfg.Ephemeral {
			t.runRotation(ctx, next)
		}
		var again <-chan time.Time
		if checkDistant(t) {
			again = time.After(checkDistantEvery)
		}
		select {
		case <-again:
		case <-ctx.Done():
			return
		case <-t.rotateWake:
		}
	}
}

// runRotation gives a new secret to all members that it can reach, puts it in use, and
// tells them so.
func (t *Trust) runRotation(ctx context.Context, next keyring.Key) {
	r := Rotation{Number: next.Secret.KeyNumber, Phase: PhaseHandOut}
	overtaken := func() bool { return t.cloneRing().Keys()[0].Secret != next.Secret }
	t.distribute(ctx, next, &r, handOutTime, overtaken)
	if ctx.Err() != nil {
		return // the next start carries it on
	}
	if overtaken() {
		r.Phase = PhaseOvertaken
		t.setRotation(r)
		t.log.Warn("another member's rotation of the cluster secret takes precedence", "key", t.cloneRing().Keys()[0].Secret.KeyNumber)
		return
	}
	next.InUse = true
	t.changeKeys(func(ring *keyring.Ring) bool { return t.addKeys(ring, []keyring.Key{next}) })
	r.Phase = PhaseSwitch
	t.setRotation(r)
	t.distribute(ctx, next, &r, switchTime, func() bool { return false })
	t.planHint()
	r.Phase = PhaseDone
	t.setRotation(r)
	t.log.Info("cluster secret rotated", "key", r.Number, "members", len(r.Has), "missing", len(r.Missing))
}

// distribute compares with all members that are alive until each has the key, in use if it
// is in use here. It gives up after patience, or when stop returns true.
func (t *Trust) distribute(ctx context.Context, key keyring.Key, r *Rotation, timeout time.Duration, stop func() bool) {
	began, has := t.now(), make(map[identity.NodeID]bool)
	for {
		missing := t.distributeOnce(ctx, key, has)
		// After a start nobody may be reached yet: then try again, too.
		complete := len(missing) == 0
		r.Has = slices.SortedFunc(maps.Keys(has), identity.NodeID.Compare)
		r.Missing = missing
		expectsOthers := !complete
		for _, id := range t.cfg.Members() {
			if missing[id] == "" && !has[id] && id != t.self {
				r.Missing[id] = offlineReason(key)
				expectsOthers = expectsOthers || !t.cfg.IsDormant(id)
			}
		}
		alone := len(has) == 0 && expectsOthers
		t.setRotation(*r)
		if ctx.Err() != nil || stop() {
			return
		}
		isDone := complete && !alone
		if isDone || t.now()-began >= timeout {
			return
		}
		select {
		case <-time.After(retryPause):
		case <-ctx.Done():
		}
	}
}

// offlineReason is the text for an offline member. This node does not know which key that member has, or through
// which host it will return.
func offlineReason(key keyring.Key) string {
	if key.Statement.DropsOlder() {
		return "away; older keys are dropped, so copy the new secret to it"
	}
	return "away; check that it rejoins when it is back"
}

// distributeOnce compares with the members that are alive and do not have the key yet. It adds
// to has those that have it then, and returns why the others do not.
func (t *Trust) distributeOnce(ctx context.Context, key keyring.Key, has map[identity.NodeID]bool) (missing map[identity.NodeID]string) {
	var (
		mu      sync.Mutex
		running sync.WaitGroup
		limit   = make(chan struct{}, maxCompares)
	)
	missing = make(map[identity.NodeID]string)
	for _, id := range slices.DeleteFunc(t.cfg.Alive(), func(id identity.NodeID) bool { return has[id] }) {
		running.Go(func() {
			limit <- struct{}{}
			defer func() { <-limit }()
			err := t.sendKey(ctx, id, key)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				has[id] = true
			} else {
				missing[id] = err.Error()
			}
		})
	}
	running.Wait()
	return missing
}

// sendKey compares with a member, and returns an error if it does not have the key then, in
// use if it is in use here.
func (t *Trust) sendKey(ctx context.Context, id identity.NodeID, key keyring.Key) error {
	after, err := t.compare(ctx, id)
	held, inUse := after.Holds(key)
	remover, isExcluded := excludedBy(t, id)
	switch {
	case errors.Is(err, quicnet.ErrUnknownProtocol):
		return errors.New("its version does not support rotation; update it")
	case err != nil:
		return err
	case !held && isExcluded:
		return fmt.Errorf("%s has removed it, so it is not given the secret", t.cfg.NameOf(remover))
	case !held:
		return errors.New("it refused the new secret; check cluster.admins on that host")
	case key.InUse && !inUse:
		return errors.New("it has not started using the new secret yet")
	}
	return nil
}
