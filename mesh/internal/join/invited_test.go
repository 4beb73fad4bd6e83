package join_test

import (
	"bytes"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/join"
	"github.com/serialspan/serialspan/mesh/roster"
)

// oneTime is the key of an invitation.
var oneTime = identity.SecretOf(identity.ClusterID{9}, 1, [32]byte{9, 9})

func guest(t testing.TB, key identity.Secret, n uint64) (*join.Guest, []byte) {
	t.Helper()
	g, datagram, err := join.NewGuest(key, "shed", &counter{n: n})
	if err != nil {
		t.Fatal(err)
	}
	return g, datagram
}

// The first host that presents an invitation gets the secret, even if the first response is lost. A second host is
// told that the invitation has been used.
func TestInvitation(t *testing.T) {
	member := newPeer(t, secret, 2, 1)
	member.Invite(0, oneTime)
	first, shown := guest(t, oneTime, 100)
	r := member.Handle(time.Minute, joinerAddr, shown)
	if r.Guest != "shed" || len(r.Reply) == 0 || len(r.Reply) >= len(shown)/4 {
		t.Fatalf("got guest %q and a reply of %d bytes, want shed and a reply shorter than %d bytes", r.Guest, len(r.Reply), len(shown)/4)
	}

	again := member.Handle(time.Minute, joinerAddr, shown)
	if again.Guest != "" || !bytes.Equal(again.Reply, r.Reply) {
		t.Errorf("a retransmission gave guest %q and %d bytes, want no guest and the same reply", again.Guest, len(again.Reply))
	}

	if _, err := first.Open(memberAddr, []byte("junk")); !errors.Is(err, join.ErrStray) {
		t.Errorf("Open of junk = %v, want ErrStray", err)
	}
	if _, err := first.Open(memberAddr, append(bytes.Clone(r.Reply[:50]), make([]byte, 100)...)); !errors.Is(err, join.ErrStray) {
		t.Errorf("Open of a forged response = %v, want ErrStray", err)
	}
	if given, err := first.Open(memberAddr, again.Reply); err != nil || given != secret {
		t.Errorf("Open = %v, %v; want %v", given, err, secret)
	}

	// An attacker with the invitation and a capture of all datagrams still cannot obtain the secret.
	thief, stolen := guest(t, oneTime, 200)
	if _, err := thief.Open(memberAddr, r.Reply); !errors.Is(err, join.ErrStray) {
		t.Errorf("Open of the captured response = %v, want ErrStray", err)
	}
	r = member.Handle(2*time.Minute, joinerAddr, stolen)
	if !errors.Is(r.Refused, join.ErrUsed) {
		t.Errorf("the second use gave %+v, want ErrUsed", r)
	}
	if given, err := thief.Open(memberAddr, r.Reply); !errors.Is(err, join.ErrUsed) || given != (identity.Secret{}) {
		t.Errorf("the second guest's Open = %v, %v; want no secret and ErrUsed", given, err)
	}
}

// An invitation gets no response if it is unknown, has expired, or has been evicted by newer ones.
func TestInvitationExpires(t *testing.T) {
	member := newPeer(t, secret, 2, 1)
	show := func(now time.Duration, key identity.Secret, n uint64) join.Result {
		_, datagram := guest(t, key, n)
		return member.Handle(now, joinerAddr, datagram)
	}
	silent := func(what string, r join.Result) {
		t.Helper()
		if r.Reply != nil || r.Guest != "" || r.Refused != nil {
			t.Errorf("%s: got %+v, want the invitation ignored", what, r)
		}
	}

	silent("before there is one", show(0, oneTime, 100))
	member.Invite(0, oneTime)
	silent("expired", show(join.InvitationLifetime, oneTime, 200))

	member.Invite(time.Hour, oneTime)
	for n := range byte(4) {
		member.Invite(time.Hour, identity.SecretOf(identity.ClusterID{n}, 1, [32]byte{n, 1}))
	}
	silent("one of too many", show(time.Hour, oneTime, 300))
	if r := show(time.Hour, identity.SecretOf(identity.ClusterID{3}, 1, [32]byte{3, 1}), 400); r.Guest != "shed" {
		t.Errorf("the newest invitation gave %+v, want guest shed", r)
	}
}

// After a rotation, an invited host receives the current secret.
func TestInvitationAfterRotation(t *testing.T) {
	inUse := identity.SecretOf(secret.Cluster, 2, [32]byte{7})
	record := newPeer(t, secret, 2, 1).record
	member := join.New(join.Config{Secret: secret, Private: wireGuard(t, 2, 1), Record: func() roster.Signed { return record }, Current: func() identity.Secret { return inUse }})
	member.Invite(0, oneTime)
	g, datagram := guest(t, oneTime, 100)
	if given, err := g.Open(memberAddr, member.Handle(0, joinerAddr, datagram).Reply); err != nil || given != inUse {
		t.Errorf("Open = %v, %v; want %v", given, err, inUse)
	}
}

// Responses to an invited host are rate-limited.
func TestInvitationFlood(t *testing.T) {
	member := newPeer(t, secret, 2, 1)
	member.Invite(0, oneTime)
	_, datagram := guest(t, oneTime, 100)
	answers := 0
	for n := range 5000 {
		from := netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, byte(n >> 8), byte(n)}), 1)
		if member.Handle(0, from, datagram).Reply != nil {
			answers++
		}
	}
	if answers == 0 || answers > 56 {
		t.Errorf("sent a burst of %d responses, want 1 to 56", answers)
	}
}

// FuzzGuest sends arbitrary payloads in a message 1 that is encrypted with an invitation's key.
func FuzzGuest(f *testing.F) {
	f.Add(encode(f, map[uint64]any{1: 1, 7: "shed"}))
	f.Add(encode(f, map[uint64]any{1: 2}))
	f.Fuzz(func(t *testing.T, payload []byte) {
		if len(payload) > 1147 {
			return
		}

		member := newPeer(t, secret, 2, 1)
		member.Invite(0, oneTime)
		visitor := newNoisePeer(t, oneTime, wireGuard(t, 1, 1), true)
		visitor.id = oneTime.Cluster[:4]
		r := member.Handle(0, joinerAddr, visitor.first(payload))

		if r.Done != nil {
			t.Fatalf("an invitation completed a join handshake: %v", r.Done)
		}
		if (r.Guest == "") == (r.Refused == nil) {
			t.Fatalf("guest %q, refused %v; want exactly one of them", r.Guest, r.Refused)
		}
		if r.Guest != "" && !bytes.Contains(payload, []byte(r.Guest)) {
			t.Fatalf("the guest name %q is not in the payload", r.Guest)
		}
		if strings.ContainsAny(r.Guest, "\n\x1b/") {
			t.Fatalf("the guest name %q contains a newline, an escape or a slash", r.Guest)
		}
	})
}

// FuzzGiven sends arbitrary payloads in a message 2 to an invited host.
func FuzzGiven(f *testing.F) {
	f.Add(encode(f, map[uint64]any{1: 1, 8: []byte(secret.Text())}))
	f.Add(encode(f, map[uint64]any{1: 1, 5: 6}))
	f.Fuzz(func(t *testing.T, payload []byte) {
		if len(payload) > 1000 {
			return
		}
		g, datagram := guest(t, oneTime, 100)
		given, err := g.Open(memberAddr, newNoisePeer(t, oneTime, wireGuard(t, 2, 1), false).second(datagram, payload))
		if (err == nil) != (given != identity.Secret{}) || err == nil && !bytes.Contains(bytes.ToLower(payload), []byte(given.Text())) {
			t.Fatalf("Open = %v, %v; want either a secret from the payload or an error", given, err)
		}
	})
}
