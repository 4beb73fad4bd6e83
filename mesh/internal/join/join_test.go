package join_test

import (
	"bytes"
	"crypto/ed25519"
	"encoding/binary"
	"net/netip"
	"slices"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/join"
	"github.com/serialspan/serialspan/mesh/roster"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var (
	secret = identity.SecretOf(identity.ClusterID{1, 2, 3}, 1, [32]byte{4, 5, 6})

	joinerAddr = netip.MustParseAddrPort("192.0.2.1:40001")
	memberAddr = netip.MustParseAddrPort("[2001:db8::2]:51821")
)

// counter is a deterministic replacement for a random source. It yields 1, 2, 3 and so on, so that datagrams are
// the same in every run.
type counter struct{ n uint64 }

func (c *counter) Read(b []byte) (int, error) {
	for i := range b {
		if i%8 == 0 {
			c.n++
		}
		b[i] = byte(c.n >> (8 * (i % 8)))
	}
	return len(b), nil
}

// peer is a test node with its join state machine.
type peer struct {
	*join.Machine
	id     *identity.Identity
	record roster.Signed
	held   map[identity.NodeID]roster.Signed
	admit  func(identity.NodeID) bool

	removed, known func(identity.NodeID) bool
}

// newPeer creates node number n. Its WireGuard key and random bytes depend only on n and start.
func newPeer(t testing.TB, secret identity.Secret, n, start byte) *peer {
	t.Helper()
	p := &peer{id: identity.FromSeed([32]byte{n}), held: make(map[identity.NodeID]roster.Signed), admit: func(identity.NodeID) bool { return true }}
	p.removed = func(identity.NodeID) bool { return false }
	p.known = p.removed
	private := wireGuard(t, n, start)
	p.record = p.sign(t, secret.Cluster, private, start, 1)
	p.Machine = join.New(join.Config{
		Secret: secret, Private: private,
		Record: func() roster.Signed { return p.record },
		Held:   func(id identity.NodeID) (roster.Signed, bool) { s, ok := p.held[id]; return s, ok },
		Admit:  func(id identity.NodeID) bool { return p.admit(id) },

		Removed: func(id identity.NodeID) bool { return p.removed(id) },
		Former:  func(id identity.NodeID, _ uint32) bool { return p.known(id) },
		Rand:    &counter{n: uint64(n)<<32 | uint64(start)<<24},
	})
	return p
}

func wireGuard(t testing.TB, n, start byte) identity.WireGuardPrivate {
	t.Helper()
	private, err := identity.WireGuardPrivateFrom([32]byte{8, n, start}) // X25519 ignores bits of byte 0
	if err != nil {
		t.Fatal(err)
	}
	return private
}

func (p *peer) sign(t testing.TB, cluster identity.ClusterID, private identity.WireGuardPrivate, start byte, epoch uint64) roster.Signed {
	t.Helper()
	s, err := roster.Sign(p.id, cluster, roster.Record{
		Name: "node", WireGuard: private.Public(), Start: roster.Start{start}, Epoch: epoch,
		Endpoints: []netip.AddrPort{netip.MustParseAddrPort("198.51.100.7:51821")},
	})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func (p *peer) begin(t testing.TB, now time.Duration, to netip.AddrPort) []byte {
	t.Helper()
	datagram, err := p.Begin(now, to)
	if err != nil {
		t.Fatal(err)
	}
	return datagram
}

// answer delivers a datagram to the peer and returns the reply. It fails the test if there is none.
func (p *peer) answer(t testing.TB, now time.Duration, from netip.AddrPort, datagram []byte) []byte {
	t.Helper()
	r := p.Handle(now, from, datagram)
	if r.Reply == nil {
		t.Fatalf("no reply to a datagram of type %d: %v", datagram[0], r.Refused)
	}
	return r.Reply
}

// silent delivers a datagram to the peer and checks that the peer ignores it.
func (p *peer) silent(t testing.TB, now time.Duration, from netip.AddrPort, datagram []byte) {
	t.Helper()
	if r := p.Handle(now, from, datagram); r.Reply != nil || r.Done != nil || r.Refused != nil {
		t.Fatalf("got a reply of %d bytes, done %v, refused %v; want the datagram to be ignored", len(r.Reply), r.Done, r.Refused)
	}
}

// handshake runs a complete handshake and returns the result on each side.
func handshake(t testing.TB, now time.Duration, joiner, member *peer) (atJoiner, atMember *join.Peer) {
	t.Helper()
	second := member.answer(t, now, joinerAddr, joiner.begin(t, now, memberAddr))
	r := joiner.Handle(now, memberAddr, second)
	if r.Done == nil || r.Reply == nil {
		t.Fatalf("joiner after message 2: done %v, reply of %d bytes, refused %v; want done with a reply", r.Done != nil, len(r.Reply), r.Refused)
	}
	last := member.Handle(now, joinerAddr, r.Reply)
	if last.Done == nil || last.Reply != nil {
		t.Fatalf("member after message 3: done %v, reply of %d bytes, refused %v; want done without a reply", last.Done != nil, len(last.Reply), last.Refused)
	}
	return r.Done, last.Done
}

func TestHandshake(t *testing.T) {
	joiner, member := newPeer(t, secret, 1, 1), newPeer(t, secret, 2, 1)
	atJoiner, atMember := handshake(t, 0, joiner, member)

	if roster.Compare(atJoiner.Record, member.record) != 0 || roster.Compare(atMember.Record, joiner.record) != 0 {
		t.Error("a received record differs from the one that the other side sent")
	}
	if atJoiner.SeenAs != joinerAddr || atMember.SeenAs != memberAddr {
		t.Errorf("SeenAs is %s at the joiner and %s at the member, want %s and %s", atJoiner.SeenAs, atMember.SeenAs, joinerAddr, memberAddr)
	}
	if atJoiner.Addr != memberAddr || atMember.Addr != joinerAddr {
		t.Errorf("Addr is %s at the joiner and %s at the member, want %s and %s", atJoiner.Addr, atMember.Addr, memberAddr, joinerAddr)
	}
	if !atJoiner.Initiator || atMember.Initiator {
		t.Errorf("Initiator is %v at the joiner and %v at the member, want true and false", atJoiner.Initiator, atMember.Initiator)
	}
	if atJoiner.TheirRecordOfUs != nil || atMember.TheirRecordOfUs != nil {
		t.Errorf("TheirRecordOfUs is %v at the joiner and %v at the member, want nil for both", atJoiner.TheirRecordOfUs, atMember.TheirRecordOfUs)
	}

	if s := joiner.Stats(); s.Begun != 1 || s.Completed != 1 {
		t.Errorf("joiner stats are %+v, want 1 begun and 1 completed", s)
	}
	if s := member.Stats(); s.Answered != 1 || s.Completed != 1 || s.Junk != 0 {
		t.Errorf("member stats are %+v, want 1 answered, 1 completed and no junk", s)
	}
}

func TestSizes(t *testing.T) {
	joiner, member := newPeer(t, secret, 1, 1), newPeer(t, secret, 2, 1)
	first := joiner.begin(t, 0, memberAddr)
	second := member.answer(t, 0, joinerAddr, first)
	third := joiner.answer(t, 0, memberAddr, second)
	if len(first) != join.FirstLen || len(second) >= len(first) || len(third) >= len(second) {
		t.Errorf("message sizes are %d, %d and %d bytes, want them to decrease from %d", len(first), len(second), len(third), join.FirstLen)
	}
	if first[0] != join.TypeFirst || second[0] != join.TypeSecond || third[0] != join.TypeThird {
		t.Errorf("message types are %d, %d and %d, want TypeFirst, TypeSecond and TypeThird", first[0], second[0], third[0])
	}
}

func TestMappedAddresses(t *testing.T) {
	joiner, member := newPeer(t, secret, 1, 1), newPeer(t, secret, 2, 1)
	mapped := netip.MustParseAddrPort("[::ffff:192.0.2.1]:40001")
	second := member.answer(t, 0, mapped, joiner.begin(t, 0, mapped))
	r := joiner.Handle(0, mapped, second)
	if r.Done == nil || r.Done.SeenAs != joinerAddr || r.Done.Addr != joinerAddr {
		t.Errorf("done %+v, want plain IPv4 addresses", r.Done)
	}
}

func TestHeldRecord(t *testing.T) {
	joiner, member := newPeer(t, secret, 1, 2), newPeer(t, secret, 2, 1)

	t.Run("another is returned", func(t *testing.T) {
		old := joiner.sign(t, secret.Cluster, wireGuard(t, 1, 1), 1, 900)
		member.held[joiner.id.ID()] = old
		atJoiner, _ := handshake(t, 0, joiner, member)
		if atJoiner.TheirRecordOfUs == nil || roster.Compare(*atJoiner.TheirRecordOfUs, old) != 0 {
			t.Errorf("TheirRecordOfUs is %v, want the joiner's old record", atJoiner.TheirRecordOfUs)
		}
	})

	t.Run("the same is not", func(t *testing.T) {
		member.held[joiner.id.ID()] = joiner.record
		if atJoiner, _ := handshake(t, time.Second, joiner, member); atJoiner.TheirRecordOfUs != nil {
			t.Error("TheirRecordOfUs is set although the member has the current record, want nil")
		}
	})

	t.Run("of another node is ignored", func(t *testing.T) {
		member.held[joiner.id.ID()] = member.record
		if atJoiner, _ := handshake(t, 2*time.Second, joiner, member); atJoiner.TheirRecordOfUs != nil {
			t.Error("TheirRecordOfUs is set although the record belongs to a different node, want nil")
		}
	})
}

// The handshake must work with records of the maximum size, which members of a future release may send.
func TestLargestRecords(t *testing.T) {
	joiner, member := newPeer(t, secret, 1, 1), newPeer(t, secret, 2, 1)
	large := func(p *peer, n byte, epoch uint64) roster.Signed {
		r := p.record.Record()
		r.Epoch, r.Sequence = epoch, roster.MaxCount
		s, err := roster.Sign(p.id, secret.Cluster, r)
		if err != nil {
			t.Fatal(err)
		}

		const key, header = 2, 3 // encoded sizes of the padding field's key and header, in bytes
		body := s.Wire()[:len(s.Wire())-ed25519.SignatureSize]
		body[0]++ // add one entry to the CBOR map
		text := bytes.Repeat([]byte{n}, roster.MaxWire-len(s.Wire())-key-header)
		body = append(append(body, 0x18, 100, 0x79, byte(len(text)>>8), byte(len(text))), text...)
		wire := append(body, p.id.Sign("serialspan node record v1", append(secret.Cluster[:], body...))...)

		if s, err = roster.Parse(secret.Cluster, wire); err != nil || len(wire) != roster.MaxWire {
			t.Fatalf("parse the padded record: got %d bytes and error %v, want %d bytes and no error", len(wire), err, roster.MaxWire)
		}
		return s
	}

	joiner.record, member.record = large(joiner, 1, roster.MaxCount), large(member, 2, roster.MaxCount)
	member.held[joiner.id.ID()] = large(joiner, 1, roster.MaxCount-1)

	second := member.answer(t, 0, memberAddr, joiner.begin(t, 0, memberAddr))
	if len(second) > 1160 {
		t.Errorf("message 2 has %d bytes, want at most 1160", len(second))
	}
	if r := joiner.Handle(0, memberAddr, second); r.Done == nil || r.Done.TheirRecordOfUs == nil {
		t.Errorf("joiner after message 2: done %+v, refused %v; want done with TheirRecordOfUs set", r.Done, r.Refused)
	}
}

func TestSimultaneousJoin(t *testing.T) {
	a, b := newPeer(t, secret, 1, 1), newPeer(t, secret, 2, 1)
	addrA, addrB := joinerAddr, memberAddr

	firstA, firstB := a.begin(t, 0, addrB), b.begin(t, 0, addrA)
	secondB, secondA := b.answer(t, 0, addrA, firstA), a.answer(t, 0, addrB, firstB)
	doneA, doneB := a.Handle(0, addrB, secondB), b.Handle(0, addrA, secondA)
	if doneA.Done == nil || doneB.Done == nil {
		t.Fatalf("outgoing handshake completed: a %v, b %v; want both", doneA.Done != nil, doneB.Done != nil)
	}

	lastB, lastA := b.Handle(0, addrA, doneA.Reply), a.Handle(0, addrB, doneB.Reply)
	if lastA.Done == nil {
		t.Fatalf("a did not complete the incoming handshake: %v", lastA.Refused)
	}
	if lastB.Done == nil {
		t.Fatalf("b did not complete the incoming handshake: %v", lastB.Refused)
	}
	if lastA.Done.Initiator {
		t.Fatal("Initiator is true for a's incoming handshake, want false")
	}
	if lastB.Done.Initiator {
		t.Fatal("Initiator is true for b's incoming handshake, want false")
	}

	for _, p := range []*join.Peer{doneA.Done, lastA.Done} {
		if p.Record.Hash() != b.record.Hash() {
			t.Error("the record that a received differs from b's record")
		}
	}
}

func TestSeveralAddressesAtOnce(t *testing.T) {
	joiner, member := newPeer(t, secret, 1, 1), newPeer(t, secret, 2, 1)
	second := make(map[netip.AddrPort][]byte)
	for port := range uint16(10) {
		to := netip.AddrPortFrom(memberAddr.Addr(), 50000+port)
		second[to] = member.answer(t, 0, joinerAddr, joiner.begin(t, 0, to))
	}
	for to, datagram := range second {
		if r := joiner.Handle(0, to, datagram); r.Done == nil || r.Done.Addr != to {
			t.Errorf("handshake with %s: got result %+v, want it completed with that address", to, r.Done)
		}
	}
}

func TestBegunIsBounded(t *testing.T) {
	joiner, member := newPeer(t, secret, 1, 1), newPeer(t, secret, 2, 1)
	first := joiner.begin(t, 0, memberAddr)
	second := joiner.begin(t, time.Millisecond, memberAddr)
	for port := range uint16(255) {
		joiner.begin(t, time.Second, netip.AddrPortFrom(memberAddr.Addr(), 1000+port))
	}
	joiner.silent(t, time.Second, memberAddr, member.answer(t, time.Second, joinerAddr, first))
	if joiner.Stats().Stray != 1 {
		t.Errorf("got %d stray messages, want 1 because the oldest of 257 handshakes must be evicted", joiner.Stats().Stray)
	}
	joiner.answer(t, time.Second, memberAddr, member.answer(t, time.Second, joinerAddr, second))
}

func TestExpire(t *testing.T) {
	joiner, member := newPeer(t, secret, 1, 1), newPeer(t, secret, 2, 1)
	other := netip.MustParseAddrPort("192.0.2.9:1")
	late := member.answer(t, 0, joinerAddr, joiner.begin(t, 0, memberAddr))
	joiner.begin(t, 0, other)
	joiner.begin(t, 3*time.Second, other)

	if got := joiner.Expire(join.Lifetime - 1); got != nil {
		t.Errorf("Expire returned %v before the lifetime ended, want nil", got)
	}

	if got := joiner.Expire(join.Lifetime); len(got) != 2 || !slices.Contains(got, memberAddr) || !slices.Contains(got, other) {
		t.Errorf("Expire returned %v, want %s and %s, although the latter has a second attempt pending", got, memberAddr, other)
	}
	joiner.silent(t, join.Lifetime, memberAddr, late)

	if got := joiner.Expire(time.Minute); len(got) != 1 || got[0] != other {
		t.Errorf("Expire returned %v, want only %s", got, other)
	}

	joiner.begin(t, time.Minute-time.Second, memberAddr)
	answered := joiner.begin(t, time.Minute, memberAddr)
	joiner.answer(t, time.Minute, memberAddr, member.answer(t, time.Minute, joinerAddr, answered))
	for _, now := range []time.Duration{time.Minute - time.Second + join.Lifetime, time.Hour} {
		if got := joiner.Expire(now); got != nil {
			t.Errorf("Expire returned %v after the address responded, want nil", got)
		}
	}
}

func TestLateMessages(t *testing.T) {
	for _, row := range []struct {
		name        string
		second      time.Duration // when message 2 reaches the joiner
		third       time.Duration // when message 3 reaches the member
		done, ready bool
	}{
		{"just in time", join.Lifetime - 1, join.Lifetime - 1, true, true},
		{"message 2 late", join.Lifetime, join.Lifetime, false, false},
		{"message 3 late", 0, join.Lifetime, true, false},
	} {
		t.Run(row.name, func(t *testing.T) {
			joiner, member := newPeer(t, secret, 1, 1), newPeer(t, secret, 2, 1)
			second := member.answer(t, 0, joinerAddr, joiner.begin(t, 0, memberAddr))
			r := joiner.Handle(row.second, memberAddr, second)
			if (r.Done != nil) != row.done {
				t.Fatalf("joiner completed the handshake: got %v, want %v", r.Done != nil, row.done)
			}
			if r.Reply != nil && (member.Handle(row.third, joinerAddr, r.Reply).Done != nil) != row.ready {
				t.Errorf("member completed the handshake: got %v, want %v", !row.ready, row.ready)
			}
		})
	}
}

func TestRekey(t *testing.T) {
	joiner, member := newPeer(t, secret, 1, 1), newPeer(t, secret, 2, 1)
	second := member.answer(t, 0, joinerAddr, joiner.begin(t, 0, memberAddr))

	private := wireGuard(t, 1, 9)
	joiner.record = joiner.sign(t, secret.Cluster, private, 1, 2)
	if _, err := joiner.Begin(0, memberAddr); err == nil {
		t.Error("Begin succeeded with a record that does not match the key, want an error")
	}

	joiner.Rekey(private)
	joiner.silent(t, 0, memberAddr, second) // a reply would contain the old key
	_, atMember := handshake(t, time.Second, joiner, member)
	if atMember.Record.Record().WireGuard != private.Public() {
		t.Error("the member did not receive the new WireGuard key after Rekey")
	}

	// Rekey must also abort a handshake in which this node is the responder.
	back := joiner.answer(t, time.Second, memberAddr, member.begin(t, time.Second, joinerAddr))
	third := member.answer(t, time.Second, joinerAddr, back)
	private = wireGuard(t, 1, 10)
	joiner.record = joiner.sign(t, secret.Cluster, private, 1, 3)
	joiner.Rekey(private)
	joiner.silent(t, time.Second, memberAddr, third)
}

func TestDefaults(t *testing.T) {
	member := newPeer(t, secret, 2, 1)
	id := identity.FromSeed([32]byte{1})
	private, err := identity.NewWireGuardPrivate()
	if err != nil {
		t.Fatal(err)
	}
	record, err := roster.Sign(id, secret.Cluster, roster.Record{Name: "a", WireGuard: private.Public(), Start: roster.Start{1}})
	if err != nil {
		t.Fatal(err)
	}
	joiner := &peer{id: id, record: record, Machine: join.New(join.Config{Secret: secret, Private: private, Record: func() roster.Signed { return record }})}
	handshake(t, 0, joiner, member)
	handshake(t, 0, member, joiner)
}

// withID returns a copy of message 1 with the handshake ID replaced.
func withID(datagram []byte, id uint32) []byte {
	out := append([]byte(nil), datagram...)
	binary.BigEndian.PutUint32(out[1:], id)
	return out
}
