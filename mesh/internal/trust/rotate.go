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
	"github.com/serialspan/serialspan/mesh/internal/trust/keyring"
	"github.com/serialspan/serialspan/mesh/problem"
)

const (
	// handOutTime is how long a rotation tries to send the new secret to the members that are online. After that,
	// it continues without those that it has not reached, unless that would lock them out (see dropGuard).
	handOutTime = 20 * time.Second
	// switchTime is how long a rotation then tries to tell the members that the new secret is in use. The
	// remaining members learn that from a hint.
	switchTime = 10 * time.Second
	// retryPause is the pause between two attempts.
	retryPause = time.Second
)

// ErrNotAdmin means that administrators are configured, and this host is not one of them.
var ErrNotAdmin = errors.New("this host is not in cluster.admins")

// ErrEphemeral means that an ephemeral host was asked to hand out a secret. Such a host can miss a removal
// while it is offline, because nobody waits for it. It might then give the secret to the removed host.
var ErrEphemeral = problem.Advise(errors.New("a host with node.ephemeral does not hand out the cluster secret"), "run the command on a permanent member")

// Phase is the progress of a rotation.
type Phase int

const (
	// PhaseNone means that this host has not begun a rotation since it started.
	PhaseNone Phase = iota
	// PhaseHandOut means that this host is sending the new secret to the other members.
	PhaseHandOut
	// PhaseSwitch means that this host uses the new secret, and is telling the other members to use it.
	PhaseSwitch
	// PhaseDone means that the rotation has finished.
	PhaseDone
	// PhaseOvertaken means that another member has rotated at the same time, and its secret takes precedence.
	PhaseOvertaken
)

// errKeyRefused is the reason for a member that has responded, but has not stored the new secret.
var errKeyRefused = problem.Advise(errors.New("it refused the new secret"), "check cluster.admins on that host")

// String returns "none", "hand-out", "switch", "done" or "overtaken".
func (p Phase) String() string {
	names := [...]string{"none", "hand-out", "switch", "done", "overtaken"}
	if p < 0 || int(p) >= len(names) {
		return "unknown"
	}
	return names[p]
}

// Rotation is the last rotation that this host began.
type Rotation struct {
	Number  uint32 // key number of the new secret
	Phase   Phase
	Has     []identity.NodeID          // other members that have the new secret
	Missing map[identity.NodeID]string // the members that lack the new secret, each with the reason

	// Supersedes is the number of a key that was to drop the older secrets, but never came into use, because the
	// members in Unconfirmed did not confirm it. This rotation replaces that key, and drops nothing. For any other
	// rotation, Supersedes is 0.
	Supersedes  uint32
	Unconfirmed map[identity.NodeID]string // each with the reason; must not be changed
}

// isRefused reports whether a member has refused the new secret, and none has taken it.
func (r Rotation) isRefused() bool {
	return len(r.Has) == 0 && slices.Contains(slices.Collect(maps.Values(r.Missing)), errKeyRefused.Error())
}

// RotateOptions holds the options of a rotation.
type RotateOptions struct {
	// DropOld stops accepting older secrets as soon as the new one is in use. An operator must then copy the
	// new secret to the members that are offline now. Every permanent member that is online must confirm the new
	// secret first. Otherwise a rotation that drops nothing takes over; see Rotation.Supersedes.
	DropOld bool
	// DropAnyway is like DropOld, but does not depend on any confirmation. It is forgotten at a restart.
	DropAnyway bool
	// ForRemoval is for the rotation that belongs to a removal. Its secret is not withheld from the hosts that
	// release 0.11.0 has removed here, which may still be in use elsewhere. The rotation is repeated if another
	// member's overtakes it, and abandoned if the members refuse it.
	ForRemoval bool
}

// rotationRequest holds what the signed statement of the latest key from Rotate does not say.
type rotationRequest struct {
	number      uint32
	dropsAnyway bool
}

// Rotator carries out the rotations that this host begins. It creates the new secret, sends it to the members, and puts
// it in use. It is safe for concurrent use.
type Rotator struct {
	trust *Trust
	wake  chan struct{} // wakes rotateLoop

	// trust.mu guards the fields below.
	rotation Rotation
	request  rotationRequest
}

// Rotate creates a new cluster secret, and returns its key number. Trust.Run distributes the secret to the members,
// and resumes that after a restart. Trust.Keys reports the progress. The error wraps ErrNotAdmin if the other
// members would refuse a secret from this host, or ErrEphemeral.
func (ro *Rotator) Rotate(options RotateOptions) (number uint32, err error) {
	t := ro.trust
	if t.cfg.Ephemeral {
		return 0, fmt.Errorf("rotate cluster secret: %w", ErrEphemeral)
	}
	if !t.mayRotate(t.self) {
		return 0, problem.Advise(fmt.Errorf("rotate cluster secret: %w", ErrNotAdmin),
			"other members would refuse the new secret, so run the command on an admin host")
	}

	return ro.beginRotation(options, Rotation{})
}

// beginRotation adds the next key to the ring, which makes rotateLoop distribute it. r is the initial state of the
// rotation, without its number and phase.
func (ro *Rotator) beginRotation(options RotateOptions, r Rotation) (number uint32, err error) {
	t := ro.trust
	t.changeKeys(func(ring *keyring.Ring) bool {
		// The number must exceed all known ones, including that of a secret which another member is offering
		// now.
		number = ring.Keys()[0].Secret.KeyNumber + 1
		var next keyring.Key
		if next, err = ro.nextKey(ring, number, options); err != nil {
			return false
		}

		var added bool
		if added, err = ring.Add(next); added {
			if options.ForRemoval {
				t.Roll.enrolAll(ring, number, nil)
			}
			// Set the first phase before rotateLoop sees the key. The loop sets the later phases.
			t.log.Info("cluster secret rotation started", "key", number)
			t.mu.Lock()
			ro.request = rotationRequest{number: number, dropsAnyway: options.DropAnyway}
			t.mu.Unlock()
			r.Number = number
			r.Phase = PhaseHandOut
			ro.setRotation(r)
		}
		return added
	})
	if err != nil {
		return 0, fmt.Errorf("rotate cluster secret: %w", err)
	}
	return number, nil
}

// nextKey creates and signs a new secret with the given key number.
func (ro *Rotator) nextKey(ring *keyring.Ring, number uint32, options RotateOptions) (keyring.Key, error) {
	if number == 0 {
		return keyring.Key{}, errors.New("the key numbers are exhausted")
	}
	secret, err := ring.Current().Secret.Renewed(number)
	if err != nil {
		return keyring.Key{}, err
	}
	oldest := ring.OldestAfter(number, ro.trust.self)
	if options.DropOld || options.DropAnyway {
		oldest = number
	}
	sign := keyring.SignStatement
	if options.ForRemoval {
		sign = keyring.SignRemovalStatement
	}
	statement, err := sign(ro.trust.cfg.Identity, secret, oldest)
	return keyring.Key{Secret: secret, Statement: statement}, err
}

// setRotation publishes the state of a rotation, unless a later one has begun.
func (ro *Rotator) setRotation(r Rotation) {
	t := ro.trust
	t.mu.Lock()
	if r.Number >= ro.rotation.Number {
		ro.rotation = r
	}
	t.mu.Unlock()
	t.cfg.OnChange()
}

// rotationLocked returns the current state of the rotation. It allows for missing members that have since
// received the secret or been removed. The caller holds trust.mu.
func (ro *Rotator) rotationLocked() Rotation {
	t := ro.trust
	r := ro.rotation
	r.Has = slices.Clone(r.Has)
	r.Missing = make(map[identity.NodeID]string)
	for id, why := range ro.rotation.Missing {
		if r.Phase == PhaseDone && t.Scheduler.keyNumbers[id] >= r.Number {
			r.Has = append(r.Has, id)
			continue
		}
		if !t.isRemovedLocked(id) {
			r.Missing[id] = why
		}
	}
	slices.SortFunc(r.Has, identity.NodeID.Compare)
	return r
}

// rotateLoop completes the rotations that Rotate has begun, including one from before a restart.
func (ro *Rotator) rotateLoop(ctx context.Context) {
	t := ro.trust
	mustRepeat := false               // the rotation for a removal was overtaken
	var repeatedUnder identity.Secret // the secret that was in use at the last repetition after a network split
	for {
		next, isOffered := t.cloneRing().Next()
		switch {
		case isOffered && next.Statement.Issuer() == t.self && !t.cfg.Ephemeral:
			mustRepeat = ro.runRotation(ctx, next) && next.Statement.IsForRemoval()
		case mustRepeat && !isOffered: // an earlier attempt would overtake the other rotation in turn
			mustRepeat = false
			t.Exclusions.rotateAgain(func(e exclusion) bool { return !e.isInUse || e.isContested })
		case !isOffered && t.Secret() != repeatedUnder:
			if inUse := t.Secret(); t.Exclusions.rotateAgain(func(e exclusion) bool { return e.isContested }) {
				repeatedUnder = inUse
			}
		}
		var again <-chan time.Time
		if t.Scheduler.checkDistant() {
			again = time.After(checkDistantEvery)
		}
		select {
		case <-again:
		case <-ctx.Done():
			return
		case <-ro.wake:
		}
	}
}

// runRotation sends a new secret to all reachable members, puts it in use, and then tells the members to use
// it too.
func (ro *Rotator) runRotation(ctx context.Context, next keyring.Key) (wasOvertaken bool) {
	t := ro.trust
	r := ro.initialRotation(next.Secret.KeyNumber)
	var guard *dropGuard
	if next.Statement.DropsOlder() {
		guard = ro.newDropGuard(r.Number)
	}

	overtaken := func() bool { return t.cloneRing().Keys()[0].Secret != next.Secret }
	ro.distribute(ctx, next, &r, guard, handOutTime, overtaken)
	if ctx.Err() != nil {
		return false // the rotation resumes after the next start
	}
	if overtaken() {
		r.Phase = PhaseOvertaken
		ro.setRotation(r)
		t.log.Warn("another member's rotation of the cluster secret takes precedence", "key", t.cloneRing().Keys()[0].Secret.KeyNumber)
		return true
	}
	if unconfirmed := guard.unconfirmed(r.Has); len(unconfirmed) > 0 {
		ro.supersede(r, unconfirmed)
		return false
	}
	if next.Statement.IsForRemoval() && r.isRefused() { // using the secret would cut this host off
		t.changeKeys(func(ring *keyring.Ring) bool { return ring.Withdraw(next.Secret) })
		ro.setRotation(Rotation{Number: r.Number})
		t.log.Warn("cluster secret not rotated, because the members refuse it", "key", r.Number)
		return false
	}

	next.InUse = true
	t.changeKeys(func(ring *keyring.Ring) bool { return t.addKeys(ring, []keyring.Key{next}) })
	r.Phase = PhaseSwitch
	ro.setRotation(r)
	ro.distribute(ctx, next, &r, nil, switchTime, func() bool { return false })
	t.Scheduler.planHint()

	r.Phase = PhaseDone
	ro.setRotation(r)
	t.log.Info("cluster secret rotated", "key", r.Number, "members", len(r.Has), "missing", len(r.Missing))
	return false
}

// initialRotation returns the state that beginRotation has set for a key, or a new one after a restart.
func (ro *Rotator) initialRotation(number uint32) Rotation {
	t := ro.trust
	t.mu.Lock()
	defer t.mu.Unlock()
	if ro.rotation.Number == number {
		return ro.rotation
	}
	return Rotation{Number: number, Phase: PhaseHandOut}
}

// supersede abandons a rotation that would lock out the unconfirmed members. Its key cannot be taken back from the
// members that have it, but they discard it once a newer key is in use.
func (ro *Rotator) supersede(abandoned Rotation, unconfirmed map[identity.NodeID]string) {
	t := ro.trust
	r := Rotation{Supersedes: abandoned.Number, Unconfirmed: unconfirmed}
	t.log.Warn("older cluster secrets are not dropped, because members have not confirmed the new one", "key", abandoned.Number, "members", len(unconfirmed))
	if _, err := ro.beginRotation(RotateOptions{}, r); err != nil { // only if the key numbers are exhausted
		t.log.Error("cluster secret not rotated", "err", err)
		r.Number = abandoned.Number
		r.Phase = PhaseOvertaken
		ro.setRotation(r)
	}
}

// distribute compares with all members that are online, until each of them has the key, and guard is satisfied. If
// the key is in use here, they must use it too. distribute gives up after timeout, or when stop returns true.
func (ro *Rotator) distribute(ctx context.Context, key keyring.Key, r *Rotation, guard *dropGuard, timeout time.Duration, stop func() bool) {
	t := ro.trust
	began, has := t.now(), make(map[identity.NodeID]bool)
	for {
		guard.update(nil)
		missing := ro.distributeOnce(ctx, key, has)
		guard.update(missing) // members may have come online meanwhile

		// Right after a start, the other members may not be alive yet. The result then looks complete, so
		// alone forces a retry.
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
		ro.setRotation(*r)

		if ctx.Err() != nil || stop() {
			return
		}
		isDone := complete && !alone && len(guard.unconfirmed(r.Has)) == 0
		if isDone || t.now()-began >= timeout {
			return
		}
		select {
		case <-time.After(retryPause):
		case <-ctx.Done():
		}
	}
}

// offlineReason returns the text in Rotation.Missing for an offline member. The text is vague because this
// host knows neither which key the member has, nor through which host it will return.
func offlineReason(key keyring.Key) string {
	if key.Statement.DropsOlder() {
		return "away; older keys are dropped, so copy the new secret to it"
	}
	return "away; check that it rejoins when it is back"
}

// distributeOnce compares with each online member that is not in has. It adds the members that have the key
// afterwards to has, and returns the others with the reason.
func (ro *Rotator) distributeOnce(ctx context.Context, key keyring.Key, has map[identity.NodeID]bool) (missing map[identity.NodeID]string) {
	var (
		mu      sync.Mutex
		running sync.WaitGroup
		limit   = make(chan struct{}, maxCompares)
	)
	missing = make(map[identity.NodeID]string)

	for _, id := range slices.DeleteFunc(ro.trust.cfg.Online(), func(id identity.NodeID) bool { return has[id] }) {
		running.Go(func() {
			limit <- struct{}{}
			defer func() { <-limit }()
			err := ro.sendKey(ctx, id, key)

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

// sendKey compares with a member, and returns an error unless the member has the key afterwards. If the key
// is in use here, the member must use it too.
func (ro *Rotator) sendKey(ctx context.Context, id identity.NodeID, key keyring.Key) error {
	t := ro.trust
	after, err := t.compare(ctx, id)
	held, inUse := after.Holds(key)
	remover, isWithheld := t.Exclusions.withheldBy(id)
	switch {
	case err != nil:
		return err
	case !held && isWithheld:
		return fmt.Errorf("%s has removed it, so it is not given the secret", t.cfg.NameOf(remover))
	case !held:
		return errKeyRefused
	case key.InUse && !inUse:
		return errors.New("it has not started using the new secret yet")
	}
	return nil
}
