package join_test

import (
	"encoding/binary"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/join"
)

func TestWrongSecret(t *testing.T) {
	otherNumber, otherCluster := secret, secret
	otherKey := identity.SecretOf(secret.Cluster, secret.KeyNumber, [32]byte{4, 5, 7})
	otherNumber.KeyNumber++
	otherCluster.Cluster[0] ^= 1

	for _, row := range []struct {
		name   string
		secret identity.Secret
		fits   bool
	}{
		{"the same", secret, true},
		{"another key", otherKey, false},
		{"another cluster", otherCluster, false},
		{"another key number only", otherNumber, true}, // the key number is not part of the key
	} {
		t.Run(row.name, func(t *testing.T) {
			joiner, member := newPeer(t, row.secret, 1, 1), newPeer(t, secret, 2, 1)
			first := joiner.begin(t, 0, memberAddr)
			if row.fits {
				member.answer(t, 0, joinerAddr, first)
				return
			}

			for range 3 {
				member.silent(t, 0, joinerAddr, first)
			}
			stats := member.Stats()
			if stats.Junk != 3 || stats.Answered != 0 {
				t.Errorf("stats = %+v, want 3 junk and 0 answered", stats)
			}
			want := join.SourceJunk{Source: netip.MustParsePrefix("192.0.2.1/32"), Junk: 3}
			if len(stats.Sources) != 1 || stats.Sources[0] != want {
				t.Errorf("junk sources = %+v, want only %+v", stats.Sources, want)
			}
			if silent := joiner.Expire(join.Lifetime); len(silent) != 1 || silent[0] != memberAddr {
				t.Errorf("Expire = %v, want only %v", silent, memberAddr)
			}
		})
	}
}

func TestReplayedFirst(t *testing.T) {
	joiner, member := newPeer(t, secret, 1, 1), newPeer(t, secret, 2, 1)
	first := joiner.begin(t, 0, memberAddr)
	member.answer(t, 0, joinerAddr, first)
	for i, now := range []time.Duration{0, time.Second, join.Lifetime, time.Hour, 1000 * time.Hour} {
		member.Expire(now)
		member.silent(t, now, netip.AddrPortFrom(joinerAddr.Addr(), uint16(i+1)), first)
		member.silent(t, now, joinerAddr, withID(first, uint32(i)))
	}
	if s := member.Stats(); s.Replayed != 10 || s.Answered != 1 || s.Junk != 0 {
		t.Errorf("stats = %+v, want 10 replayed, 1 answered and 0 junk", s)
	}
	handshake(t, 1000*time.Hour, joiner, member) // a fresh message 1 still gets a response
}

func TestLostAndRepeatedThird(t *testing.T) {
	joiner, member := newPeer(t, secret, 1, 1), newPeer(t, secret, 2, 1)
	second := member.answer(t, 0, joinerAddr, joiner.begin(t, 0, memberAddr))
	lost := joiner.answer(t, 0, memberAddr, second)

	repeat := joiner.Handle(0, memberAddr, second) // a duplicate of message 2
	if !slices.Equal(repeat.Reply, lost) || repeat.Done != nil {
		t.Fatal("a duplicate message 2 must resend the same message 3, without completing the handshake again")
	}
	joiner.silent(t, 0, joinerAddr, second) // a response to a different address could be used for a reflection attack
	if r := member.Handle(0, joinerAddr, repeat.Reply); r.Done == nil {
		t.Fatal("the resent message 3 did not complete the handshake")
	}

	for range 3 {
		member.silent(t, 0, joinerAddr, lost)
	}
	s := member.Stats()
	if s.Repeated != 3 || s.Completed != 1 {
		t.Errorf("stats = %+v, want 3 repeated and 1 completed", s)
	}
	if s.Stray != 0 || s.Junk != 0 {
		t.Errorf("stats = %+v, want no stray or junk datagrams", s)
	}

	altered := slices.Clone(lost)
	altered[20] ^= 1
	member.silent(t, 0, joinerAddr, altered)

	// If every message 3 is lost, the joiner starts over. That handshake must complete on both sides.
	handshake(t, time.Second, joiner, member)
}

// Corrupted, truncated and forged messages must not abort a handshake in progress. The genuine message still
// completes it afterwards.
func TestCorruptMessagesDoNotAbortHandshake(t *testing.T) {
	zeroKey := func(d []byte, at int) []byte { // a low-order point, which makes X25519 fail
		out := slices.Clone(d)
		clear(out[at : at+32])
		return out
	}
	flip := func(d []byte, at int) []byte {
		out := slices.Clone(d)
		out[at] ^= 1
		return out
	}

	damage := map[string]func(d []byte, head int) []byte{
		"first key byte":  func(d []byte, head int) []byte { return flip(d, head) },
		"low order key":   zeroKey,
		"sealed key":      func(d []byte, head int) []byte { return flip(d, head+40) },
		"last byte":       func(d []byte, _ int) []byte { return flip(d, len(d)-1) },
		"cut by a byte":   func(d []byte, _ int) []byte { return d[:len(d)-1] },
		"a byte more":     func(d []byte, _ int) []byte { return append(slices.Clone(d), 0) },
		"only the header": func(d []byte, head int) []byte { return d[:head] },
		"only the type":   func(d []byte, _ int) []byte { return d[:1] },
		"another id":      func(d []byte, _ int) []byte { return flip(d, 2) },
	}

	for name, breakIt := range damage {
		t.Run(name, func(t *testing.T) {
			joiner, member := newPeer(t, secret, 1, 1), newPeer(t, secret, 2, 1)
			second := member.answer(t, 0, joinerAddr, joiner.begin(t, 0, memberAddr))
			for range 5 {
				joiner.silent(t, 0, memberAddr, breakIt(second, 9))
			}
			r := joiner.Handle(0, memberAddr, second)
			if r.Done == nil {
				t.Fatal("the joiner no longer accepts the genuine message 2")
			}

			for range 5 {
				member.silent(t, 0, joinerAddr, breakIt(r.Reply, 5))
			}
			if last := member.Handle(0, joinerAddr, r.Reply); last.Done == nil || last.Done.SeenAs != memberAddr {
				t.Fatal("the member no longer accepts the genuine message 3")
			}
		})
	}

	t.Run("given up after many", func(t *testing.T) {
		joiner, member := newPeer(t, secret, 1, 1), newPeer(t, secret, 2, 1)
		second := member.answer(t, 0, joinerAddr, joiner.begin(t, 0, memberAddr))
		for range 20 {
			joiner.silent(t, 0, memberAddr, flip(second, len(second)-1))
		}
		if s := joiner.Stats(); s.Junk != 8 || s.Stray != 12 {
			t.Errorf("stats = %+v, want 8 junk (decryption attempts) and 12 stray", s)
		}
	})
}

func TestJunkIsNotAnswered(t *testing.T) {
	member := newPeer(t, secret, 2, 1)
	waiting := newPeer(t, secret, 1, 1)
	member.answer(t, 0, joinerAddr, waiting.begin(t, 0, memberAddr))
	member.begin(t, 0, joinerAddr)

	random := rand.New(rand.NewPCG(1, 2))
	const packets = 10_000
	lengths := []int{0, 1, 5, 9, 50, 69, 120, 148, 1199, 1200, 1201, 1500}
	for i := range packets {
		datagram := make([]byte, lengths[random.IntN(len(lengths))])
		for j := range datagram {
			datagram[j] = byte(random.Uint32())
		}
		if len(datagram) > 0 && i%10 > 0 {
			datagram[0] = byte(5 + i%3)
		}
		from := netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, byte(random.UintN(256)), byte(random.UintN(256)), 1}), 1)
		member.silent(t, time.Duration(i)*10*time.Microsecond, from, datagram)
	}

	s := member.Stats()
	if dropped := s.Junk + s.Stray + s.Limited; dropped != packets {
		t.Errorf("dropped %d packets, want %d: %+v", dropped, packets, s)
	}
	if s.Answered != 1 || s.Completed != 0 || s.Refused != 0 {
		t.Errorf("stats = %+v, want 1 answered, 0 completed and 0 refused", s)
	}
	if len(s.Sources) > 1024 {
		t.Errorf("%d junk sources are tracked, want at most 1024", len(s.Sources))
	}
	if !slices.IsSortedFunc(s.Sources, func(a, b join.SourceJunk) int { return int(b.Junk) - int(a.Junk) }) {
		t.Error("sources are not sorted by junk")
	}

	handshake(t, time.Second, newPeer(t, secret, 3, 1), member)
}

// A flood of junk from one address is dropped. Once it stops, a genuine joiner at the same address gets through.
func TestJunkFromOneSource(t *testing.T) {
	joiner, member := newPeer(t, secret, 1, 1), newPeer(t, secret, 2, 1)
	junk := make([]byte, join.FirstLen)
	junk[0] = join.TypeFirst
	const packets = 10_000
	for i := range uint64(packets) {
		binary.BigEndian.PutUint64(junk[5:], i)
		member.silent(t, 0, joinerAddr, junk)
	}
	s := member.Stats()
	if s.Junk+s.Limited != packets || s.Junk != 400 || s.Sources[0].Junk != s.Junk {
		t.Errorf("stats = %+v, want 400 junk from one source, and the rest limited", s)
	}
	member.silent(t, 0, joinerAddr, joiner.begin(t, 0, memberAddr))
	handshake(t, 10*time.Millisecond, joiner, member)
}

// Responses are rate-limited, even for valid messages from a host that has the secret.
func TestValidHandshakesAreRateLimited(t *testing.T) {
	answered := func(n int, from func(int) netip.AddrPort) int {
		joiner, member := newPeer(t, secret, 1, 1), newPeer(t, secret, 2, 1)
		for i := range n {
			r := member.Handle(0, from(i), joiner.begin(t, 0, memberAddr))
			if r.Reply == nil && (r.Done != nil || r.Refused != nil) {
				t.Fatalf("a dropped message was reported: done %v, refused %v", r.Done, r.Refused)
			}
		}

		s := member.Stats()
		if int(s.Answered+s.Limited) != n || s.Junk != 0 {
			t.Errorf("stats = %+v, want all %d messages answered or limited, and no junk", s, n)
		}
		return int(s.Answered)
	}

	site := netip.MustParseAddr("2001:db8:1:2::").As16()
	for _, row := range []struct {
		name string
		from func(int) netip.AddrPort
		want int
	}{
		{"one address, many ports", func(i int) netip.AddrPort { return netip.AddrPortFrom(joinerAddr.Addr(), uint16(i+1)) }, 24},
		{"one IPv6 /64", func(i int) netip.AddrPort {
			a := site
			a[15] = byte(i)
			return netip.AddrPortFrom(netip.AddrFrom16(a), 1)
		}, 24},
		{"many addresses", func(i int) netip.AddrPort {
			return netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}), 1)
		}, 56},
	} {
		t.Run(row.name, func(t *testing.T) {
			if got := answered(200, row.from); got != row.want {
				t.Errorf("%d answers at once, want %d", got, row.want)
			}
		})
	}

	t.Run("for ten seconds", func(t *testing.T) {
		joiner, member := newPeer(t, secret, 1, 1), newPeer(t, secret, 2, 1)
		for i := range 800 { // 80 a second
			now := time.Duration(i) * 12500 * time.Microsecond
			from := netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}), 1)
			member.Handle(now, from, joiner.begin(t, now, memberAddr))
		}
		if s := member.Stats(); s.Answered < 440 || s.Answered > 40*10+56 {
			t.Errorf("%d answers in ten seconds, want about 40 a second and 56 at once", s.Answered)
		}
	})
}
