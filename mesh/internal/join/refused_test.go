package join_test

import (
	"errors"
	"net/netip"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/join"
	"github.com/serialspan/serialspan/mesh/roster"
)

// refused passes a datagram to p, and checks that the handshake fails with the error want. side says who must have
// refused it: p itself (join.Here) or the sender (join.There). It returns the error and the reply.
func refused(t *testing.T, p *peer, from netip.AddrPort, datagram []byte, want error, side join.Side) (*join.RefusedError, []byte) {
	t.Helper()
	before := p.Stats().Refused
	r := p.Handle(0, from, datagram)

	var err *join.RefusedError
	if !errors.As(r.Refused, &err) || !errors.Is(err, want) {
		t.Fatalf("Refused = %v, want a RefusedError for %v", r.Refused, want)
	}
	if err.Side != side {
		t.Fatalf("Side = %s, want %s", err.Side, side)
	}
	if r.Done != nil {
		t.Fatal("the handshake completed although it was refused")
	}
	if p.Stats().Refused != before+1 {
		t.Errorf("the Refused counter is %d, want %d", p.Stats().Refused, before+1)
	}
	return err, r.Reply
}

func TestNotAdmitted(t *testing.T) {
	t.Run("joiner by member", func(t *testing.T) {
		joiner, member := newPeer(t, secret, 1, 1), newPeer(t, secret, 2, 1)
		member.admit = func(id identity.NodeID) bool { return id != joiner.id.ID() }
		err, reply := refused(t, member, joinerAddr, joiner.begin(t, 0, memberAddr), join.ErrNotAdmitted, join.Here)
		if err.Node != joiner.id.ID() || err.Addr != joinerAddr {
			t.Errorf("the member refused %v at %v, want %v at %v", err.Node, err.Addr, joiner.id.ID(), joinerAddr)
		}

		err, last := refused(t, joiner, memberAddr, reply, join.ErrNotAdmitted, join.There)
		if last != nil || err.Addr != memberAddr {
			t.Errorf("the joiner's error names %v and its reply has %d bytes, want %v and no reply", err.Addr, len(last), memberAddr)
		}
		if got := joiner.Expire(join.Lifetime); got != nil {
			t.Errorf("Expire = %v, want nil because a refusal counts as a response", got)
		}
	})

	t.Run("member by joiner", func(t *testing.T) {
		joiner, member := newPeer(t, secret, 1, 1), newPeer(t, secret, 2, 1)
		joiner.admit = func(id identity.NodeID) bool { return false }
		second := member.answer(t, 0, joinerAddr, joiner.begin(t, 0, memberAddr))
		if _, reply := refused(t, joiner, memberAddr, second, join.ErrNotAdmitted, join.Here); reply != nil {
			t.Error("the joiner sent message 3, want no reply")
		}
	})

	t.Run("says nothing of the member", func(t *testing.T) {
		member := newPeer(t, secret, 2, 1)
		member.admit = func(identity.NodeID) bool { return false }
		thief := newPeer(t, secret, 1, 1)
		raw := newNoisePeer(t, secret, wireGuard(t, 1, 1), true)
		reply := member.Handle(0, joinerAddr, raw.first(encode(t, map[uint64]any{1: 1, 2: thief.record.Wire()}))).Reply
		if m := raw.read(reply[9:]); len(m) != 2 || m[1] != uint64(1) || m[5] != uint64(2) {
			t.Errorf("payload %v, want version and refusal only", m)
		}
	})
}

func TestVersionMismatch(t *testing.T) {
	t.Run("newer joiner is told", func(t *testing.T) {
		member := newPeer(t, secret, 2, 1)
		raw := newNoisePeer(t, secret, wireGuard(t, 1, 1), true)
		first := raw.first(encode(t, map[uint64]any{1: 2, 2: "of another type", 3: true}))
		err, reply := refused(t, member, joinerAddr, first, join.ErrVersion, join.Here)
		if err.Version != 2 {
			t.Errorf("Version = %d, want 2", err.Version)
		}
		if m := raw.read(reply[9:]); len(m) != 2 || m[1] != uint64(1) || m[5] != uint64(1) {
			t.Errorf("payload = %v, want only version 1 and refusal code 1", m)
		}
	})

	for _, row := range []struct {
		name    string
		payload map[uint64]any
		want    error
		side    join.Side
		version uint64
	}{
		{"newer member refuses", map[uint64]any{1: 7, 5: 1}, join.ErrVersion, join.There, 7},
		{"newer member does not notice", map[uint64]any{1: 7, 2: "of another type"}, join.ErrVersion, join.Here, 7},
		{"no version", map[uint64]any{}, join.ErrVersion, join.Here, 0},
		{"not admitted", map[uint64]any{1: 1, 5: 2}, join.ErrNotAdmitted, join.There, 1},
		{"unknown code", map[uint64]any{1: 1, 5: 99}, join.ErrReason, join.There, 1},
	} {
		t.Run(row.name, func(t *testing.T) {
			joiner := newPeer(t, secret, 1, 1)
			raw := newNoisePeer(t, secret, wireGuard(t, 2, 1), false)
			second := raw.second(joiner.begin(t, 0, memberAddr), encode(t, row.payload))
			err, reply := refused(t, joiner, memberAddr, second, row.want, row.side)
			if err.Version != row.version || reply != nil {
				t.Errorf("got version %d and a reply of %d bytes, want version %d and no reply", err.Version, len(reply), row.version)
			}
		})
	}
}

// A host cannot join with another host's record, because it lacks the matching WireGuard private key.
func TestWrongKey(t *testing.T) {
	victim := newPeer(t, secret, 3, 1)

	t.Run("joiner", func(t *testing.T) {
		member := newPeer(t, secret, 2, 1)
		raw := newNoisePeer(t, secret, wireGuard(t, 1, 1), true)
		second := member.answer(t, 0, joinerAddr, raw.first(encode(t, map[uint64]any{1: 1, 2: victim.record.Wire()})))
		third := raw.third(second, encode(t, map[uint64]any{}))
		if _, reply := refused(t, member, joinerAddr, third, join.ErrKey, join.Here); reply != nil {
			t.Error("the member replied, want no reply")
		}
		member.silent(t, 0, joinerAddr, third)
	})

	t.Run("member", func(t *testing.T) {
		joiner := newPeer(t, secret, 1, 1)
		raw := newNoisePeer(t, secret, wireGuard(t, 2, 1), false)
		second := raw.second(joiner.begin(t, 0, memberAddr), encode(t, map[uint64]any{1: 1, 2: victim.record.Wire()}))
		if _, reply := refused(t, joiner, memberAddr, second, join.ErrKey, join.Here); reply != nil {
			t.Error("the joiner replied, want no reply")
		}
	})
}

func TestBadRecord(t *testing.T) {
	elsewhere := secret
	elsewhere.Cluster = identity.ClusterID{9}
	foreign := newPeer(t, elsewhere, 2, 1).record.Wire() // signed for another cluster
	sound := newPeer(t, secret, 2, 1).record.Wire()
	for name, payload := range map[string][]byte{
		"of another cluster": encode(t, map[uint64]any{1: 1, 2: foreign}),
		"missing":            encode(t, map[uint64]any{1: 1}),
		"cut short":          encode(t, map[uint64]any{1: 1, 2: sound[:len(sound)-1]}),
		"as text":            encode(t, map[uint64]any{1: 1, 2: "text"}),
		"no map":             {0x01},
		"nothing":            {},
		"bytes after it":     append(encode(t, map[uint64]any{1: 1, 2: sound}), 1),
	} {
		t.Run(name, func(t *testing.T) {
			member := newPeer(t, secret, 3, 1)
			raw := newNoisePeer(t, secret, wireGuard(t, 2, 1), true)
			err := member.Handle(0, joinerAddr, raw.first(payload))
			if err.Reply != nil && !errors.Is(err.Refused, join.ErrVersion) {
				t.Errorf("the member replied after refusing with %v, want a reply only for ErrVersion", err.Refused)
			}
			if err.Done != nil || err.Refused == nil {
				t.Errorf("member: done %v, refused %v; want only a refusal", err.Done, err.Refused)
			}

			joiner := newPeer(t, secret, 1, 1)
			raw = newNoisePeer(t, secret, wireGuard(t, 2, 1), false)
			r := joiner.Handle(0, memberAddr, raw.second(joiner.begin(t, 0, memberAddr), payload))
			if r.Reply != nil || r.Done != nil || r.Refused == nil {
				t.Errorf("joiner: reply %v, done %v, refused %v; want only a refusal", r.Reply != nil, r.Done, r.Refused)
			}
		})
	}

	t.Run("message 3 without a map", func(t *testing.T) {
		member := newPeer(t, secret, 3, 1)
		raw := newNoisePeer(t, secret, wireGuard(t, 2, 1), true)
		second := member.answer(t, 0, joinerAddr, raw.first(encode(t, map[uint64]any{1: 1, 2: sound})))
		refused(t, member, joinerAddr, raw.third(second, nil), join.ErrRecord, join.Here)
	})
}

func TestUnknownPayloadKeys(t *testing.T) {
	member := newPeer(t, secret, 3, 1)
	record := newPeer(t, secret, 2, 1).record.Wire()
	raw := newNoisePeer(t, secret, wireGuard(t, 2, 1), true)
	second := member.answer(t, 0, joinerAddr, raw.first(encode(t, map[uint64]any{1: 1, 2: record, 77: "later"})))
	third := raw.third(second, encode(t, map[uint64]any{78: 1}))
	if r := member.Handle(0, joinerAddr, third); r.Done == nil {
		t.Errorf("the handshake did not complete (refused: %v)", r.Refused)
	}
}

func TestOddSeenAs(t *testing.T) {
	for name, row := range map[string]struct {
		give []byte
		want netip.AddrPort
	}{
		"absent":    {nil, netip.AddrPort{}},
		"too short": {make([]byte, 5), netip.AddrPort{}},
		"IPv4":      {[]byte{192, 0, 2, 1, 0x9c, 0x41}, joinerAddr},
		"mapped":    {append(netip.MustParseAddr("::ffff:192.0.2.1").AsSlice(), 0x9c, 0x41), joinerAddr},
	} {
		t.Run(name, func(t *testing.T) {
			joiner := newPeer(t, secret, 1, 1)
			raw := newNoisePeer(t, secret, wireGuard(t, 2, 1), false)
			payload := encode(t, map[uint64]any{1: 1, 2: newPeer(t, secret, 2, 1).record.Wire(), 3: row.give})
			r := joiner.Handle(0, memberAddr, raw.second(joiner.begin(t, 0, memberAddr), payload))
			if r.Done == nil || r.Done.SeenAs != row.want {
				t.Errorf("done %+v, refused %v; want done with SeenAs %v", r.Done, r.Refused, row.want)
			}
		})
	}
}

func TestJoinSelf(t *testing.T) {
	p := newPeer(t, secret, 1, 1)
	first := p.begin(t, 0, memberAddr)
	err, reply := refused(t, p, joinerAddr, first, join.ErrSelf, join.Here)
	if reply != nil || err.Addr != memberAddr {
		t.Errorf("reply %v, address %s; want the address that was tried", reply != nil, err.Addr)
	}
	// An attacker could have reflected our message, so the handshake must still be able to complete.
	member := newPeer(t, secret, 2, 1)
	p.answer(t, 0, memberAddr, member.answer(t, 0, joinerAddr, first))
}

// Two hosts have the same identity. Both the initiator and the responder of a handshake must detect that.
func TestDuplicateIdentity(t *testing.T) {
	a, b := newPeer(t, secret, 1, 1), newPeer(t, secret, 1, 2)
	second := b.answer(t, 0, joinerAddr, a.begin(t, 0, memberAddr))
	err, reply := refused(t, a, memberAddr, second, join.ErrDuplicateIdentity, join.Here)
	if reply != nil || roster.Compare(err.DuplicateRecord, b.record) != 0 {
		t.Errorf("the initiator got %+v and replied with %d bytes, want the other host's record and no reply", err, len(reply))
	}

	raw := newNoisePeer(t, secret, wireGuard(t, 1, 2), true)
	second = a.answer(t, 0, joinerAddr, raw.first(encode(t, map[uint64]any{1: 1, 2: b.record.Wire()})))
	err, _ = refused(t, a, joinerAddr, raw.third(second, encode(t, map[uint64]any{})), join.ErrDuplicateIdentity, join.Here)
	if roster.Compare(err.DuplicateRecord, b.record) != 0 {
		t.Errorf("the responder got %+v, want the other host's record", err)
	}
}

// A replayed message 1 from this host's previous run must not be mistaken for a clone.
func TestOwnReplayedMessageIsNotAClone(t *testing.T) {
	recorded := newPeer(t, secret, 1, 1).begin(t, 0, memberAddr)
	restarted := newPeer(t, secret, 1, 2)
	if r := restarted.Handle(0, joinerAddr, recorded); r.Refused != nil || r.Done != nil {
		t.Errorf("refused %v, done %v; want neither", r.Refused, r.Done)
	}
}

func TestRecordThatDoesNotFit(t *testing.T) {
	joiner, member := newPeer(t, secret, 1, 1), newPeer(t, secret, 2, 1)
	first := joiner.begin(t, 0, memberAddr)
	joiner.record = joiner.sign(t, secret.Cluster, wireGuard(t, 1, 9), 1, 2)
	if _, err := joiner.Begin(0, memberAddr); !errors.Is(err, join.ErrOwnRecord) {
		t.Errorf("Begin: %v, want ErrOwnRecord", err)
	}
	member.record = member.sign(t, secret.Cluster, wireGuard(t, 2, 9), 1, 2)
	if _, reply := refused(t, member, joinerAddr, first, join.ErrOwnRecord, join.Here); reply != nil {
		t.Error("the member replied, want no reply")
	}
}

func TestRefusedErrorText(t *testing.T) {
	for _, row := range []struct {
		err  join.RefusedError
		want string
	}{
		{join.RefusedError{Addr: memberAddr, Side: join.There, Err: join.ErrNotAdmitted}, "refused by [2001:db8::2]:51821"},
		{join.RefusedError{Self: identity.NodeID{2}, Side: join.There, Err: join.ErrNotAdmitted}, "add its NodeID, " + identity.NodeID{2}.String()},
		{join.RefusedError{Node: identity.NodeID{1}, Err: join.ErrNotAdmitted}, "only if you have checked that the NodeID " + identity.NodeID{1}.String()},
		{join.RefusedError{Addr: joinerAddr, Err: join.ErrKey}, "refuse 192.0.2.1:40001"},
		{join.RefusedError{Addr: joinerAddr, Version: 3, Err: join.ErrVersion}, "update this host"},
		{join.RefusedError{Addr: joinerAddr, Version: 0, Err: join.ErrVersion}, "update that host"},
		{join.RefusedError{Addr: joinerAddr, Node: identity.NodeID{1}, Err: join.ErrKey}, identity.NodeID{1}.Short()},
	} {
		if got := row.err.Error(); !strings.Contains(got, row.want) || strings.Contains(got, secret.Text()) {
			t.Errorf("Error = %q, want it to contain %q and not the secret", got, row.want)
		}
	}
}
