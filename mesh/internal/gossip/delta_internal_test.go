package gossip

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/topology"
)

type fixedHubs struct {
	Hubs
	view topology.View
}

func (h *fixedHubs) View() *topology.View { return &h.view }

func TestDeltaGolden(t *testing.T) {
	g := newVetted(t)
	g.members[vetAlive].digestPart = [8]byte{1, 2, 3, 4, 5, 6, 7, 8}
	const want = "c8" + "0001" + "02000000000000000000000000000000" + "00000005" + "0102030405060708"
	b := delta{gossip: g}.appendListing([]byte{typeDelta})
	if got := hex.EncodeToString(b); got != want {
		t.Fatalf("the listing is %s, want %s", got, want)
	}
	if read, err := readListing(bytes.NewReader(b[1:])); err != nil || read[vetAlive].Order != 5 {
		t.Errorf("readListing = %v, %v; want the member with order 5", read, err)
	}
}

func TestDeltaUpdates(t *testing.T) {
	row := [8]byte{5}
	same, older, newer := listing{vetAlive: {vetAlive, 5, row}}, listing{vetAlive: {ID: vetAlive, Order: 4}}, listing{vetAlive: {ID: vetAlive, Order: 6}}
	for name, c := range map[string]struct {
		state     State
		theirs    listing
		peer      identity.NodeID
		wasCutOff bool
		want      []byte // expected message types
	}{
		"same":                       {state: Alive, theirs: same},
		"unknown there":              {state: Alive, want: []byte{typeAlive}},
		"older there":                {state: Alive, theirs: older, want: []byte{typeAlive}},
		"newer there":                {state: Alive, theirs: newer},
		"missed departure":           {state: Left, theirs: older, want: []byte{typeAlive}},
		"known departure":            {state: Left},
		"missed failure":             {state: Dead, theirs: same, want: []byte{typeDead}},
		"known failure":              {state: Dead},
		"back with a newer record":   {state: Dead, theirs: newer},
		"this host was cut off":      {state: Dead, theirs: same, wasCutOff: true},
		"the peer is taken for dead": {state: Dead, theirs: same, wasCutOff: true, peer: vetAlive, want: []byte{typeDead}},
	} {
		g := newVetted(t)
		g.members[vetAlive].state, g.members[vetAlive].digestPart = c.state, row
		if c.wasCutOff {
			g.members[vetAlive].diedAt = time.Now()
			g.ensureMember(c.peer).state, g.ensureMember(c.peer).diedAt = Dead, time.Now()
		}

		r := bytes.NewReader(delta{gossip: g, peer: c.peer}.appendUpdates(nil, c.theirs))
		count, _ := readCount(r, maxExchanged)
		var got []byte
		for range count {
			update, err := readUpdate(r)
			if err != nil {
				t.Fatalf("%s: read update: %v", name, err)
			}
			got = append(got, update[0])
		}

		if !slices.Equal(got, c.want) {
			t.Errorf("%s: sent messages of types %v, want %v", name, got, c.want)
		}
	}
}

// A follower never starts a suspicion timer for a distant member, whether the hub suspects that member or the
// follower pings it.
func TestFollowerSuspectsNoDistantMember(t *testing.T) {
	g := newVetted(t)
	g.cfg.Hubs = &fixedHubs{view: topology.View{Hubs: []identity.NodeID{vetSender}}}
	if got := g.vetPacket(vetSender, suspectMessage(vetAlive, 5, vetSender)); len(got) > 0 {
		t.Errorf("memberlist got %q, want nothing", got)
	}
	g.notePingRequest(vetAlive)
	for i, want := range []bool{true, false} {
		if isSent := g.ackLocally(vetAlive, encodeMessage(typePing, number("SeqNo", 1))) != nil; isSent != want {
			t.Errorf("after one request, ping %d sent = %v, want %v", i+1, isSent, want)
		}
	}
}

// A dead message takes effect immediately only if it comes from a followed hub and concerns a distant member.
func TestVerdictOfAHub(t *testing.T) {
	hub, other := []identity.NodeID{vetSender}, []identity.NodeID{vetUnknown}
	for name, c := range map[string]struct {
		view topology.View
		want [][]byte
	}{
		"distant member":  {topology.View{Hubs: hub}, [][]byte{deadMessage(vetAlive, 5, vetSender)}},
		"local member":    {topology.View{Hubs: hub, Members: map[identity.NodeID]topology.Member{vetAlive: {IsLocal: true}}}, [][]byte{suspectMessage(vetAlive, 5, vetSender)}},
		"not our hub":     {topology.View{Hubs: other}, nil}, // forwarded to our hub instead
		"our hub is down": {topology.View{Hubs: other, Uplink: topology.Interrupted}, nil},
	} {
		g := newVetted(t)
		g.cfg.Hubs = &fixedHubs{view: c.view}
		if got := g.vetPacket(vetSender, deadMessage(vetAlive, 5, vetSender)); !slices.EqualFunc(got, c.want, bytes.Equal) {
			t.Errorf("%s: memberlist gets %q, want %q", name, got, c.want)
		}
	}
}

// FuzzDelta feeds arbitrary bytes to the server side of a delta exchange. The member list must not grow faster
// than the input.
func FuzzDelta(f *testing.F) {
	sender := delta{gossip: newVetted(f)}
	f.Add(sender.appendUpdates(sender.appendListing(nil), nil))
	f.Add([]byte{0, 0, 0, 1, 0, 0})
	f.Add([]byte{255, 255})
	f.Fuzz(func(t *testing.T, b []byte) {
		g := newVetted(t)
		close(g.transport.stop) // memberlist is not running, so sends to its queue must not block
		_ = delta{gossip: g, peer: vetSender, r: bufio.NewReader(bytes.NewReader(b)), w: io.Discard}.serve()
		if len(g.members) > 3+len(b)/identity.NodeIDLen {
			t.Errorf("%d bytes of input created %d members, more than it has room for", len(b), len(g.members))
		}
	})
}
