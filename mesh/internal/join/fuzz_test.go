package join_test

import (
	"bytes"
	"testing"

	"github.com/serialspan/serialspan/mesh/internal/join"
)

// FuzzRaw uses raw bytes, of which only a recorded datagram may have an effect. The other targets encrypt their
// input with the right keys, so that the fuzzer reaches the code that runs after decryption.

// FuzzRaw feeds arbitrary datagrams to machines that are waiting for message 1, 2 or 3.
func FuzzRaw(f *testing.F) {
	joiner, member := newPeer(f, secret, 1, 1), newPeer(f, secret, 2, 1)
	first := joiner.begin(f, 0, memberAddr)
	second := member.answer(f, 0, joinerAddr, first)
	third := joiner.answer(f, 0, memberAddr, second)
	for _, datagram := range [][]byte{first, second, third, {}, {5}, {6}, {7}, {8}} {
		f.Add(datagram)
	}

	f.Fuzz(func(t *testing.T, datagram []byte) {
		// Both sides use the same deterministic random source as above, so the recorded datagrams are valid for
		// these machines.
		joiner, member := newPeer(t, secret, 1, 1), newPeer(t, secret, 2, 1)
		begun := joiner.begin(t, 0, memberAddr)
		hasEffect := func(r join.Result) bool { return r.Reply != nil || r.Done != nil || r.Refused != nil }
		isFirst := func() bool { return bytes.Equal(datagram[min(5, len(datagram)):], first[5:]) }
		if r := member.Handle(0, joinerAddr, datagram); hasEffect(r) {
			if len(datagram) != join.FirstLen || !isFirst() {
				t.Fatalf("member: reply %v, done %v, refused %v; want the datagram ignored", r.Reply, r.Done, r.Refused)
			}
		}

		answered := newPeer(t, secret, 2, 1)
		reply := answered.answer(t, 0, joinerAddr, begun)
		if r := answered.Handle(0, joinerAddr, datagram); r.Reply != nil || r.Done != nil && !bytes.Equal(datagram, third) {
			t.Fatalf("waiting member: reply %v, done %v; want the datagram ignored", r.Reply, r.Done)
		}

		// The handshake IDs are not encrypted, so the comparison skips them. The joiner only copies the member's
		// ID into message 3.
		if r := joiner.Handle(0, memberAddr, datagram); hasEffect(r) {
			if !bytes.Equal(datagram[min(9, len(datagram)):], second[9:]) && !isFirst() {
				t.Fatalf("joiner: reply %v, done %v, refused %v; want the datagram ignored", r.Reply, r.Done, r.Refused)
			}
		}

		if bytes.Equal(datagram[min(9, len(datagram)):], second[9:]) {
			return
		}
		if r := joiner.Handle(0, memberAddr, reply); r.Done == nil {
			t.Fatal("the joiner no longer accepts the genuine message 2")
		}
	})
}

// FuzzFirst sends arbitrary payloads in a correctly encrypted message 1.
func FuzzFirst(f *testing.F) {
	record := newPeer(f, secret, 1, 1).record.Wire()
	f.Add(encode(f, map[uint64]any{1: 1, 2: record}))
	f.Add(encode(f, map[uint64]any{1: 2}))
	f.Add(encode(f, map[uint64]any{1: 1, 2: "x", 9: []any{1}}))

	f.Fuzz(func(t *testing.T, payload []byte) {
		if len(payload) > 1147 {
			return
		}

		member := newPeer(t, secret, 2, 1)
		r := member.Handle(0, joinerAddr, newNoisePeer(t, secret, wireGuard(t, 1, 1), true).first(payload))
		if r.Done != nil {
			t.Fatalf("message 1 completed the handshake: %v", r.Done)
		}
		if r.Reply == nil && r.Refused == nil {
			t.Fatal("message 1 was ignored, want a reply or a refusal")
		}
		if len(r.Reply) >= join.FirstLen {
			t.Fatalf("the reply has %d bytes, want fewer than %d", len(r.Reply), join.FirstLen)
		}
		if r.Refused == nil && !bytes.Contains(payload, record) {
			t.Fatal("the member accepted a payload without the joiner's record")
		}
	})
}

// FuzzSecond sends arbitrary payloads in a correctly encrypted message 2.
func FuzzSecond(f *testing.F) {
	member := newPeer(f, secret, 2, 1)
	record, held := member.record.Wire(), newPeer(f, secret, 1, 2).record.Wire()
	f.Add(encode(f, map[uint64]any{1: 1, 2: record, 3: []byte{1, 2, 3, 4, 5, 6}, 4: held}))
	f.Add(encode(f, map[uint64]any{1: 1, 5: 2}))
	f.Add(encode(f, map[uint64]any{1: 3, 5: 1}))

	f.Fuzz(func(t *testing.T, payload []byte) {
		if len(payload) > 1000 {
			return
		}

		joiner := newPeer(t, secret, 1, 1)
		raw := newNoisePeer(t, secret, wireGuard(t, 2, 1), false)
		r := joiner.Handle(0, memberAddr, raw.second(joiner.begin(t, 0, memberAddr), payload))
		if (r.Done == nil) == (r.Refused == nil) || (r.Done == nil) != (r.Reply == nil) {
			t.Fatalf("reply %v, done %v, refused %v; want either done with a reply, or only refused", r.Reply, r.Done, r.Refused)
		}
		if r.Done != nil && !bytes.Contains(payload, record) {
			t.Fatal("the joiner accepted a payload without the member's record")
		}
	})
}

// FuzzThird sends arbitrary payloads in a correctly encrypted message 3.
func FuzzThird(f *testing.F) {
	f.Add(encode(f, map[uint64]any{3: []byte{1, 2, 3, 4, 5, 6}}))
	f.Add(encode(f, map[uint64]any{}))
	record := newPeer(f, secret, 1, 1).record.Wire()
	f.Fuzz(func(t *testing.T, payload []byte) {
		if len(payload) > 1100 {
			return
		}
		member := newPeer(t, secret, 2, 1)
		raw := newNoisePeer(t, secret, wireGuard(t, 1, 1), true)
		second := member.answer(t, 0, joinerAddr, raw.first(encode(t, map[uint64]any{1: 1, 2: record})))
		if r := member.Handle(0, joinerAddr, raw.third(second, payload)); r.Reply != nil || (r.Done == nil) == (r.Refused == nil) {
			t.Fatalf("reply %v, done %v, refused %v; want no reply, and either done or refused", r.Reply, r.Done, r.Refused)
		}
	})
}
