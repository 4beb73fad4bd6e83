package session_test

import (
	"bytes"
	"encoding/hex"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// fullEnd returns an End whose saved state uses every field.
func fullEnd(t testing.TB) *session.End {
	end := session.NewEnd(1000)
	end.SetMaxStale(time.Second)
	write := func(now time.Duration, text string) {
		t.Helper()
		if n := end.Write(now, []byte(text)); n != len(text) {
			t.Fatalf("%d of %d bytes taken", n, len(text))
		}
	}

	write(0, "acknowledged")
	if err := end.Connect(0, 0, 1000); err != nil {
		t.Fatal(err)
	}
	end.Output(0, nil)

	for _, text := range []string{
		"04 0008 000000000000000c",            // ACK 12
		"03 000d 0000000000000000 68656c6c6f", // DATA at 0
		"03 000b 0000000000000005 21 21 21",   // DATA at 5
	} {
		raw, err := hex.DecodeString(strings.ReplaceAll(text, " ", ""))
		if err != nil {
			t.Fatal(err)
		}
		f, n, err := session.Decode(raw)
		if err != nil || n != len(raw) {
			t.Fatalf("Decode: size %d, error %v, want %d and nil", n, err, len(raw))
		}
		if _, err := end.Input(0, f); err != nil {
			t.Fatal(err)
		}
	}
	end.Delivered(0, 5)

	write(time.Millisecond, "stale")
	if _, err := end.Control(session.Control{Kind: session.KindLine, Line: "9600n81"}); err != nil {
		t.Fatal(err)
	}

	end.Disconnect()
	if err := end.Connect(2*time.Second, 12, 1000); err != nil {
		t.Fatal(err)
	}
	write(2*time.Second, "fresh")
	end.Disconnect()
	return end
}

// TestSaveGolden checks that the saved state format is stable, since a newer version may restore it.
func TestSaveGolden(t *testing.T) {
	const path = "testdata/rest.hex"
	saved := fullEnd(t).Save()
	if *update {
		if err := os.WriteFile(path, []byte(hex.EncodeToString(saved)+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	want, err := hex.DecodeString(strings.TrimSpace(string(text)))
	if err != nil || !bytes.Equal(saved, want) {
		t.Fatalf("have %x\nwant %x (%v)", saved, want, err)
	}

	end, err := session.Restore(1000, want)
	if err != nil {
		t.Fatal(err)
	}
	if got := end.Next(); got != 5 {
		t.Errorf("Next = %d, want 5", got)
	}
	if got := end.Acknowledged(); got != 12 {
		t.Errorf("Acknowledged = %d, want 12", got)
	}
	if got := end.Sent(); got != 12+5+1+5 {
		t.Errorf("Sent = %d, want 23", got)
	}
	if got := end.Dropped(); got != 5 {
		t.Errorf("Dropped = %d, want 5", got)
	}
	if got := end.Undelivered(); got != 0 {
		t.Errorf("Undelivered = %d, want 0", got)
	}

	if err := end.Connect(3*time.Second, 12, 1000); err != nil {
		t.Fatal(err)
	}
	var types []session.Type
	for {
		out := end.Output(3*time.Second, nil)
		if len(out) == 0 {
			break
		}
		for len(out) > 0 {
			f, n, err := session.Decode(out)
			if err != nil {
				t.Fatal(err)
			}
			types, out = append(types, f.Type), out[n:]
		}
	}

	wantTypes := [4]session.Type{session.TypeAck, session.TypeSkip, session.TypeControl, session.TypeData}
	if len(types) != 4 || [4]session.Type(types) != wantTypes {
		t.Errorf("frames after the restore = %v, want ACK, SKIP, CONTROL and DATA", types)
	}
}

func TestRestoreRefuses(t *testing.T) {
	good := fullEnd(t).Save()
	for _, bad := range [][]byte{nil, {0xa0, 0}, good[:len(good)-1], append(bytes.Clone(good), 0), []byte("\xa1\x01\x20")} {
		if _, err := session.Restore(1000, bad); err == nil {
			t.Errorf("Restore accepted %x, want an error", bad)
		}
	}
}

// FuzzRestore checks that Restore does not panic, and that a restored End can be saved again and sends a finite
// number of valid frames.
func FuzzRestore(f *testing.F) {
	f.Add(fullEnd(f).Save())
	f.Add(session.NewEnd(0).Save())

	f.Fuzz(func(t *testing.T, saved []byte) {
		end, err := session.Restore(1000, saved)
		if err != nil {
			return
		}

		again, err := session.Restore(1000, end.Save())
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(end.Save(), again.Save()) {
			t.Fatalf("%x became %x", end.Save(), again.Save())
		}

		if err := end.Connect(time.Hour, end.Acknowledged(), 1000); err != nil {
			t.Fatal(err)
		}
		for range 100000 {
			out := end.Output(time.Hour, nil)
			if len(out) == 0 {
				return
			}
			for len(out) > 0 {
				frame, n, err := session.Decode(out)
				if err != nil || n == 0 {
					t.Fatalf("Output = %x, want valid frames: %v", out, err)
				}
				if frame.Type == session.TypeData && len(frame.Payload) <= 8 {
					t.Fatal("the End sent an empty DATA frame")
				}
				out = out[n:]
			}
		}
		t.Fatal("the End never stops sending")
	})
}
