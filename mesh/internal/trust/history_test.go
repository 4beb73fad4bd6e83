package trust_test

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/join"
	"github.com/serialspan/serialspan/mesh/internal/trust"
	"github.com/serialspan/serialspan/mesh/internal/trust/admission"
	"github.com/serialspan/serialspan/tests/seeds"
)

// Hosts join, rotate, remove each other, restart, stay off for weeks, are restored and are given the secret by hand, on either
// side of network splits. Removed hosts keep running. The test checks that
//
//   - members with the same secrets and removals refuse the same hosts,
//   - no removed host gets the secret of its removal, or a newer secret from a host that knows of that removal,
//   - every other member returns in the end, unless it has joined across a split during a removal.
func TestRandomHistories(t *testing.T) {
	for name, admins := range map[string]int{"without admins": 0, "with one admin": 1, "with two admins": 2} {
		t.Run(name, func(t *testing.T) {
			for seed := range seeds.Few(t, 24) {
				t.Run(fmt.Sprint(seed), func(t *testing.T) {
					cryptotest.SetGlobalRandom(t, seed)
					synctest.Test(t, func(t *testing.T) { newHistory(t, seed, admins).play(40) })
				})
			}
		})
	}
}

// history holds the state of one run of TestRandomHistories.
type history struct {
	*world
	random  *rand.Rand
	members []*host
	log     []string

	firstKey map[*host]uint32 // the key number with which each host has joined
	removals []pastRemoval
}

type pastRemoval struct {
	host    *host // nil for a host that has never run
	by      *host
	key     identity.Secret // the secret that the removal has brought about
	heardOf idSet           // the remover's, at that time
}

func newHistory(t *testing.T, seed uint64, admins int) *history {
	h := &history{world: &world{t: t}, random: rand.New(rand.NewPCG(seed, 1)), firstKey: map[*host]uint32{}}
	h.onKeys = h.checkKeys
	for range 4 {
		h.members = append(h.members, h.add(identity.SecretOf(identity.ClusterID{1}, 1, [32]byte{2}), 0))
	}
	h.members[0].isHub = seed%2 == 0
	for _, m := range h.members[:admins] {
		h.admins = append(h.admins, m.id)
	}
	for _, m := range h.members {
		m.switchOn()
	}
	h.settle()
	return h
}

func (h *history) note(format string, args ...any) {
	h.log = append(h.log, fmt.Sprintf(format, args...))
}

func (h *history) play(steps int) {
	defer func() {
		if h.t.Failed() {
			h.t.Log("\n" + strings.Join(h.log, "\n"))
		}
	}()
	actions := []func(*host){
		h.join, h.join, h.toggle, h.toggle, h.toggle, h.restart, h.cross, h.heal, h.wait, h.wait,
		h.rotate, h.remove, h.remove, h.remove, h.copySecret, h.restore, h.renew,
	}
	for ; steps > 0 && !h.t.Failed(); steps-- {
		before := len(h.log)
		actions[h.random.IntN(len(actions))](h.pick())
		if len(h.log) > before {
			h.settle()
			h.checkVerdicts()
			h.checkRemovedHosts()
		}
	}

	h.heal(nil)
	for _, m := range h.members {
		if m.trust == nil {
			h.toggle(m)
		}
	}
	h.settle()
	h.settle()
	h.checkVerdicts()
	h.checkRemovedHosts()
	h.checkMembersAreBack()
	h.checkNewIdentities()
}

func (h *history) pick() *host { return h.members[h.random.IntN(len(h.members))] }

func (h *history) join(via *host) {
	if via.trust == nil || len(h.hosts) >= 8 {
		return
	}
	joiner := h.add(via.trust.Secret(), via.side)
	h.note("%d joins through %d with key %d", joiner.number, via.number, joiner.secret.KeyNumber)
	h.firstKey[joiner] = joiner.secret.KeyNumber
	h.members = append(h.members, joiner)
	joiner.switchOn()
}

func (h *history) toggle(m *host) {
	if m.trust != nil {
		h.note("%d is switched off", m.number)
		m.switchOff()
		return
	}
	h.note("%d is switched on with key %d", m.number, m.secret.KeyNumber)
	m.switchOn()
}

// renew lets new members take over from the older ones, after a week in which they have stopped listing those that are off.
func (h *history) renew(via *host) {
	older := slices.Clone(h.members)
	h.wait(nil)
	h.join(via)
	h.join(via)
	h.settle()
	for _, m := range older {
		if m.trust != nil && len(h.members) > len(older) {
			h.toggle(m)
		}
	}
}

func (h *history) restart(m *host) {
	h.toggle(m)
	h.toggle(m)
}

// cross moves a member, and some removed hosts, to the other side of a split.
func (h *history) cross(m *host) {
	for _, o := range h.hosts {
		if o == m || (!slices.Contains(h.members, o) && h.random.IntN(2) == 0) {
			h.change(func() { o.side = 1 - o.side })
			h.note("%d moves to side %d", o.number, o.side)
		}
	}
}

func (h *history) heal(*host) {
	h.note("the split ends")
	h.change(func() {
		for _, o := range h.hosts {
			o.side = 0
		}
	})
}

func (h *history) wait(*host) {
	h.note("a week passes")
	h.passAWeek()
}

// mayAct reports whether an operator can rotate or remove on a member.
func (h *history) mayAct(m *host) bool {
	return m.trust != nil && (h.admins == nil || slices.Contains(h.admins, m.id)) && !h.hasJoinedAcrossASplit(m)
}

func (h *history) rotate(on *host) {
	if h.mayAct(on) {
		h.note("%d rotates to key %d", on.number, h.mustRotate(on, trust.RotateOptions{}).KeyNumber)
	}
}

func (h *history) mustRotate(on *host, options trust.RotateOptions) identity.Secret {
	if _, err := on.trust.Rotator.Rotate(options); err != nil {
		h.t.Fatal(err)
	}
	time.Sleep(35 * time.Second)
	return on.trust.Secret()
}

// remove does what "nodes remove" does, and with admins also the rotation that the command asks for. It spares a host
// whose secrets the remover lacks. The members would refuse those, and ask the operator to repeat the removal.
func (h *history) remove(on *host) {
	if !h.mayAct(on) || !h.isInTouch(on) {
		return
	}
	r := pastRemoval{by: on, heardOf: locked(h.world, func() idSet { return maps.Clone(on.heardOf) })}
	id, name := identity.NodeID{0xff, byte(len(h.log))}, "a stranger"
	victim := h.pick()
	if victim != on && len(h.members) > 3 && !slices.Contains(h.admins, victim.id) && h.holdsKeysOf(on, victim) {
		r.host, id, name = victim, victim.id, fmt.Sprint(victim.number)
		h.members = slices.DeleteFunc(h.members, func(m *host) bool { return m == victim })
		if victim.trust == nil {
			defer victim.switchOn()
		}
	}

	if _, err := on.trust.Remove(id, ""); err != nil {
		h.t.Fatal(err)
	}
	r.key = h.mustRotate(on, trust.RotateOptions{ForRemoval: h.admins == nil})
	h.removals = append(h.removals, r)
	h.note("%d removes %s, and rotates to key %d", on.number, name, r.key.KeyNumber)
}

// isInTouch reports whether a host reaches a member that uses the same secret.
func (h *history) isInTouch(on *host) bool {
	return slices.ContainsFunc(h.members, func(m *host) bool {
		_, isPeer := on.peers()[m.id]
		return isPeer && m.trust.Secret() == on.trust.Secret()
	})
}

// holdsKeysOf reports whether a running host has the secret that another one uses.
func (h *history) holdsKeysOf(m, other *host) bool {
	return holds(m.trust, locked(h.world, func() identity.Secret { return other.secret }))
}

func holds(t *trust.Trust, secret identity.Secret) bool {
	psk := secret.JoinKey()
	return slices.ContainsFunc(t.JoinKeys(), func(k join.Key) bool { return k.PSK == psk && k.Use != join.UseTooOld })
}

// copySecret starts a member that is off with the newer secret of another one, at worst beside the removed hosts.
func (h *history) copySecret(from *host) {
	i := slices.IndexFunc(h.members, func(m *host) bool {
		return m.trust == nil && from.trust != nil && m.secret != from.trust.Secret() && h.holdsKeysOf(from, m)
	})
	if i < 0 {
		return
	}
	to := h.members[i]
	h.note("%d is given the secret of %d", to.number, from.number)
	to.secret = from.trust.Secret()
	if h.random.IntN(2) == 0 {
		h.cross(to)
	}
	h.toggle(to)
}

// restore restarts a member with only the secret in use, as after restoring a backup and copying that secret to it.
func (h *history) restore(m *host) {
	if !h.isInTouch(m) {
		return
	}
	h.toggle(m)
	h.note("%d loses its older secrets", m.number)
	delete(m.files.all, trust.KeysFile)
	h.toggle(m)
}

// checkKeys checks the secrets that a host sends to another. A host knows of a removal if it enforces it. Without admins,
// the statement alone shows nothing, because anybody can sign one.
func (h *history) checkKeys(from, to *host, keys []admission.KeyEntry) {
	if len(keys) > 0 && from.enforcesRemovalOf(to) {
		h.t.Errorf("%d sends %d keys to %d, whose removal it knows", from.number, len(keys), to.number)
	}
}

func (h *history) checkRemovedHosts() {
	for _, r := range h.removals {
		if r.host != nil && holds(r.host.trust, r.key) {
			h.t.Errorf("a removed host, %d, has key %d, which was made for its removal", r.host.number, r.key.KeyNumber)
		}
	}
}

// checkVerdicts compares the members that have the same secrets and removals. It leaves out their own removals, which they
// enforce whatever secrets they have.
func (h *history) checkVerdicts() {
	first := map[string]*host{}
	for _, m := range h.members {
		if m.trust == nil {
			continue
		}
		state := stateOf(m.trust)
		other := cmp.Or(first[state], m)
		first[state] = other
		for _, r := range h.removals {
			if r.host != nil && r.by != m && r.by != other && m.enforcesRemovalOf(r.host) != other.enforcesRemovalOf(r.host) {
				h.t.Errorf("%d and %d have the same secrets and removals, but only one refuses %d", m.number, other.number, r.host.number)
			}
		}
	}
}

func stateOf(t *trust.Trust) string {
	var state strings.Builder
	for _, k := range t.JoinKeys() {
		if k.Use != join.UseTooOld {
			fmt.Fprintf(&state, "%x ", k.PSK)
		}
	}
	for _, r := range t.Removals() {
		fmt.Fprint(&state, r.ID, r.By)
	}
	return state.String()
}

// hasJoinedAcrossASplit reports whether a member has joined with a secret that a removal has outdated, and no news of it
// could have reached the remover.
func (h *history) hasJoinedAcrossASplit(m *host) bool {
	return slices.ContainsFunc(h.removals, func(r pastRemoval) bool { return !r.heardOf[m.id] && h.firstKey[m] < r.key.KeyNumber })
}

// newest returns the newest secret that a member uses.
func (h *history) newest() identity.Secret {
	return slices.MaxFunc(h.members, func(a, b *host) int { return a.trust.Secret().Compare(b.trust.Secret()) }).trust.Secret()
}

func (h *history) checkMembersAreBack() {
	want := h.newest()
	for _, m := range slices.DeleteFunc(slices.Clone(h.members), h.hasJoinedAcrossASplit) {
		if got := m.trust.Secret(); got != want {
			h.t.Errorf("%d ends with key %d (%s), want key %d (%s)", m.number, got.KeyNumber, got.Fingerprint(), want.KeyNumber, want.Fingerprint())
		}
		if oldest := m.trust.Keys().Oldest; oldest > 1 {
			h.t.Errorf("%d accepts only the keys from %d on, want all", m.number, oldest)
		}
		for _, r := range h.removals {
			if r.host != nil && !m.trust.IsRemoved(r.host.id) && !h.hasJoinedAcrossASplit(r.by) {
				h.t.Errorf("%d admits the removed host %d", m.number, r.host.number)
			}
		}
	}
}

// checkNewIdentities starts a copy of each removed host with a new identity. The copy must not get a newer secret.
func (h *history) checkNewIdentities() {
	want := h.newest()
	var copies []*host
	for _, r := range h.removals {
		if r.host != nil && r.host.trust.Secret() != want {
			r.host.switchOff()
			renamed := h.add(r.host.secret, 0)
			renamed.files.all = r.host.files.all
			renamed.switchOn()
			copies = append(copies, renamed)
		}
	}
	h.settle()
	for _, renamed := range copies {
		if renamed.trust.Secret() == want {
			h.t.Errorf("a removed host has got key %d as the new member %d", want.KeyNumber, renamed.number)
		}
	}
}
