package removal_test

import (
	"bytes"
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/trust/removal"
)

var cluster = identity.ClusterID{1, 2, 3}

func node(n byte) *identity.Identity { return identity.FromSeed([32]byte{n}) }

func signRemoval(t testing.TB, issuer, about byte, name string) removal.Statement {
	t.Helper()
	s, err := removal.Sign(node(issuer), cluster, node(about).ID(), name)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func everybody(identity.NodeID) bool { return true }
func nobody(identity.NodeID) bool    { return false }

func TestStatement(t *testing.T) {
	s := signRemoval(t, 1, 2, "garage")
	want, err := os.ReadFile("testdata/statement.hex")
	if err != nil || hex.EncodeToString(s.Wire()) != strings.TrimSpace(string(want)) {
		t.Errorf("Wire = %x, want %s from testdata/statement.hex (read error: %v)", s.Wire(), want, err)
	}

	back, err := removal.Parse(cluster, s.Wire())
	if err != nil || back != s {
		t.Fatalf("Parse = %+v, %v; want %+v", back, err, s)
	}
	if s.Name() != "garage" {
		t.Fatalf("Name = %q, want \"garage\"", s.Name())
	}
	if s.Node() != node(2).ID() || s.Issuer() != node(1).ID() {
		t.Fatalf("Node = %v, Issuer = %v; want %v, %v", s.Node(), s.Issuer(), node(2).ID(), node(1).ID())
	}

	if _, err := removal.Parse(identity.ClusterID{9}, s.Wire()); !errors.Is(err, removal.ErrStatement) {
		t.Errorf("Parse for a different cluster = %v, want ErrStatement", err)
	}
	for i := range s.Wire() {
		bad := s.Wire()
		bad[i] ^= 1
		if _, err := removal.Parse(cluster, bad); !errors.Is(err, removal.ErrStatement) {
			t.Fatalf("Parse with byte %d changed = %v, want ErrStatement", i, err)
		}
	}

	if _, err := removal.Sign(node(1), cluster, node(1).ID(), ""); !errors.Is(err, removal.ErrStatement) {
		t.Errorf("signing the issuer's own removal = %v, want ErrStatement", err)
	}
	if long := signRemoval(t, 1, 2, strings.Repeat("x", 64)); long.Name() != "" || len(long.Wire()) > removal.MaxWire {
		t.Errorf("an overlong name gave %q in %d bytes, want no name and at most %d bytes", long.Name(), len(long.Wire()), removal.MaxWire)
	}
}

// A statement with unknown fields from a newer release is valid, and its bytes are preserved for forwarding.
func TestLaterVersion(t *testing.T) {
	wire := signRemoval(t, 1, 2, "garage").Wire()
	text := append(wire[:len(wire)-ed25519.SignatureSize], 0x18, 99, 0xf5) // append the CBOR map entry 99: true
	text[0]++
	wire = append(text, node(1).Sign("serialspan removal v1", append(cluster[:], text...))...)
	if s, err := removal.Parse(cluster, wire); err != nil || !bytes.Equal(s.Wire(), wire) || s.Name() != "garage" {
		t.Errorf("Parse = %+v, %v; want a statement for garage with unchanged bytes", s, err)
	}
}

func TestSetGrowsInAnyOrder(t *testing.T) {
	all := []removal.Statement{signRemoval(t, 1, 2, "a"), signRemoval(t, 1, 2, "b"), signRemoval(t, 1, 3, ""), signRemoval(t, 4, 2, "c"), signRemoval(t, 2, 1, "")}
	var want [32]byte
	for seed := range uint64(50) {
		var s removal.Set
		for range 2 {
			for _, i := range rand.New(rand.NewPCG(seed, 1)).Perm(len(all)) {
				if _, err := s.Add(all[i], everybody); err != nil {
					t.Fatal(err)
				}
			}
		}

		if seed == 0 {
			want = s.Digest()
		}
		if s.Digest() != want || len(s.All()) != 4 {
			t.Fatalf("seed %d: digest %x with %d statements, want %x with 4", seed, s.Digest(), len(s.All()), want)
		}

		var back removal.Set
		if err := back.Unmarshal(cluster, s.Marshal(), everybody); err != nil || back.Digest() != want {
			t.Fatalf("the set does not survive a round trip (error: %v)", err)
		}
	}
}

func TestFindHonoursOnlyTrustedIssuers(t *testing.T) {
	var s removal.Set
	s.Add(signRemoval(t, 1, 3, "x"), everybody)
	s.Add(signRemoval(t, 2, 3, "y"), everybody)
	for i, want := range map[byte]string{1: "x", 2: "y"} {
		only := func(id identity.NodeID) bool { return id == node(i).ID() }
		if found, ok := s.Find(node(3).ID(), only); !ok || found.Name() != want {
			t.Errorf("Find with only issuer %d honoured = %q, %v; want %q", i, found.Name(), ok, want)
		}
	}
	if _, ok := s.Find(node(3).ID(), nobody); ok {
		t.Error("Find returned a removal although no issuer is honoured")
	}
	if _, ok := s.Find(node(1).ID(), everybody); ok {
		t.Error("Find returned a removal for a node that was never removed")
	}
}

// Statements from untrusted issuers cannot fill the set, so there is still room for one from a trusted issuer.
func TestSetIsBounded(t *testing.T) {
	var s removal.Set
	var full error
	for i := range 400 {
		id := identity.NodeID{1, byte(i), byte(i >> 8)}
		statement, err := removal.Sign(node(9), cluster, id, "")
		if err != nil {
			t.Fatal(err)
		}
		if _, full = s.Add(statement, nobody); full != nil {
			break
		}
	}
	if !errors.Is(full, removal.ErrFull) || len(s.All()) > 256 {
		t.Errorf("the set has %d untrusted statements and Add = %v, want at most 256 and ErrFull", len(s.All()), full)
	}

	if added, err := s.Add(signRemoval(t, 1, 2, ""), everybody); !added || err != nil {
		t.Errorf("Add of a trusted statement = %v, %v; want true, nil", added, err)
	}

	damaged := bytes.Replace(s.Marshal(), []byte("a4"), []byte("a5"), 1)
	var back removal.Set
	if err := back.Unmarshal(cluster, damaged, everybody); !errors.Is(err, removal.ErrStatement) || len(back.All()) < 250 {
		t.Errorf("a damaged file gave %d statements and %v, want at least 250 and ErrStatement", len(back.All()), err)
	}
}

func FuzzParse(f *testing.F) {
	f.Add(signRemoval(f, 1, 2, "garage").Wire())
	f.Add(signRemoval(f, 1, 2, "").Wire())
	f.Fuzz(func(t *testing.T, wire []byte) {
		s, err := removal.Parse(cluster, wire)
		if err == nil && !bytes.Equal(s.Wire(), wire) {
			t.Errorf("Wire = %x, want the input %x", s.Wire(), wire)
		}
		if err != nil && !errors.Is(err, removal.ErrStatement) {
			t.Errorf("Parse = %v, want ErrStatement", err)
		}
	})
}

func FuzzUnmarshal(f *testing.F) {
	var s removal.Set
	s.Add(signRemoval(f, 1, 2, "garage"), everybody)
	f.Add(s.Marshal())
	f.Fuzz(func(t *testing.T, text []byte) {
		var s, back removal.Set
		_ = s.Unmarshal(cluster, text, everybody)
		if err := back.Unmarshal(cluster, s.Marshal(), everybody); err != nil || back.Digest() != s.Digest() {
			t.Errorf("the set does not survive a round trip (error: %v)", err)
		}
	})
}
