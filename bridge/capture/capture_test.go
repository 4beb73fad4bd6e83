package capture_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"os"
	"reflect"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/line"
)

var all = []capture.Event{
	{At: 1, Kind: capture.FromDevice, Data: []byte{0x01, 0x03, 0xff}},
	{At: time.Millisecond, Kind: capture.ToDevice, Data: []byte{0x06}},
	{At: time.Second, Kind: capture.Line, Text: "9600e71/rtscts"},
	{At: time.Second, Kind: capture.Modem, Mask: line.CTS | line.DSR, On: line.CTS},
	{At: 2 * time.Second, Kind: capture.Gap, Direction: capture.FromDevice, Lost: 1 << 40, Unknown: true},
	{At: 3 * time.Second, Kind: capture.Purge, Bits: 3},
	{At: time.Hour, Kind: capture.Port, Text: "unplugged"},
	{At: time.Hour, Kind: capture.Port, Open: true},
	{At: 100 * time.Hour, Kind: capture.Note, Text: "hello"},
	{At: 101 * time.Hour, Kind: capture.Live},
}

// TestGolden fails when the format of files or records changes.
func TestGolden(t *testing.T) {
	var file bytes.Buffer
	w, err := capture.NewWriter(&file)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range all {
		if err := w.Write(e); err != nil {
			t.Fatal(err)
		}
	}

	const path = "testdata/all.hex"
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	want, err := hex.DecodeString(string(bytes.TrimSpace(text)))
	if err != nil || !bytes.Equal(file.Bytes(), want) {
		t.Fatalf("capture file:\ngot  %x\nwant %x (error %v)", file.Bytes(), want, err)
	}
}

// A record of an unknown kind, as a newer version may write, decodes without its payload so that it can be
// skipped.
func TestDecodeUnknownKind(t *testing.T) {
	record := capture.Append(nil, all[0])
	record[0] = 99
	if e, size, err := capture.Decode(record); err != nil || size != len(record) || !reflect.DeepEqual(e, capture.Event{At: all[0].At, Kind: 99}) {
		t.Errorf("Decode = %+v, %d, %v, want an empty event of kind 99 and size %d", e, size, err, len(record))
	}
}

func FuzzDecode(f *testing.F) {
	for _, e := range all {
		f.Add(capture.Append(nil, e))
	}

	f.Fuzz(func(t *testing.T, b []byte) {
		e, size, err := capture.Decode(b)
		if err != nil {
			if !errors.Is(err, capture.ErrFormat) {
				t.Fatal(err)
			}
			return
		}
		if size == 0 || e.Kind == 0 || e.Kind > capture.Live {
			return
		}

		again, _, err := capture.Decode(capture.Append(nil, e))
		if err != nil || !reflect.DeepEqual(again, e) {
			t.Fatalf("round trip = %+v, %v, want %+v", again, err, e)
		}
	})
}
