package record

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"flag"
	"hash/crc32"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
)

var update = flag.Bool("update", false, "write testdata")

// records returns sample records for a running agent and for one that stopped cleanly.
func records() map[string]Record {
	running := Record{
		Device: "garage-zwave", Link: "/run/serialspan/zwave", InUse: true, Kicked: true,
		Session: session.ID{1, 2, 3}, Initial: line.Default(), Wanted: line.Settings{Baud: 9600, DataBits: 7, Parity: line.ParityEven, StopBits: line.StopTwo, Flow: line.FlowRTSCTS},
	}
	rest := running
	rest.Left = &Final{
		Use: &use.Saved{
			Session: session.ID{1, 2, 3}, End: []byte("end"), Born: 4, Owner: identity.NodeID{5, 6}, Device: "zwave", Hold: 7,
			Opening: "9600n81", Line: "300n81", Begun: true, Attempts: 8,
		},
		LinesOff: true, Closing: true,
		Terminal: pty.State{Opened: true, Fresh: true, Last: pty.Event{What: pty.LineChanged, Line: line.Default(), HangUpOnClose: true, LinesOff: true}},
		Totals:   use.Totals{Sent: 9, Received: 10, Resumed: 11, Gaps: 12, Lost: 13},
	}
	return map[string]Record{"running": running, "rest": rest}
}

func encoded(t testing.TB, r Record) []byte {
	t.Helper()
	b, err := r.encode()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// The record format must not change, because the process that reads it may be a different version.
func TestRecordGolden(t *testing.T) {
	for name, r := range records() {
		t.Run(name, func(t *testing.T) {
			path, have := filepath.Join("testdata", name+".hex"), encoded(t, r)
			if *update {
				if err := os.WriteFile(path, []byte(hex.EncodeToString(have)+"\n"), 0o644); err != nil {
					t.Fatal(err)
				}
			}

			text, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			want, err := hex.DecodeString(strings.TrimSpace(string(text)))
			if err != nil || !bytes.Equal(have, want) {
				t.Fatalf("encoded record:\ngot  %x\nwant %x (error %v)", have, want, err)
			}

			if back, err := parseRecord(want); err != nil || !reflect.DeepEqual(back, r) {
				t.Fatalf("parseRecord = %+v, %v, want %+v", back, err, r)
			}
		})
	}
}

func TestRecordUnknown(t *testing.T) {
	good := encoded(t, records()["rest"])
	edit := func(f func(b []byte) []byte) []byte { return f(bytes.Clone(good)) }
	for name, b := range map[string][]byte{
		"nothing":         nil,
		"something else":  []byte("#!/bin/sh\nexit 0\n# and more of it"),
		"newer version":   edit(func(b []byte) []byte { b[4]++; return b }),
		"cut short":       edit(func(b []byte) []byte { return b[:len(b)-1] }),
		"one bit changed": edit(func(b []byte) []byte { b[len(b)/2] ^= 1; return b }),
		"absurd length":   edit(func(b []byte) []byte { binary.BigEndian.PutUint32(b[5:], 1<<31); return b }),
		"torn: the head of one, the rest of another": append(encoded(t, records()["running"])[:64], good[64:]...),
	} {
		if r, err := parseRecord(b); !errors.Is(err, errUnknown) {
			t.Errorf("%s: parseRecord = %+v, %v, want errUnknown", name, r, err)
		}
	}
}

// Unknown fields, such as a newer version may add to the record, are ignored.
func TestRecordWithUnknownField(t *testing.T) {
	want := records()["rest"]
	b := append(encoded(t, want), "\x65later\xf5"...) // "later": true
	body := b[recordHeader:]
	body[0]++
	binary.BigEndian.PutUint32(b[5:], uint32(len(body)))
	binary.BigEndian.PutUint32(b[9:], crc32.Checksum(body, castagnoli))
	if r, err := parseRecord(b); err != nil || !reflect.DeepEqual(r, want) {
		t.Errorf("parseRecord = %+v, %v, want %+v", r, err, want)
	}
}

func TestRecordFile(t *testing.T) {
	f, err := NewMemory()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	if _, err := Read(f); !errors.Is(err, errUnknown) {
		t.Errorf("Read of an empty file = %v, want errUnknown", err)
	}
	for _, name := range []string{"running", "rest", "running"} {
		if err := records()[name].Write(f); err != nil {
			t.Fatal(err)
		}
		if r, err := Read(f); err != nil || !reflect.DeepEqual(r, records()[name]) {
			t.Errorf("%s: Read = %+v, %v, want the record just written", name, r, err)
		}
	}
}

// FuzzRecord checks that parseRecord never panics and that parsed records round-trip. It fixes up each input's
// length and checksum, since almost all inputs would otherwise be rejected.
func FuzzRecord(f *testing.F) {
	for _, r := range records() {
		f.Add(encoded(f, r))
	}

	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) >= recordHeader {
			binary.BigEndian.PutUint32(b[5:], uint32(len(b)-recordHeader))
			binary.BigEndian.PutUint32(b[9:], crc32.Checksum(b[recordHeader:], castagnoli))
		}

		r, err := parseRecord(b)
		if err != nil {
			if !errors.Is(err, errUnknown) {
				t.Fatal(err)
			}
			return
		}

		again := encoded(t, r)
		if back, err := parseRecord(again); err != nil || !bytes.Equal(encoded(t, back), again) {
			t.Fatalf("round trip changed %+v to %+v (error %v)", r, back, err)
		}
	})
}
