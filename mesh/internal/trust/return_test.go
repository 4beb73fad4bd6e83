package trust_test

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/join"
	"github.com/serialspan/serialspan/mesh/internal/trust"
	"github.com/serialspan/serialspan/mesh/internal/trust/keyring"
)

// inHistory runs a fixed scene with four members and no admins. The first one is a hub.
func inHistory(t *testing.T, scene func(t *testing.T, h *history, hub, attic, shed, laptop *host)) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory(t, 0, 0)
		scene(t, h, h.members[0], h.members[1], h.members[2], h.members[3])
	})
}

func (h *history) retire(on *host, id identity.NodeID) {
	if _, err := on.trust.Remove(id, ""); err != nil {
		h.t.Fatal(err)
	}
	h.mustRotate(on, trust.RotateOptions{ForRemoval: true})
	h.settle()
}

func (h *history) move(side int, hosts ...*host) {
	h.change(func() {
		for _, o := range hosts {
			o.side = side
		}
	})
}

func (h *history) start(secret identity.Secret, side int) *host {
	started := h.add(secret, side)
	started.switchOn()
	h.settle()
	return started
}

func wantKey(t *testing.T, name string, h *host, want uint32) {
	t.Helper()
	if got := h.trust.Secret().KeyNumber; got != want {
		t.Errorf("%s has key %d, want %d", name, got, want)
	}
}

// The thief joins the hub with a new identity after the removal, and is dormant by the time the hub hears of that.
func TestCutOffHubEnrolsNoHostFromAfterTheRemoval(t *testing.T) {
	inHistory(t, func(t *testing.T, h *history, hub, attic, _, laptop *host) {
		laptop.switchOff()
		h.move(1, hub)
		h.retire(attic, laptop.id)
		thief := h.start(laptop.secret, 1)
		thief.switchOff()
		h.passAWeek()

		h.heal(nil)
		h.settle()
		h.retire(attic, identity.NodeID{0xff})
		thief.switchOn()
		h.settle()
		wantKey(t, "the hub", hub, 3)
		wantKey(t, "the thief", thief, 1)
	})
}

// The remover has joined after the shed became dormant, and all hosts that have met the shed miss the removal.
func TestRemoverEnrolsADormantMemberThatItNeverMet(t *testing.T) {
	inHistory(t, func(t *testing.T, h *history, hub, attic, shed, laptop *host) {
		shed.switchOff()
		h.passAWeek()
		first := h.start(hub.secret, 0)
		for _, old := range []*host{hub, attic, laptop} {
			old.switchOff()
		}
		remover := h.start(first.secret, 0)
		first.switchOff()

		h.retire(remover, laptop.id)
		shed.switchOn()
		h.settle()
		wantKey(t, "the shed", shed, 2)
	})
}

// The shed has missed the laptop's removal, and gets the secret by hand. The attic, which has made the removal, is retired
// before the shed reaches a member.
func TestSecretByHandWaitsForTheRemovals(t *testing.T) {
	inHistory(t, func(t *testing.T, h *history, hub, attic, shed, laptop *host) {
		h.mustRotate(hub, trust.RotateOptions{})
		shed.switchOff()
		h.retire(attic, laptop.id)
		shed.secret = hub.trust.Secret()
		h.move(1, shed, laptop)
		shed.switchOn()
		h.settle()
		wantKey(t, "the laptop", laptop, 2)
		if keys := shed.trust.JoinKeys(); len(keys) != 3 || keys[1].Use != join.UseTooOld {
			t.Errorf("the shed has %d join keys, want key 3, and the others only in order to refuse them", len(keys))
		}

		h.retire(hub, attic.id)
		h.heal(nil)
		h.settle()
		wantKey(t, "the laptop", laptop, 2)
		if k := shed.trust.Keys(); k.Number != 4 || k.Oldest != 1 || !shed.enforcesRemovalOf(laptop) || !hub.enforcesRemovalOf(laptop) {
			t.Errorf("the shed accepts the keys %d to %d, want 1 to 4, and the laptop refused everywhere", k.Oldest, k.Number)
		}
	})
}

// A host that was given the secret by hand has to take the secrets of a host that it has retired itself.
func TestSecretByHandKeepsTheRemovalsOfARetiredHost(t *testing.T) {
	inHistory(t, func(t *testing.T, h *history, hub, attic, shed, laptop *host) {
		h.retire(attic, laptop.id)
		h.retire(shed, attic.id)
		shed.switchOff()
		shed.secret = h.mustRotate(hub, trust.RotateOptions{})
		shed.switchOn()
		h.settle()
		if !holds(shed.trust, attic.trust.Secret()) || !shed.enforcesRemovalOf(laptop) {
			t.Errorf("the shed has %d keys, want all 4, and the laptop refused", len(shed.trust.JoinKeys()))
		}
	})
}

// The hub is the only admin, and is restored from a backup. Every other member has signed the first secret itself.
func TestAdminWithASecretByHandGetsTheFirstSecretBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory(t, 0, 1)
		hub, attic, shed, laptop := h.members[0], h.members[1], h.members[2], h.members[3]
		shed.switchOff()
		h.mustRotate(hub, trust.RotateOptions{})
		backup := maps.Clone(hub.files.all)
		h.mustRotate(hub, trust.RotateOptions{})
		hub.switchOff()
		hub.files.all = backup
		hub.switchOn()
		h.settle()

		h.move(1, attic, laptop)
		shed.switchOn()
		h.settle()
		wantKey(t, "the shed", shed, 3)
	})
}

func TestRotationOnAHostWithoutHistoryDropsNothing(t *testing.T) {
	inHistory(t, func(t *testing.T, h *history, hub, attic, shed, _ *host) {
		shed.switchOff()
		attic.switchOff()
		for range 5 {
			h.mustRotate(hub, trust.RotateOptions{})
		}
		attic.secret = hub.trust.Secret()
		h.move(1, attic)
		attic.switchOn()
		h.mustRotate(attic, trust.RotateOptions{})
		h.mustRotate(attic, trust.RotateOptions{})

		h.heal(nil)
		h.settle()
		shed.switchOn()
		h.settle()
		wantKey(t, "the shed", shed, 8)
	})
}

// The shed still lists the laptop when it rotates, but the laptop has never had the shed's secret.
func TestRotationOnAHostWithoutHistoryReadmitsNobody(t *testing.T) {
	inHistory(t, func(t *testing.T, h *history, hub, attic, shed, laptop *host) {
		shed.switchOff()
		h.retire(attic, laptop.id)
		shed.secret = hub.trust.Secret()
		h.retire(hub, attic.id)
		h.mustRotate(hub, trust.RotateOptions{})
		h.move(1, shed)
		shed.switchOn()
		h.mustRotate(shed, trust.RotateOptions{})

		h.heal(nil)
		h.settle()
		if onShed, onHub := shed.enforcesRemovalOf(laptop), hub.enforcesRemovalOf(laptop); !onShed || !onHub {
			t.Errorf("the laptop is refused on the shed: %t, and on the hub: %t; want both", onShed, onHub)
		}
	})
}

// None of these starts shows that the host has missed a removal.
func TestOrdinaryStartKeepsTheOlderSecrets(t *testing.T) {
	for name, prepare := range map[string]func(h *history, shed *host, first identity.Secret){
		"the file has the secret in use": func(*history, *host, identity.Secret) {},
		"the file is read-only":          func(_ *history, shed *host, first identity.Secret) { shed.secret = first },
		"the file has the offered secret": func(h *history, shed *host, _ identity.Secret) {
			shed.switchOn()
			if _, err := shed.trust.Rotator.Rotate(trust.RotateOptions{}); err != nil {
				h.t.Fatal(err)
			}
			time.Sleep(time.Second) // the shed reaches nobody, and keeps offering the secret
			shed.switchOff()
			shed.secret = savedRing(h.t, shed).Keys()[0].Secret
		},
	} {
		t.Run(name, func(t *testing.T) {
			inHistory(t, func(t *testing.T, h *history, hub, _, shed, _ *host) {
				first := hub.trust.Secret()
				h.mustRotate(hub, trust.RotateOptions{})
				shed.switchOff()
				h.move(1, shed)
				prepare(h, shed, first)
				shed.switchOn()
				if k := shed.trust.Keys(); !holds(shed.trust, first) || k.Number < 2 {
					t.Errorf("the shed accepts the keys %d to %d, want at least 1 to 2", k.Oldest, k.Number)
				}
			})
		})
	}
}

// A member returns with the first secret, after the others have made more than a Hello lists under its first key.
func TestLongHistoryStrandsNoMember(t *testing.T) {
	inHistory(t, func(t *testing.T, h *history, hub, attic, shed, laptop *host) {
		shed.switchOff()
		h.retire(hub, laptop.id)
		laptop.switchOff()
		for i := range 70 {
			remover := []*host{hub, attic}[i%2]
			if _, err := remover.trust.Remove(identity.NodeID{0xff, byte(i)}, ""); err != nil {
				t.Fatal(err)
			}
			h.mustRotate(remover, trust.RotateOptions{ForRemoval: true})
		}

		shed.switchOn()
		laptop.switchOn()
		h.settle()
		wantKey(t, "the shed", shed, 72)
		wantKey(t, "the laptop", laptop, 1)
		if !slices.Equal(shed.trust.JoinKeys(), hub.trust.JoinKeys()) {
			t.Errorf("the shed has %d keys, want the hub's %d", len(shed.trust.JoinKeys()), len(hub.trust.JoinKeys()))
		}
	})
}

func savedRing(t *testing.T, h *host) *keyring.Ring {
	t.Helper()
	text, _ := h.files.Read(trust.KeysFile)
	ring, err := keyring.Unmarshal(text)
	if err != nil {
		t.Fatal(err)
	}
	return ring
}
