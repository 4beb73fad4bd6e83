package view

import (
	"bytes"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/line"
)

func TestMonitor(t *testing.T) {
	events := []capture.Event{
		{Kind: capture.Line, Text: "115200n81"},
		{Kind: capture.ToDevice, At: 1500 * time.Millisecond, Data: []byte("PING\r\n")},
		{Kind: capture.FromDevice, At: 1501250 * time.Microsecond, Data: []byte("\x01\x03\x00PONG from a stick\xff")},
		{Kind: capture.Modem, At: 2 * time.Second, Mask: line.DTR | line.RTS, On: line.RTS},
		{Kind: capture.Gap, At: 3 * time.Second, Direction: capture.FromDevice, Lost: 1500},
		{Kind: capture.Gap, At: 3 * time.Second, Direction: capture.ToDevice, Unknown: true},
		{Kind: capture.Gap, At: 3 * time.Second, Direction: capture.ToDevice, Unknown: true, Lost: 7},
		{Kind: capture.Purge, At: 4 * time.Second, Bits: 3},
		{Kind: capture.Port, At: 5 * time.Second, Text: "unplugged"},
		{Kind: capture.Port, At: 6 * time.Second, Open: true},
		{Kind: capture.Kind(200), At: 6 * time.Second},
		{Kind: capture.Note, At: 123456 * time.Second, Text: "in use by: \x1b[31mserver"},
	}
	const rest = "" +
		"    2.000000 - modem on: rts; off: dtr\n" +
		"    3.000000 - gap in data from the device: 1.5 kB\n" +
		"    3.000000 - gap in data to the device: size unknown\n" +
		"    3.000000 - gap in data to the device: at least 7 B\n" +
		"    4.000000 - purged data in both directions\n" +
		"    5.000000 - device unavailable: unplugged\n" +
		"    6.000000 - device available\n" +
		"123456.000000 - in use by: \\x1b[31mserver\n"

	for _, test := range []struct {
		hex  bool
		want string
	}{
		{false, "    0.000000 - line 115200n81\n" +
			`    1.500000 > PING\r\n` + "\n" +
			`    1.501250 < \x01\x03\x00PONG from a stick\xff` + "\n" + rest},
		{true, "    0.000000 - line 115200n81\n" +
			"    1.500000 > 50 49 4e 47 0d 0a                                PING..\n" +
			"    1.501250 < 01 03 00 50 4f 4e 47 20 66 72 6f 6d 20 61 20 73  ...PONG from a s\n" +
			"    1.501250 < 74 69 63 6b ff                                   tick.\n" + rest},
	} {
		var out bytes.Buffer
		print := Records(&out, test.hex, SinceBegin)
		for _, e := range events {
			if err := print(e); err != nil {
				t.Fatal(err)
			}
		}
		if out.String() != test.want {
			t.Errorf("hexadecimal %v: have\n%s\nwant\n%s", test.hex, &out, test.want)
		}
	}
}

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }
