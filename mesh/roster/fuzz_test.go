package roster_test

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/serialspan/serialspan/mesh/roster"
)

// FuzzParse checks that every accepted record is within the limits and keeps its encoding. It signs each input, so
// that the fuzzer reaches the code after the signature check.
func FuzzParse(f *testing.F) {
	seed := func(r roster.Record) {
		wire := sign(f, node(1), r).Wire()
		f.Add(wire[:len(wire)-64])
	}
	seed(plain(1, 2, 3))
	seed(full())
	later := sign(f, node(1), full()).Wire() // base for a seed with an unknown claim flag, as from a newer release
	f.Add(bytes.Replace(later[:len(later)-64], []byte("\x0e\x58\x19\x07"), []byte("\x0e\x58\x19\x0f"), 1))
	f.Add([]byte{})
	f.Add(canonical(f, map[uint64]any{1: "a", 20: []any{1, "x"}}))

	f.Fuzz(func(t *testing.T, body []byte) {
		if _, err := roster.Parse(cluster, body); err == nil {
			t.Fatal("a record without a signature was accepted")
		}

		wire := forge(t, node(1), body)
		s, err := roster.Parse(cluster, wire)
		if err != nil {
			return
		}

		r := s.Record()
		if !bytes.Equal(s.Wire(), wire) {
			t.Fatalf("Wire = %x, want the input %x", s.Wire(), wire)
		}
		if len(wire) > roster.MaxWire {
			t.Fatalf("accepted a record of %d bytes, want at most %d", len(wire), roster.MaxWire)
		}
		if !roster.ValidName(r.Name) {
			t.Fatalf("accepted the invalid name %q", r.Name)
		}
		if len(r.Endpoints) > roster.MaxEndpoints {
			t.Fatalf("accepted %d endpoints, want at most %d", len(r.Endpoints), roster.MaxEndpoints)
		}
		if s.ID() != node(1).ID() {
			t.Fatalf("ID = %v, want %v", s.ID(), node(1).ID())
		}

		again, err := roster.Sign(node(1), cluster, r)
		if err != nil {
			t.Fatalf("a parsed record cannot be signed: %v", err)
		}
		if !reflect.DeepEqual(r.Claim, roster.Claim{}) { // Parse drops unknown claim flags, so the bytes may differ
			if s, err = roster.Parse(cluster, again.Wire()); err != nil || !reflect.DeepEqual(s.Record().Claim, r.Claim) {
				t.Fatalf("the claim %+v does not survive a round trip (error: %v)", r.Claim, err)
			}
		} else if len(again.Wire()) == len(wire) && !bytes.Equal(again.Wire(), wire) {
			t.Fatalf("re-encoded record = %x, want %x", again.Wire(), wire)
		}
	})
}

// FuzzUnmarshal checks that no input panics or exceeds the limits, and that the parsed records can be written and
// read again.
func FuzzUnmarshal(f *testing.F) {
	f.Add(members(f, 0))
	f.Add(members(f, 3))
	f.Add([]byte(header + "\x00\x00\x00\x01x"))
	f.Fuzz(func(t *testing.T, data []byte) {
		records, err := roster.Unmarshal(cluster, data)
		if len(records) > roster.MaxRecords || err == nil && !bytes.HasPrefix(data, []byte(header)) {
			t.Fatalf("Unmarshal = %d records, %v; want at most %d, and an error if the header is missing", len(records), err, roster.MaxRecords)
		}
		r := roster.New(roster.Signed{})
		for _, s := range records {
			r.Merge(s)
		}
		if again, err := roster.Unmarshal(cluster, r.Marshal()); err != nil || len(again) > len(records) {
			t.Fatalf("round trip = %d records, %v; want at most %d", len(again), err, len(records))
		}
	})
}
