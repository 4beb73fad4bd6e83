package members_test

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/gossip"
	"github.com/serialspan/serialspan/mesh/internal/join"
	"github.com/serialspan/serialspan/mesh/internal/members"
	"github.com/serialspan/serialspan/mesh/internal/paths"
	"github.com/serialspan/serialspan/mesh/roster"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fixture fakes the store and the paths that Members depends on, and records its callbacks.
type fixture struct {
	t       *testing.T
	cluster identity.ClusterID
	files   map[string]string
	roster  *roster.Roster
	answers map[identity.NodeID]bool // whether the path to a member works
	refused identity.NodeID          // the only host that is not admitted

	delay    time.Duration                                      // how long SetEpoch blocks
	exchange func(context.Context, identity.NodeID, bool) error // if nil, the first exchange fails and later ones succeed

	mu        sync.Mutex // guards the fields below
	epoch     uint64
	keys      map[identity.WireGuardKey]identity.NodeID
	verified  map[identity.NodeID]bool
	spread    int               // number of GossipRecord calls
	exchanged []identity.NodeID // the member of each Exchange call
	outdated  int
	writes    int
}

func newFixture(t *testing.T) *fixture {
	return &fixture{
		t: t, cluster: identity.ClusterID{1}, files: map[string]string{}, answers: map[identity.NodeID]bool{}, epoch: 5,
		keys: map[identity.WireGuardKey]identity.NodeID{}, verified: map[identity.NodeID]bool{},
	}
}

func (f *fixture) Epoch() uint64 { return f.epoch }

func (f *fixture) SetEpoch(epoch uint64) {
	time.Sleep(f.delay)
	f.epoch = epoch
}

func (f *fixture) Read(name string) ([]byte, error) {
	text, ok := f.files[name]
	if !ok {
		return nil, fs.ErrNotExist
	}
	return []byte(text), nil
}

func (f *fixture) Write(name, text string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.writes++
	f.files[name] = text
	return nil
}

func (f *fixture) Own() paths.Own { return paths.Own{} }

func (f *fixture) Status(id identity.NodeID) paths.Status {
	f.mu.Lock()
	defer f.mu.Unlock()
	return paths.Status{Verified: f.verified[id], Heard: -1}
}

func (f *fixture) HolderOf(key identity.WireGuardKey) (id identity.NodeID, known bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	id, known = f.keys[key]
	return id, known
}

func (f *fixture) Follow(id identity.NodeID, r roster.Record) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.keys[r.WireGuard] = id
}

func (f *fixture) Verify(id identity.NodeID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.verified[id] = true
}

func (f *fixture) SetDead(identity.NodeID, bool) {}

func (f *fixture) Check(id identity.NodeID) bool { return f.answers[id] }

func (f *fixture) Forget(id identity.NodeID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.verified, id)
	maps.DeleteFunc(f.keys, func(_ identity.WireGuardKey, holder identity.NodeID) bool { return holder == id })
}

// start runs Members as node 0, until the test ends or stop is called.
func (f *fixture) start() (m *members.Members, stop func()) {
	f.t.Helper()
	f.roster = roster.New(roster.Signed{})
	m, err := members.New(members.Config{
		Identity: identity.FromSeed([32]byte{}), Cluster: f.cluster, Roster: f.roster, Store: f, Paths: f, OwnAddresses: f.Own,
		Own:         roster.Record{Name: "self", WireGuard: identity.WireGuardKey{1}},
		Admits:      func(id identity.NodeID) bool { return id != f.refused },
		ForgetAfter: time.Hour, Logger: slog.New(slog.DiscardHandler),
		Exchange: func(ctx context.Context, id identity.NodeID, together bool) error {
			if f.exchange != nil {
				return f.exchange(ctx, id, together)
			}
			f.mu.Lock()
			defer f.mu.Unlock()
			f.exchanged = append(f.exchanged, id)
			if len(f.exchanged) == 1 {
				return errors.New("no answer")
			}
			return nil
		},
		GossipRecord: func() { f.mu.Lock(); defer f.mu.Unlock(); f.spread++ },
		Forget:       func(identity.NodeID) {},
		Release:      func(identity.NodeID) {},
		Broadcast:    func(string, []byte) {},
		SendRecord:   func([]netip.AddrPort) {},
		Rekey:        func() {},
		OnOutdated:   func() { f.outdated++ },
		OnChange:     func() {},
	})
	if err != nil {
		f.t.Fatal(err)
	}

	m.Load()
	ctx, cancel := context.WithCancel(f.t.Context())
	done := make(chan error)
	go func() { done <- m.Run(ctx) }()
	return m, sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			f.t.Error(err)
		}
	})
}

// sign returns a signed record for the given node. key is the first byte of its WireGuard key.
func (f *fixture) sign(node, key byte, epoch uint64) roster.Signed {
	f.t.Helper()
	signed, err := roster.Sign(identity.FromSeed([32]byte{node}), f.cluster, roster.Record{
		Name: "other", WireGuard: identity.WireGuardKey{key}, Start: roster.Start{node, byte(epoch)}, Epoch: epoch, Sequence: 1,
	})
	if err != nil {
		f.t.Fatal(err)
	}
	return signed
}

// A record that claims another member's WireGuard key is rejected, unless its host proves in a handshake that it
// holds the key.
func TestKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		m, stop := f.start()
		defer stop()

		first, second := f.sign(1, 10, 1), f.sign(2, 10, 1)
		m.HandleRecord(first)
		m.HandleRecord(second)
		m.HandleRecord(f.sign(3, 1, 1)) // node 3 claims this host's WireGuard key
		if all := f.roster.All(); len(all) != 2 {
			t.Fatalf("%d records after two claims of keys that others have, want ours and the first", len(all))
		}

		m.HandleJoined(&join.Peer{Record: second, Initiator: true})
		if _, known := f.roster.Get(first.ID()); known {
			t.Error("the member that only claimed the key is still known")
		}
		if _, known := f.roster.Get(second.ID()); !known {
			t.Error("the member that has the key is not known")
		}

		time.Sleep(time.Second)
		synctest.Wait()
		if want := []identity.NodeID{second.ID(), second.ID()}; !slices.Equal(f.exchanged, want) {
			t.Errorf("memberships were exchanged with %v, want a second try with the new member", f.exchanged)
		}
	})
}

// A host that is suspected of being dead refutes the suspicion by publishing a newer record.
func TestRefute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		m, stop := f.start()
		defer stop()
		order := func() uint32 {
			is, err := m.ReadMeta(f.roster.Self().Wire())
			if err != nil {
				t.Fatal(err)
			}
			return is.Order
		}

		was := order()
		m.Suspected(was - 1)
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if order() != was {
			t.Error("a suspicion of an older record was refuted, want it ignored")
		}

		m.Suspected(was)
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if order() <= was || f.spread != 1 {
			t.Errorf("the order is %d, want more than %d; the record was gossiped %d times, want once", order(), was, f.spread)
		}
	})
}

// A member that gossip reports as dead stays alive for as long as its path works. When the path fails too, the
// member is eventually forgotten. The remaining members are remembered across a restart.
func TestLiveness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		m, stop := f.start()
		defer stop()

		one, two := f.sign(1, 10, 1), f.sign(2, 20, 1)
		for _, s := range []roster.Signed{one, two} {
			m.HandleJoined(&join.Peer{Record: s})
			f.Verify(s.ID())
		}
		m.HandleLiveness([]gossip.Member{{ID: one.ID(), State: gossip.Alive}, {ID: two.ID(), State: gossip.Alive}})
		if got := m.Alive(); len(got) != 2 {
			t.Fatalf("Alive = %v, want both members", got)
		}

		f.answers[one.ID()] = true
		m.HandleLiveness([]gossip.Member{{ID: one.ID(), State: gossip.Dead}})
		time.Sleep(2 * time.Hour)
		synctest.Wait()
		if got := m.AliveByPath(); !slices.Equal(got, []identity.NodeID{one.ID()}) {
			t.Fatalf("AliveByPath = %v, want only the first member", got)
		}

		f.answers[one.ID()] = false
		m.PathLost(one.ID())
		time.Sleep(2 * time.Hour)
		synctest.Wait()
		if _, known := f.roster.Get(one.ID()); known || len(m.AliveByPath()) != 0 {
			t.Error("a member that was gone for two hours is still known")
		}

		stop()
		_, stop = f.start()
		defer stop()
		if _, known := f.roster.Get(two.ID()); !known || len(f.roster.All()) != 2 {
			t.Errorf("%d are known after a restart, want this node and the member that was alive", len(f.roster.All()))
		}
	})
}
