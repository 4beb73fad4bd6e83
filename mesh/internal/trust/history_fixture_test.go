package trust_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/join"
	"github.com/serialspan/serialspan/mesh/internal/topology"
	"github.com/serialspan/serialspan/mesh/internal/trust"
	"github.com/serialspan/serialspan/mesh/internal/trust/admission"
)

// world is a cluster in which each host has its own member list, and can be off or on either side of a network split. It
// stands in for the join handshake and for gossip. Only the test's goroutine may call its methods.
type world struct {
	t      *testing.T
	admins []identity.NodeID
	// onKeys is called with the secrets that a host sends in a comparison. It may be nil.
	onKeys func(from, to *host, keys []admission.KeyEntry)

	mu    sync.Mutex // guards hosts, and the second group of fields in each
	hosts []*host
}

type idSet map[identity.NodeID]bool

func (s idSet) sorted() []identity.NodeID {
	return slices.SortedFunc(maps.Keys(s), identity.NodeID.Compare)
}

type host struct {
	world    *world
	number   int
	identity *identity.Identity
	id       identity.NodeID
	isHub    bool
	files    files
	stop     func()

	trust           *trust.Trust // nil while the host is off
	dialed          chan stream
	secret          identity.Secret // the content of the secret file
	side            int
	roster, dormant idSet
	heardOf         idSet // every host of which news could have reached this one
}

// add returns a new host that is off.
func (w *world) add(secret identity.Secret, side int) *host {
	w.mu.Lock()
	defer w.mu.Unlock()
	h := &host{world: w, number: len(w.hosts), secret: secret, side: side, files: files{all: map[string]string{}}, dormant: idSet{}}
	h.identity = identity.FromSeed([32]byte{byte(h.number + 1)})
	h.id = h.identity.ID()
	h.roster, h.heardOf = idSet{h.id: true}, idSet{h.id: true}
	w.hosts = append(w.hosts, h)
	w.t.Cleanup(h.switchOff)
	return h
}

// locked returns the result of read, which runs with the world's lock held.
func locked[T any](w *world, read func() T) T {
	w.mu.Lock()
	defer w.mu.Unlock()
	return read()
}

func (w *world) change(write func()) { locked(w, func() bool { write(); return true }) }

func (h *host) switchOn() {
	w, dialed := h.world, make(chan stream)
	started, err := trust.New(h.config(dialed))
	if err != nil {
		w.t.Fatal(err)
	}
	w.change(func() { h.trust, h.dialed = started, dialed })

	ctx, cancel := context.WithCancel(w.t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = started.Run(ctx) })
	h.stop = func() { cancel(); running.Wait() }
}

func (h *host) switchOff() {
	if h.trust != nil {
		h.world.change(func() { h.trust = nil })
		h.stop()
	}
}

func (h *host) config(dialed chan stream) trust.Config {
	w := h.world
	return trust.Config{
		Identity: h.identity, Secret: h.secret, Files: &h.files, Logger: slog.New(slog.DiscardHandler),
		Admit:  func(identity.NodeID) bool { return true },
		Admins: func() []identity.NodeID { return w.admins },
		Members: func() []identity.NodeID {
			return locked(w, func() []identity.NodeID { return append(h.roster.sorted(), h.dormant.sorted()...) })
		},
		IsMember:  func(id identity.NodeID) bool { return locked(w, func() bool { return h.roster[id] || h.dormant[id] }) },
		IsDormant: func(id identity.NodeID) bool { return locked(w, func() bool { return h.dormant[id] }) },
		Alive:     func() []identity.NodeID { return slices.SortedFunc(maps.Keys(h.peers()), identity.NodeID.Compare) },
		View:      func() *topology.View { return &topology.View{IsHub: h.isHub} },
		NameOf:    identity.NodeID.Short,
		Dial:      h.dial,
		Accept: func(ctx context.Context) (net.Conn, identity.NodeID, error) {
			select {
			case s := <-dialed:
				return s.Conn, s.from, nil
			case <-ctx.Done():
				return nil, identity.NodeID{}, ctx.Err()
			}
		},
		Broadcast: func(_ string, message []byte) {
			for _, p := range h.peers() {
				p.trust.Scheduler.HandleBroadcast(message)
			}
		},
		OnSecret: func(s identity.Secret) { w.change(func() { h.secret = s }) },
		OnKeys:   func() {}, OnChange: func() {}, EndSessions: func(identity.NodeID) {}, Disconnect: func(identity.NodeID) {},
		Forget: func(id identity.NodeID) { w.change(func() { delete(h.roster, id); delete(h.dormant, id) }) },
	}
}

// peer is a running host.
type peer struct {
	host   *host
	trust  *trust.Trust
	dialed chan stream
}

// reachesLocked reports whether two different hosts are running on the same side.
func (h *host) reachesLocked(o *host) bool {
	return o != h && o.trust != nil && h.trust != nil && o.side == h.side
}

// peers returns the hosts to which h has a tunnel.
func (h *host) peers() map[identity.NodeID]peer {
	h.world.mu.Lock()
	defer h.world.mu.Unlock()
	all := map[identity.NodeID]peer{}
	for _, o := range h.world.hosts {
		if h.reachesLocked(o) && h.roster[o.id] && o.roster[h.id] {
			all[o.id] = peer{o, o.trust, o.dialed}
		}
	}
	return all
}

func (h *host) dial(ctx context.Context, id identity.NodeID) (net.Conn, error) {
	p, hasPath := h.peers()[id]
	if !hasPath {
		return nil, errors.New("no path")
	}
	near, far := net.Pipe()
	select {
	case p.dialed <- stream{tappedConn{far, p.host, h}, h.id}:
		return tappedConn{near, h, p.host}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// tappedConn calls world.onKeys.
type tappedConn struct {
	net.Conn
	from, to *host
}

func (c tappedConn) Write(frames []byte) (int, error) {
	for r := bytes.NewReader(frames); c.from.world.onKeys != nil; {
		frame, err := admission.ReadFrame(r)
		if err != nil {
			break
		}
		if update, err := admission.Parse[admission.KeyUpdate](frame); err == nil {
			c.from.world.onKeys(c.from, c.to, update.Keys)
		}
	}
	return c.Conn.Write(frames)
}

// enforcesRemovalOf reports whether h is running, and refuses another host as removed.
func (h *host) enforcesRemovalOf(o *host) bool {
	running := locked(h.world, func() *trust.Trust { return h.trust })
	return running != nil && running.IsRemoved(o.id)
}

// admitsWith applies the rules of the join handshake to a host that presents a key.
func (h *host) admitsWith(key join.Key, id identity.NodeID) bool {
	isListed := locked(h.world, func() bool { return h.roster[id] })
	isFormer := (isListed || h.trust.WasMember(id)) && h.trust.Roll.Suffices(key.Number, id)
	return key.Use == join.UseCurrent || (key.Use == join.UseOld && isFormer)
}

// shakeHands reports whether two hosts have a key with which each admits the other.
func shakeHands(a, b *host, keys map[*host][]join.Key) bool {
	if !a.trust.Admits(b.id) || !b.trust.Admits(a.id) {
		return false
	}
	return slices.ContainsFunc(keys[a], func(ours join.Key) bool {
		i := slices.IndexFunc(keys[b], func(theirs join.Key) bool { return theirs.PSK == ours.PSK })
		return i >= 0 && a.admitsWith(ours, b.id) && b.admitsWith(keys[b][i], a.id)
	})
}

// learnFrom adds another host's members to the roster, as gossip does. Gossip does not carry dormant members.
func (h *host) learnFrom(o *host) {
	ids := slices.DeleteFunc(locked(h.world, o.roster.sorted), h.trust.IsRemoved)
	h.world.change(func() {
		for _, id := range ids {
			h.roster[id] = h.roster[id] || !h.dormant[id] || id == o.id
		}
		maps.DeleteFunc(h.roster, func(_ identity.NodeID, isListed bool) bool { return !isListed })
		delete(h.dormant, o.id)
		maps.Copy(h.heardOf, o.heardOf)
	})
}

// settle lets all hosts that reach each other join and compare, and waits for their rotations.
func (w *world) settle() {
	for range 2 {
		keys := map[*host][]join.Key{}
		for _, h := range w.hosts {
			if h.trust != nil {
				keys[h] = h.trust.JoinKeys()
			}
		}
		for i, a := range w.hosts {
			for _, b := range w.hosts[:i] {
				if !locked(w, func() bool { return a.reachesLocked(b) }) {
					continue
				}
				if shakeHands(a, b, keys) {
					a.learnFrom(b)
					b.learnFrom(a)
				}
				_ = a.trust.Compare(w.t.Context(), b.id) // the tests check the outcome
			}
		}
		time.Sleep(35 * time.Second)
	}
}

// passAWeek makes each running host move the members that it cannot reach from its roster to its dormant members.
func (w *world) passAWeek() {
	w.change(func() {
		for _, h := range w.hosts {
			for _, o := range w.hosts {
				if h.trust != nil && o != h && h.roster[o.id] && !h.reachesLocked(o) {
					delete(h.roster, o.id)
					h.dormant[o.id] = true
				}
			}
		}
	})
}
