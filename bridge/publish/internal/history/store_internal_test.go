package history

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/session"
)

// loadHistory loads the batches into a new history of the given size.
func loadHistory(size int, batches ...[]byte) *Buffer {
	h := &Buffer{}
	h.Resize(size)
	loader := batchLoader{buffer: h}
	for _, batch := range batches {
		loader.load(batch)
	}
	return h
}

// storedText returns the bytes of a history, with "?" for a gap.
func storedText(t *testing.T, h *Buffer) (text string) {
	for records := h.records; len(records) > 0; {
		e, n, err := capture.Decode(records)
		if n == 0 || err != nil || !isStored(e) {
			t.Fatalf("records % x: %v", records, err)
		}
		if text, records = text+string(e.Data), records[n:]; e.Kind == capture.Gap {
			text += "?"
		}
	}
	return text
}

func goldenBatch(t testing.TB) []byte {
	text, err := os.ReadFile("testdata/history.hex")
	if err != nil {
		t.Fatal(err)
	}
	batch, err := hex.DecodeString(strings.Join(strings.Fields(string(text)), ""))
	if err != nil {
		t.Fatal(err)
	}
	return batch
}

func TestHistoryBatchGolden(t *testing.T) {
	run := pastRun{id: 0x0102030405060708, began: 0x1800000000000000, last: time.Second, end: 34}
	records := appendGap(capture.Append(nil, capture.Event{Kind: capture.FromDevice, At: time.Second, Data: []byte("ok")}), time.Second)
	if have := new(Store).batch(run, records); !bytes.Equal(have, goldenBatch(t)) {
		t.Errorf("encoded batch = %x, want testdata/history.hex", have)
	}
	if h := loadHistory(100, goldenBatch(t)); storedText(t, h) != "ok?" || !slices.Equal(h.past, []pastRun{run}) {
		t.Errorf("decoded %q with runs %+v, want %q with %+v", storedText(t, h), h.past, "ok?", run)
	}
}

// TestHistoryDamage checks that a missing or unreadable batch is loaded as a gap.
func TestHistoryDamage(t *testing.T) {
	var f Store
	var b [][]byte
	for _, text := range []string{"a", "b", "c"} {
		b = append(b, f.batch(pastRun{id: 1}, capture.Append(nil, capture.Event{Kind: capture.FromDevice, Data: []byte(text)})))
	}
	typed := slices.Clone(b[1])
	typed[batchHeader] = byte(capture.ToDevice)
	for name, middle := range map[string][]byte{"missing": nil, "cut": b[1][:len(b[1])-1], "newer": append([]byte{2}, b[1][1:]...), "of another kind": typed} {
		if have := storedText(t, loadHistory(100, b[0], middle, b[2])); have != "a?c" {
			t.Errorf("with a batch that is %s: loaded %q, want a?c", name, have)
		}
	}
}

// TestHistoryTimes checks that past runs stay in order even if the wall clock was wrong.
func TestHistoryTimes(t *testing.T) {
	const now, year = 56 * 8766 * time.Hour, 8766 * time.Hour
	for name, test := range map[string]struct {
		ago  [2]time.Duration // start times of two one-hour runs
		want string
	}{
		"right":                  {[2]time.Duration{9 * time.Hour, 3 * time.Hour}, "-9h0m0s -3h0m0s 0s"},
		"a second too far":       {[2]time.Duration{9 * time.Hour, time.Hour - time.Second}, "-9h0m0s -1h0m0s 0s"},
		"now is too early":       {[2]time.Duration{-10 * year, -11 * year}, "-2h0m0s? -1h0m0s? 0s"},
		"one was too early":      {[2]time.Duration{9 * time.Hour, 11 * year}, "-9h0m0s -1h0m0s? 0s"},
		"the same at each start": {[2]time.Duration{0, 0}, "-2h0m0s? -1h0m0s? 0s"},
	} {
		past := []pastRun{{began: int64(now - test.ago[0]), last: time.Hour}, {began: int64(now - test.ago[1]), last: time.Hour}}
		var have []string
		for _, run := range place(past, int64(now), 0) {
			have = append(have, fmt.Sprint(run.shift)+map[bool]string{true: "?"}[run.isGuessed])
		}
		if strings.Join(have, " ") != test.want {
			t.Errorf("%s: %v, want %s", name, have, test.want)
		}
	}
}

// TestHistoryClockIsSet checks that after the wall clock is set, the next write also corrects the timestamps of
// earlier bytes.
func TestHistoryClockIsSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := loadHistory(100)
		f := &Store{buffer: h, run: 1}
		h.Add(capture.Event{Kind: capture.FromDevice, Data: []byte("early")})
		batches := slices.Collect(f.source().New())
		if more := slices.Collect(f.source().New()); len(batches) != 1 || len(more) != 0 {
			t.Fatalf("got %d batches, then %d without a change, want 1 and 0", len(batches), len(more))
		}
		h.began = h.began.Add(time.Hour) // simulate a clock step
		read := loadHistory(100, append(batches, slices.Collect(f.source().New())...)...)
		if storedText(t, read) != "early" || len(read.past) != 1 || read.past[0].began != h.began.UnixNano() {
			t.Errorf("loaded %q with runs %+v, want early in one run with the corrected start", storedText(t, read), read.past)
		}
	})
}

// TestHistoryOutrunsItsFile checks that bytes evicted from the buffer before they are saved appear as a gap in the
// file.
func TestHistoryOutrunsItsFile(t *testing.T) {
	h := loadHistory(40)
	f := &Store{buffer: h, run: 1}
	var batches [][]byte
	for _, minute := range []string{"a", "bcdef"} {
		for _, b := range []byte(minute) {
			h.Add(capture.Event{Kind: capture.FromDevice, Data: []byte{b}})
		}
		batches = slices.AppendSeq(batches, f.source().New())
	}
	if have := storedText(t, loadHistory(100, batches...)); have != "a?ef" {
		t.Errorf("loaded %q, want a?ef", have)
	}
}

// TestHistoryGathersBytes checks that single bytes from a UART are merged into larger records. A header per byte
// would wear out flash storage.
func TestHistoryGathersBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, text := loadHistory(1<<20), strings.Repeat("$GPRMC,123519,A\r\n", 60)
		for _, b := range []byte(text) {
			h.Add(capture.Event{Kind: capture.FromDevice, Data: []byte{b}})
			time.Sleep(time.Millisecond)
		}
		batches := slices.Collect((&Store{buffer: h, run: 1}).source().New())
		read := loadHistory(1<<20, batches...)
		if size := len(bytes.Join(batches, nil)); size > 2*len(text) || storedText(t, read) != text {
			t.Errorf("%d bytes are stored in %d and loaded as %q, want the same text in at most twice the size", len(text), size, storedText(t, read))
		}
		if early := time.Duration(len(text))*time.Millisecond - read.past[0].last; early > coalesceTime {
			t.Errorf("the last byte is %v early", early)
		}
	})
}

// FuzzHistoryFile checks that any file loads as a history of bounded size with ordered timestamps, which can be
// saved again.
func FuzzHistoryFile(f *testing.F) {
	f.Add(goldenBatch(f), goldenBatch(f)[:30])
	f.Add([]byte("\x01runrunru\x00\x00\x00\x01\x80\x00\x00\x00\x00\x00\x00\x00\x01\x00\x7f\xff\xff\xff\xff\xff\xff\x00\x00"), goldenBatch(f))
	f.Fuzz(func(t *testing.T, first, second []byte) {
		const size = 200
		h := loadHistory(size, first, second, first)
		if len(h.records) > size {
			t.Fatalf("history has %d bytes, want at most %d", len(h.records), size)
		}
		_, _, runs := h.find(session.MaxSince)
		for i, run := range h.past {
			if run.end <= h.start || runs[i].end > runs[i+1].end || runs[i].shift > runs[i+1].shift {
				t.Fatalf("runs %+v are placed as %+v, want them in order and within the buffer", h.past, runs)
			}
		}
		file := &Store{buffer: h, run: 1}
		if again := loadHistory(size, slices.Collect(file.source().All())...); storedText(t, again) != storedText(t, h) {
			t.Fatalf("%q is stored as %q", storedText(t, h), storedText(t, again))
		}
	})
}
