package admission_test

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/fxamacker/cbor/v2"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/trust/admission"
	"github.com/serialspan/serialspan/mesh/internal/trust/keyring"
	"github.com/serialspan/serialspan/mesh/internal/trust/removal"
)

var update = flag.Bool("update", false, "write testdata")

var cluster = identity.ClusterID{1, 2, 3}

func key(t testing.TB, number uint32, which byte, inUse bool) keyring.Key {
	t.Helper()
	secret := identity.SecretOf(cluster, number, [32]byte{byte(number), which})
	statement, err := keyring.SignStatement(identity.FromSeed([32]byte{1}), secret, 0)
	if err != nil {
		t.Fatal(err)
	}
	return keyring.Key{Secret: secret, Statement: statement, InUse: inUse}
}

func removed(t testing.TB) removal.Statement {
	t.Helper()
	s, err := removal.Sign(identity.FromSeed([32]byte{1}), cluster, identity.NodeID{9}, "lost")
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func hello(t testing.TB, keys ...keyring.Key) admission.Hello {
	return admission.Hello{Version: admission.Version, Nonce: [16]byte{5}, Keys: admission.Tags(keys), Removals: [32]byte{6}}
}

func transcript() admission.Transcript {
	return admission.Transcript{Dialer: identity.NodeID{1}, Accepter: identity.NodeID{2}, DialerHello: []byte("a"), AccepterHello: []byte("b")}
}

func frames(t testing.TB) map[string][]byte {
	t.Helper()
	out := make(map[string][]byte)
	put := func(name string, frame []byte, err error) {
		if err != nil {
			t.Fatal(err)
		}
		out[name] = frame
	}

	frame, err := admission.Append(nil, hello(t, key(t, 3, 0, false), key(t, 2, 0, true)))
	put("hello", frame, err)
	frame, err = admission.Append(nil, transcript().Prove(key(t, 2, 0, true).Secret, admission.Dialer))
	put("proof", frame, err)
	frame, err = admission.Append(nil, admission.KeyUpdate{
		Keys:     admission.Missing([]keyring.Key{key(t, 3, 0, false), key(t, 2, 0, true)}, hello(t, key(t, 1, 0, true))),
		Removals: [][]byte{removed(t).Wire()},
	})
	put("gift", frame, err)
	long := hello(t, key(t, 3, 0, true))
	long.KeepsAll, long.Older, long.Absent = true, admission.Tags([]keyring.Key{key(t, 2, 0, true)}), 7
	frame, err = admission.Append(nil, long)
	put("hello-older", frame, err)
	frame, err = admission.Append(nil, admission.KeyUpdate{Absent: []identity.NodeID{{4}}})
	put("absent", frame, err)
	put("hint", admission.Hint{From: identity.NodeID{7}, Digest: [8]byte{8}, Number: 3}.Encode(), nil)
	put("removal", admission.EncodeRemoval(removed(t)), nil)
	return out
}

// TestGoldenBytes pins the encoding of each message, which must stay the same across releases.
func TestGoldenBytes(t *testing.T) {
	for name, frame := range frames(t) {
		path := "testdata/" + name + ".hex"
		if *update {
			if err := os.WriteFile(path, []byte(hex.EncodeToString(frame)+"\n"), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		want, err := os.ReadFile(path)
		if err != nil || strings.TrimSpace(string(want)) != hex.EncodeToString(frame) {
			t.Errorf("%s: got %x, want %s (read error: %v)", path, frame, want, err)
		}
	}
}

func TestRoundTrip(t *testing.T) {
	all := frames(t)
	read := func(name string) []byte {
		frame, err := admission.ReadFrame(bytes.NewReader(all[name]))
		if err != nil {
			t.Fatal(err)
		}
		return frame
	}

	h, err := admission.Parse[admission.Hello](read("hello"))
	if err != nil || !reflect.DeepEqual(h, hello(t, key(t, 3, 0, false), key(t, 2, 0, true))) {
		t.Errorf("parsed Hello = %+v, %v; want the original", h, err)
	}
	if h.Newest() != 2 {
		t.Errorf("newest in use: %d, want 2", h.Newest())
	}

	p, err := admission.Parse[admission.Proof](read("proof"))
	if err != nil || p != transcript().Prove(key(t, 2, 0, true).Secret, admission.Dialer) {
		t.Errorf("the parsed Proof differs from the original (error: %v)", err)
	}

	g, err := admission.Parse[admission.KeyUpdate](read("gift"))
	if err != nil || len(g.Keys) != 2 || len(g.Removals) != 1 {
		t.Fatalf("parsed KeyUpdate = %v, %v; want 2 keys and 1 removal", g, err)
	}
	if k, err := g.Keys[0].Key(cluster); err != nil || k != key(t, 3, 0, false) {
		t.Errorf("the KeyUpdate's first key = %v, %v; want key 3", k, err)
	}
	if text := fmt.Sprintf("%v %+v %#v %s", g, g, g, &g); strings.Contains(text, "ssp1") {
		t.Errorf("formatting a KeyUpdate reveals its secrets: %s", text)
	}
	if _, err := admission.Parse[admission.KeyUpdate](read("hello")); !errors.Is(err, admission.ErrMessage) {
		t.Errorf("parsing a Hello as a KeyUpdate = %v, want ErrMessage", err)
	}

	r, err := admission.ParseBroadcast(cluster, all["hint"])
	if err != nil || r.Hint == nil || *r.Hint != (admission.Hint{From: identity.NodeID{7}, Digest: [8]byte{8}, Number: 3}) {
		t.Errorf("parsed hint = %+v, %v; want the original", r, err)
	}
	r, err = admission.ParseBroadcast(cluster, all["removal"])
	if err != nil || r.Removal == nil || *r.Removal != removed(t) {
		t.Errorf("parsed removal = %+v, %v; want the original", r, err)
	}
	if cbor.Wellformed(all["hint"]) == nil || cbor.Wellformed(all["removal"]) == nil {
		t.Error("a broadcast is well-formed CBOR, so it could be mistaken for a CBOR message")
	}
}

// An unsupported version and a malformed message give different errors. Unknown fields in the current version are
// ignored.
func TestVersions(t *testing.T) {
	encode := func(fields map[int]any) []byte {
		data, err := cbor.Marshal(fields)
		if err != nil {
			t.Fatal(err)
		}
		return append([]byte{byte(admission.TypeHello)}, data...)
	}

	if _, err := admission.Parse[admission.Hello](encode(map[int]any{1: 2, 3: "something else"})); !errors.Is(err, admission.ErrVersion) {
		t.Errorf("Parse of version 2 = %v, want ErrVersion", err)
	}
	full := map[int]any{1: 1, 2: make([]byte, 16), 3: []map[int]any{{1: 4, 2: make([]byte, 8), 3: true, 9: "new"}}, 4: make([]byte, 32), 99: "new"}
	if h, err := admission.Parse[admission.Hello](encode(full)); err != nil || h.Newest() != 4 {
		t.Errorf("Parse with unknown fields = %+v, %v; want a Hello with key 4", h, err)
	}
	full[3] = []map[int]any{}
	if _, err := admission.Parse[admission.Hello](encode(full)); !errors.Is(err, admission.ErrMessage) {
		t.Errorf("Parse without keys = %v, want ErrMessage", err)
	}
}

func TestWhatIsMissing(t *testing.T) {
	ours := []keyring.Key{key(t, 4, 0, false), key(t, 3, 1, true), key(t, 3, 0, true), key(t, 2, 0, true)}
	for name, row := range map[string]struct {
		theirs []keyring.Key
		common uint32
		gift   string
	}{
		"the same":              {ours, 4, ""},
		"older":                 {ours[3:], 2, "4 3+ 3+ "},
		"not yet in use there":  {[]keyring.Key{key(t, 4, 0, false), key(t, 3, 1, false), ours[2], ours[3]}, 4, "3+ "},
		"another of one number": {[]keyring.Key{key(t, 3, 2, true), ours[3]}, 2, "4 3+ 3+ "},
		"nothing in common":     {[]keyring.Key{key(t, 9, 0, true)}, 0, "4 3+ 3+ 2+ "},
	} {
		theirs := hello(t, row.theirs...)
		secret, ok := admission.Common(ours, theirs)
		if ok != (row.common > 0) || ok && secret.KeyNumber != row.common {
			t.Errorf("%s: Common = %v, %v; want key %d (0 means none)", name, secret, ok, row.common)
		}

		gift := ""
		for _, g := range admission.Missing(ours, theirs) {
			k, err := g.Key(cluster)
			if err != nil {
				t.Fatal(err)
			}
			gift += fmt.Sprint(k.Secret.KeyNumber) + map[bool]string{true: "+ ", false: " "}[k.InUse]
		}
		if gift != row.gift {
			t.Errorf("%s: Missing = %q, want %q", name, gift, row.gift)
		}
	}
}

// A proof is valid only for the transcript, the side and the secret that it was made for.
func TestProof(t *testing.T) {
	secret, other := key(t, 2, 0, true).Secret, key(t, 2, 1, true).Secret
	p := transcript().Prove(secret, admission.Dialer)
	if !transcript().Verify(secret, admission.Dialer, p) {
		t.Error("Verify rejected a valid proof")
	}
	if transcript().Verify(secret, admission.Accepter, p) || transcript().Verify(other, admission.Dialer, p) {
		t.Error("Verify accepted the proof for the wrong side or the wrong secret")
	}

	for i, change := range []func(*admission.Transcript){
		func(x *admission.Transcript) { x.Dialer[0]++ },
		func(x *admission.Transcript) { x.Accepter[0]++ },
		func(x *admission.Transcript) { x.DialerHello = []byte("c") },
		func(x *admission.Transcript) { x.AccepterHello = []byte("c") },
		func(x *admission.Transcript) { x.DialerHello, x.AccepterHello = []byte("ab"), nil },
	} {
		x := transcript()
		if change(&x); x.Verify(secret, admission.Dialer, p) {
			t.Errorf("Verify accepted the proof for modified transcript %d", i)
		}
	}
}

func TestReadFrameIsBounded(t *testing.T) {
	for name, row := range map[string]struct {
		data string
		want error
	}{
		"nothing":   {"", io.EOF},
		"no length": {"\x00\x00", io.ErrUnexpectedEOF},
		"empty":     {"\x00\x00\x00\x00", admission.ErrMessage},
		"too long":  {"\x00\x20\x00\x01x", admission.ErrMessage},
		"cut off":   {"\x00\x0f\x00\x00xyz", io.ErrUnexpectedEOF},
	} {
		if _, err := admission.ReadFrame(strings.NewReader(row.data)); !errors.Is(err, row.want) {
			t.Errorf("%s: ReadFrame = %v, want %v", name, err, row.want)
		}
	}
}

func FuzzHandOver(f *testing.F) {
	for name, frame := range frames(f) {
		if name == "hello" || name == "proof" || name == "gift" {
			f.Add(frame[4:])
		}
	}
	f.Fuzz(func(t *testing.T, frame []byte) {
		fuzz[admission.Hello](t, frame)
		fuzz[admission.Proof](t, frame)
		fuzz[admission.KeyUpdate](t, frame)
	})
}

// fuzz parses a frame as M. If that succeeds, the message must survive a round trip.
func fuzz[M admission.Hello | admission.Proof | admission.KeyUpdate](t *testing.T, frame []byte) {
	m, err := admission.Parse[M](frame)
	if err != nil {
		if !errors.Is(err, admission.ErrMessage) && !errors.Is(err, admission.ErrVersion) {
			t.Errorf("Parse = %v, want ErrMessage or ErrVersion", err)
		}
		return
	}

	if g, ok := any(m).(admission.KeyUpdate); ok {
		for _, k := range g.Keys {
			k.Key(cluster)
		}
	}

	wire, err := admission.Append(nil, m)
	if err != nil {
		return // the canonical encoding exceeds the size limit
	}
	if n := binary.BigEndian.Uint32(wire); int(n) != len(wire)-4 {
		t.Errorf("the length prefix is %d, want %d", n, len(wire)-4)
	}

	again, err := admission.Parse[M](wire[4:])
	if err != nil || fmt.Sprintf("%#v", again) != fmt.Sprintf("%#v", m) {
		t.Errorf("round trip = %#v, %v; want %#v", again, err, m)
	}
}

func FuzzReadFrame(f *testing.F) {
	for _, frame := range frames(f) {
		f.Add(frame)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		frame, err := admission.ReadFrame(bytes.NewReader(data))
		if err != nil {
			return
		}
		if len(frame) == 0 || len(frame) > admission.MaxFrame {
			t.Errorf("the frame has %d bytes, want 1 to %d", len(frame), admission.MaxFrame)
		} else if want := data[4 : 4+len(frame)]; !bytes.Equal(frame, want) {
			t.Errorf("ReadFrame = %x, want %x", frame, want)
		}
	})
}

func FuzzBroadcast(f *testing.F) {
	f.Add(frames(f)["hint"])
	f.Add(frames(f)["removal"])
	f.Fuzz(func(t *testing.T, wire []byte) {
		r, err := admission.ParseBroadcast(cluster, wire)
		switch {
		case err != nil:
		case r.Hint != nil && !bytes.Equal(r.Hint.Encode(), wire):
			t.Errorf("re-encoded hint = %x, want %x", r.Hint.Encode(), wire)
		case r.Removal != nil && !bytes.Equal(admission.EncodeRemoval(*r.Removal), wire):
			t.Errorf("re-encoded removal = %x, want %x", admission.EncodeRemoval(*r.Removal), wire)
		}
	})
}

// keysDownTo1 returns the keys with the numbers newest to 1.
func keysDownTo1(t testing.TB, newest uint32) (keys []keyring.Key) {
	for number := newest; number > 0; number-- {
		keys = append(keys, key(t, number, byte(number>>8), true))
	}
	return keys
}

func TestLongHistoryFitsIntoFrames(t *testing.T) {
	keys := keysDownTo1(t, keyring.AcceptedAge+1)
	ours, behind := hello(t), hello(t, keys[len(keys)-1])
	ours.List(keys)
	behind.KeepsAll = true

	frame, err := admission.Append(nil, ours)
	if err != nil {
		t.Fatal(err)
	}
	parsed, err := admission.Parse[admission.Hello](frame[4:])
	if common, _ := admission.Common(keys[len(keys)-1:], parsed); err != nil || common.KeyNumber != 1 || len(parsed.Keys) != 64 {
		t.Errorf("the Hello has %d keys under key 3, and key %d in common (%v), want 64 and key 1", len(parsed.Keys), common.KeyNumber, err)
	}

	update := admission.KeyUpdate{
		Keys: admission.Missing(keys, behind), Removals: slices.Repeat([][]byte{make([]byte, removal.MaxWire)}, removal.MaxStatements),
		Roll: slices.Repeat([]keyring.Entry{{First: 1 << 31, Last: 1 << 31}}, keyring.MaxRoll), Absent: make([]identity.NodeID, keyring.MaxRoll),
	}
	if frame, err = admission.Append(nil, update); err != nil {
		t.Fatal(err)
	}
	if back, err := admission.Parse[admission.KeyUpdate](frame[4:]); err != nil || len(back.Keys) != keyring.AcceptedAge {
		t.Errorf("the largest update has %d keys (%v), want %d", len(back.Keys), err, keyring.AcceptedAge)
	}
}

// Release 0.12.0 reads only 64 keys of a Hello and 2048 entries of a roll, and takes only keys up to eight ahead.
func TestHostWithoutKeepsAllGetsWhatItCanRead(t *testing.T) {
	keys := keysDownTo1(t, 100)
	theirs, ours := hello(t, keys[99]), hello(t)
	ours.List(admission.ReadableBy(theirs, keys))
	if len(ours.Older) > 0 || ours.Keys[len(ours.Keys)-1].Number != 1 {
		t.Errorf("the response lists %+v and %d older keys, want it to end with key 1", ours.Keys, len(ours.Older))
	}
	if missing := admission.Missing(keys, theirs); len(missing) != keyring.RecentAge {
		t.Errorf("it is sent %d keys, want %d", len(missing), keyring.RecentAge)
	}
	if roll := admission.RollFor(theirs, make([]keyring.Entry, keyring.MaxRoll)); len(roll) != 2048 {
		t.Errorf("it is sent a roll of %d, want 2048", len(roll))
	}

	ours.List(admission.ReadableBy(hello(t, key(t, 1, 9, true)), keys))
	if ours.Newest() != 100 {
		t.Errorf("without a common key, the response has key %d as the newest, want 100", ours.Newest())
	}
}
