package keyring_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/trust/keyring"
)

// ringAfterRemovals returns a ring with key 1, and with the keys 2 to newest, which removals have brought about.
func ringAfterRemovals(t *testing.T, newest uint32) (ring *keyring.Ring) {
	t.Helper()
	for number := uint32(1); number <= newest; number++ {
		secret := identity.SecretOf(identity.ClusterID{1}, number, [32]byte{byte(number)})
		statement, err := keyring.SignRemovalStatement(identity.FromSeed([32]byte{1}), secret, 1)
		key := keyring.Key{Secret: secret, Statement: statement, InUse: true}
		if ring == nil {
			ring = keyring.New(key)
		} else if err == nil {
			_, err = ring.Add(key)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return ring
}

func TestOlderKeySufficesOnlyForAMemberAtEveryRemovalSince(t *testing.T) {
	always, late, gone, unknown := identity.NodeID{1}, identity.NodeID{2}, identity.NodeID{3}, identity.NodeID{4}
	ring := ringAfterRemovals(t, 4)
	if !ring.Suffices(1, unknown) {
		t.Error("key 1 does not suffice without a roll, which cuts off the members of release 0.11.0")
	}
	ring.Enrol(2, []identity.NodeID{always, gone})
	ring.Enrol(3, []identity.NodeID{always, late}) // key 4 has come without a roll

	saved, err := keyring.Unmarshal(ring.Marshal())
	if err != nil || !slices.Equal(saved.Roll(), ring.Roll()) || saved.RollDigest() != ring.RollDigest() {
		t.Fatalf("the saved ring differs (%v)", err)
	}
	for id, oldest := range map[identity.NodeID]uint32{always: 1, late: 2, gone: 3, unknown: 3} {
		for number := uint32(1); number <= 4; number++ {
			if got := saved.Suffices(number, id); got != (number >= oldest) {
				t.Errorf("key %d for host %d: got %t, want only the keys from %d on to suffice", number, id[0], got, oldest)
			}
		}
	}
}

func TestRollIsBounded(t *testing.T) {
	ring := ringAfterRemovals(t, 2)
	if ring.MergeRoll([]keyring.Entry{{ID: identity.NodeID{1}, First: 3, Last: 3}, {ID: identity.NodeID{2}, First: 1, Last: 1}}) {
		t.Errorf("the roll is %v, want no entry for a future key or for the oldest one", ring.Roll())
	}
	for i := range keyring.MaxRoll + 1 {
		ring.Enrol(2, []identity.NodeID{{byte(i), byte(i >> 8), 1}})
	}
	if got := strings.Count(string(ring.Marshal()), "\n#roll "); got != keyring.MaxRoll {
		t.Errorf("the file has %d entries, want %d", got, keyring.MaxRoll)
	}
}
