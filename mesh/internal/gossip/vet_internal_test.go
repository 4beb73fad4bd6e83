package gossip

import (
	"bufio"
	"bytes"
	"errors"
	"math"
	"net/netip"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/roster"
)

// testRecord returns an unsigned record that consists of the NodeID, the order and the leaving flag.
func testRecord(id identity.NodeID, order, leaving byte) []byte {
	return append(id[:], order, leaving)
}

var (
	vetSelf, vetAlive, vetSender = identity.NodeID{1}, identity.NodeID{2}, identity.NodeID{3}
	vetUnknown                   = identity.NodeID{4}
)

// newVetted returns a Gossip that is not running. It knows one member, vetAlive, whose record has order 5.
func newVetted(t testing.TB) *Gossip {
	t.Helper()
	cfg := required(vetSelf)
	cfg.Address = func(id identity.NodeID) netip.Addr { return netip.AddrFrom16(id) }
	cfg.Verify = func(meta []byte) (Record, error) {
		if len(meta) != identity.NodeIDLen+2 {
			return Record{}, errors.New("invalid")
		}
		return Record{ID: identity.NodeID(meta[:identity.NodeIDLen]), Order: uint32(meta[16]), Leaving: meta[17] > 0}, nil
	}
	g, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	meta := testRecord(vetAlive, 5, 0)
	g.members[vetAlive] = &member{state: Alive, meta: meta, verifiedMeta: meta, record: Record{ID: vetAlive, Order: 5}}
	return g
}

// encodeMessage encodes a memberlist message with the given type and fields.
func encodeMessage(kind byte, f ...field) []byte { return fields(f).append([]byte{kind}) }

func encodeAlive(id identity.NodeID, incarnation uint64, meta []byte) []byte {
	return encodeMessage(typeAlive, text("Addr", "\x01\x02\x03\x04"), number("Incarnation", incarnation), text("Meta", meta),
		text("Node", id.String()), number("Port", 1), text("Vsn", []byte{5, 5, 5, 5, 5, 5}))
}

func encodeGone(kind byte, id, from identity.NodeID, incarnation uint64) []byte {
	return encodeMessage(kind, text("From", from.String()), number("Incarnation", incarnation), text("Node", id.String()))
}

// TestVetPacket checks which incoming messages are passed to memberlist, and how they are rewritten.
func TestVetPacket(t *testing.T) {
	g := newVetted(t)
	alive := func(id identity.NodeID, order, leaving byte) []byte {
		r := Record{ID: id, Order: uint32(order)}
		return aliveMessage(r, testRecord(id, order, leaving), g.cfg.Address(id))
	}
	suspect := encodeGone(typeSuspect, vetAlive, vetSender, 5)
	ping := func(from identity.NodeID) []byte {
		return encodeMessage(typePing, text("Node", vetSelf.String()), number("SeqNo", 1), text("SourceNode", from.String()))
	}

	for name, row := range map[string]struct {
		said []byte
		want [][]byte
	}{
		"new member, absurd incarnation": {encodeAlive(vetUnknown, math.MaxUint32, testRecord(vetUnknown, 1, 0)), [][]byte{alive(vetUnknown, 1, 0)}},
		"newer record":                   {encodeAlive(vetAlive, 0, testRecord(vetAlive, 6, 0)), [][]byte{alive(vetAlive, 6, 0)}},
		"known record":                   {encodeAlive(vetAlive, math.MaxUint32, testRecord(vetAlive, 5, 0)), nil},
		"older record":                   {encodeAlive(vetAlive, math.MaxUint32, testRecord(vetAlive, 4, 0)), nil},
		"last record":                    {encodeAlive(vetAlive, 0, testRecord(vetAlive, 6, 1)), [][]byte{alive(vetAlive, 6, 1)}},
		"record of another":              {encodeAlive(vetAlive, 9, testRecord(vetUnknown, 9, 0)), nil},
		"invalid record":                 {encodeAlive(vetAlive, 9, []byte("no")), nil},

		"suspect":                  {suspect, [][]byte{suspect}},
		"suspect, older record":    {encodeGone(typeSuspect, vetAlive, vetSender, 4), nil},
		"suspect, absurd":          {encodeGone(typeSuspect, vetAlive, vetSender, math.MaxUint32), nil},
		"dead is a suspicion":      {encodeGone(typeDead, vetAlive, vetSender, 5), [][]byte{suspect}},
		"left, as others say":      {encodeGone(typeDead, vetAlive, vetAlive, 5), [][]byte{encodeGone(typeSuspect, vetAlive, vetAlive, 5)}},
		"dead, who is not known":   {encodeGone(typeDead, vetUnknown, vetSender, 5), nil},
		"dead, who is no member":   {encodeMessage(typeDead, number("Incarnation", 5), text("Node", "x")), nil},
		"this node is dead":        {encodeGone(typeDead, vetSelf, vetSender, 7), nil},
		"ping":                     {ping(vetSender), [][]byte{ping(vetSender)}},
		"ping to be answered else": {ping(vetAlive), nil},
		"acknowledgement":          {encodeMessage(typeAck, field{name: "Payload"}, number("SeqNo", 1)), [][]byte{encodeMessage(typeAck, field{name: "Payload"}, number("SeqNo", 1))}},

		"compressed":   {encodeMessage(9, number("Algo", 0), text("Buf", "x")), nil},
		"encrypted":    {encodeMessage(10, text("x", "x")), nil},
		"exchange":     {encodeMessage(typeExchange, number("Nodes", 1)), nil},
		"labelled":     {append([]byte{244, 1, 'x'}, suspect...), nil},
		"nested":       {packets([][]byte{packets([][]byte{suspect, suspect})[0], ping(vetSender)})[0], [][]byte{ping(vetSender)}},
		"checked once": {append([]byte{typeChecked, 0, 0, 0, 0}, suspect...), [][]byte{suspect}},
	} {
		g := newVetted(t)
		if got := g.vetPacket(vetSender, row.said); !slices.EqualFunc(got, row.want, bytes.Equal) {
			t.Errorf("%s: memberlist gets %q, want %q", name, got, row.want)
		}
		if name == "this node is dead" && g.pending.suspectedOrder != 7 {
			t.Errorf("%s: OnSuspected would get order %d, want 7", name, g.pending.suspectedOrder)
		}
	}
}

const exchangedLeft = 3 // this state is never passed on to memberlist

// encodeExchange encodes a state exchange, which is a header followed by the members' states.
func encodeExchange(nodes, users uint64, states ...fields) []byte {
	b := encodeMessage(typeExchange, field{name: "Join", kind: isBool, number: 1}, number("Nodes", nodes), number("UserStateLen", users))
	for _, s := range states {
		b = s.append(b)
	}
	return b
}

func memberState(id identity.NodeID, incarnation, state uint64, meta []byte) fields {
	return fields{
		text("Addr", "x"), number("Incarnation", incarnation), text("Meta", meta), text("Name", id.String()),
		number("Port", 1), number("State", state), text("Vsn", []byte{5, 5, 5, 5, 5, 5}),
	}
}

// TestVetExchange checks which states and incarnations from an incoming state exchange are passed to memberlist.
func TestVetExchange(t *testing.T) {
	type got struct{ state, incarnation uint64 }
	for name, row := range map[string]struct {
		said  []byte
		want  []got
		fails bool
	}{
		"nobody":                      {said: encodeExchange(0, 0)},
		"a million members":           {said: encodeExchange(1<<20, 0), fails: true},
		"a state for users":           {said: encodeExchange(0, 20<<20), fails: true},
		"a message for users":         {said: encodeMessage(typeUser, number("UserMsgLen", 20<<20)), fails: true},
		"a ping":                      {said: encodeMessage(typePing, number("SeqNo", 1)), fails: true},
		"compressed":                  {said: encodeMessage(9, number("Algo", 0), text("Buf", "x")), fails: true},
		"fewer than announced":        {said: encodeExchange(2, 0, memberState(vetUnknown, 1, exchangedAlive, testRecord(vetUnknown, 1, 0))), fails: true},
		"a new member":                {said: encodeExchange(1, 0, memberState(vetUnknown, math.MaxUint32, exchangedAlive, testRecord(vetUnknown, 3, 0))), want: []got{{exchangedAlive, 3}}},
		"an invalid one":              {said: encodeExchange(1, 0, memberState(vetUnknown, 1, exchangedAlive, []byte("no")))},
		"one that is known":           {said: encodeExchange(1, 0, memberState(vetAlive, 9, exchangedAlive, testRecord(vetAlive, 5, 0)))},
		"one left, as others say":     {said: encodeExchange(1, 0, memberState(vetAlive, 5, exchangedLeft, testRecord(vetAlive, 5, 0))), want: []got{{exchangedSuspect, 5}}},
		"the same, absurd":            {said: encodeExchange(1, 0, memberState(vetAlive, math.MaxUint32, exchangedLeft, nil))},
		"one left, as it says itself": {said: encodeExchange(1, 0, memberState(vetAlive, 6, exchangedLeft, testRecord(vetAlive, 6, 1))), want: []got{{exchangedAlive, 6}}},
		"one gone that is not known":  {said: encodeExchange(1, 0, memberState(vetUnknown, 6, exchangedLeft, testRecord(vetUnknown, 6, 1)))},
	} {
		passed, err := newVetted(t).vetExchange(vetSender, bufio.NewReader(bytes.NewReader(row.said)))
		if (err != nil) != row.fails {
			t.Errorf("%s: error %v, want one: %v", name, err, row.fails)
		}
		if err != nil {
			continue
		}

		r := bytes.NewReader(passed[1:])
		header, err := readFields(r)
		if err != nil {
			t.Fatalf("%s: read header: %v", name, err)
		}
		var have []got
		for range header.get("Nodes").number {
			f, err := readFields(r)
			if err != nil {
				t.Fatalf("%s: read member: %v", name, err)
			}
			have = append(have, got{f.get("State").number, f.get("Incarnation").number})
		}

		if !slices.Equal(have, row.want) || r.Len() > 0 {
			t.Errorf("%s: memberlist gets %v and %d bytes more, want %v", name, have, r.Len(), row.want)
		}
	}
}

// allocated returns the number of heap bytes that f allocates.
func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// A huge length prefix must not cause a large allocation if the data does not follow.
func TestHugeLengthPrefixAllocatesLittle(t *testing.T) {
	g := newVetted(t)
	huge := []byte{typeAlive, 0x81, 0xa4, 'M', 'e', 't', 'a', 0xdb, 0x7f, 0xff, 0xff, 0xff, 1, 2, 3}
	stream := append(encodeExchange(maxExchanged, 0), huge[1:]...)
	took := allocated(func() {
		g.vetPacket(vetSender, huge)
		_, _ = g.vetExchange(vetSender, bufio.NewReader(bytes.NewReader(stream)))
	})
	if took > 64<<10 {
		t.Errorf("allocated %d bytes for %d bytes of input, want at most 64 KiB", took, len(huge)+len(stream))
	}
}

// FuzzVetPacket checks that only well-formed messages of the allowed types reach memberlist.
func FuzzVetPacket(f *testing.F) {
	f.Add(encodeAlive(vetUnknown, 1, testRecord(vetUnknown, 1, 1)))
	f.Add(encodeGone(typeDead, vetAlive, vetSender, 5))
	f.Add(packets([][]byte{encodeGone(typeSuspect, vetAlive, vetSender, 5), {typeUser, frameMessage}})[0])
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) > MaxPacket {
			return
		}
		g := newVetted(t)
		for _, m := range g.vetPacket(vetSender, b) {
			if !slices.Contains([]byte{typePing, typeIndirectPing, typeAck, typeNack, typeAlive, typeSuspect, typeDead}, m[0]) {
				t.Errorf("a message of the disallowed type %d reached memberlist", m[0])
			}
			if again, err := readFields(bytes.NewReader(m[1:])); err != nil {
				t.Errorf("readFields of the vetted message %x = %v, %v; want no error", m, again, err)
			}
		}
	})
}

// FuzzVetExchange checks that arbitrary stream input produces bounded output and a bounded member list.
func FuzzVetExchange(f *testing.F) {
	f.Add(encodeExchange(2, 0, memberState(vetUnknown, 1, exchangedAlive, testRecord(vetUnknown, 1, 0)), memberState(vetAlive, 5, exchangedLeft, testRecord(vetAlive, 6, 1))))
	f.Add(encodeMessage(typeError, text("Error", "why")))
	f.Fuzz(func(t *testing.T, b []byte) {
		g := newVetted(t)
		passed, err := g.vetExchange(vetSender, bufio.NewReader(bytes.NewReader(b)))
		if err == nil && (passed[0] != typeExchange || len(passed) > 3*len(b)+100) {
			t.Errorf("%d bytes of input became %d bytes, want an exchange of at most %d: %x", len(b), len(passed), 3*len(b)+100, passed)
		}
		if len(g.members) > 1+roster.MaxRecords {
			t.Errorf("%d members are known, want at most %d", len(g.members), 1+roster.MaxRecords)
		}
	})
}

// One member floods us with forged records. After an initial burst, only updateRate of them are verified per
// second. Records from other members are not affected.
func TestTooManyRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newVetted(t)
		looked, honest := 0, g.cfg.Verify
		g.cfg.Verify = func(meta []byte) (Record, error) { looked++; return honest(meta) }

		// tell sends forged records, and returns how many of them were passed to Verify.
		tell := func(from identity.NodeID, records int) int {
			before := looked
			for i := range records {
				id := identity.NodeID{5, byte(i), byte(i >> 8)}
				g.vetPacket(from, encodeAlive(id, 1, []byte("forged")))
			}
			return looked - before
		}

		if got := tell(vetSender, updateBurst+100); got != updateBurst {
			t.Errorf("%d records were verified, want %d", got, updateBurst)
		}
		if tell(vetAlive, 1) != 1 {
			t.Error("a record from a different member was not verified")
		}

		time.Sleep(time.Second)
		if got := tell(vetSender, 100); got != updateRate {
			t.Errorf("%d records were verified a second later, want %d", got, updateRate)
		}
	})
}

// The list holds at most maxUnmet members that only others have announced. A member that contacts us directly is
// still added.
func TestListIsFull(t *testing.T) {
	g := newVetted(t)
	told := func(from identity.NodeID, number int) int {
		id := identity.NodeID{5, byte(number), byte(number >> 8)}
		return len(g.vetPacket(from, encodeAlive(id, 1, testRecord(id, 1, 0))))
	}

	passed := 0
	for i := range roster.MaxRecords {
		passed += told(vetSender, i)
	}
	if len(g.members) != maxUnmet || passed < maxUnmet-3 {
		t.Errorf("%d members are listed and memberlist got %d, want %d and at least %d", len(g.members), passed, maxUnmet, maxUnmet-3)
	}

	newcomer := identity.NodeID{5, 255, 255}
	g.markMet(newcomer)
	if told(newcomer, 1<<16-1) != 1 {
		t.Error("a member that announced itself was not added")
	}
}
