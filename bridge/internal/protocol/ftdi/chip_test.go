package ftdi_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/serialspan/serialspan/bridge/internal/protocol/ftdi"
	"github.com/serialspan/serialspan/bridge/line"
)

// The chip is also tested in package attach, with a simulated driver, and under tests/, with the real Linux
// driver.

func message(tail []byte, words ...uint32) []byte {
	b := make([]byte, 40)
	for i, word := range words {
		binary.BigEndian.PutUint32(b[4*i:], word)
	}
	return append(append(b, tail...), make([]byte, max(0, 8-len(tail)))...)
}

func read(number uint32) []byte           { return message(nil, 1, number, 1, 1, 1, 0, 512) }
func unlink(number, target uint32) []byte { return message(nil, 2, number, 1, 0, 0, target) }
func write(number uint32, text string) []byte {
	return message(append(make([]byte, 8), text...), 1, number, 1, 0, 2, 0, uint32(len(text)))
}

func request(request byte, value, index uint16) []byte {
	return message([]byte{0x40, request, byte(value), byte(value >> 8), byte(index), byte(index >> 8)}, 1, 100, 1)
}

func input(t *testing.T, c *ftdi.Chip, messages ...[]byte) {
	t.Helper()
	if err := c.Input(time.Second, slices.Concat(messages...)); err != nil {
		t.Fatal(err)
	}
}

func events(c *ftdi.Chip) (all []ftdi.Event) {
	for e, ok := c.Next(); ok; e, ok = c.Next() {
		all = append(all, e)
		c.Done()
	}
	return all
}

func openChip(t *testing.T) *ftdi.Chip {
	c := ftdi.New(ftdi.NewIdentity("lab", "/lab"))
	c.Begin()
	input(t, c, read(1), read(2))
	events(c)
	return c
}

// baudFor returns the rate that the chip reports when a program asks Linux for rate.
func baudFor(t *testing.T, c *ftdi.Chip, rate uint32) uint32 {
	eighths := (24_000_000 + rate/2) / rate
	code := eighths>>3 | [8]uint32{0, 3, 2, 4, 1, 5, 6, 7}[eighths&7]<<14
	if special, is := map[uint32]uint32{1: 0, 0x4001: 1}[code]; is {
		code = special
	}
	input(t, c, request(3, uint16(code), uint16(code>>16)), request(2, 0, 0))
	c.Output()
	return events(c)[0].Line.Baud
}

func TestBaudRates(t *testing.T) {
	c := openChip(t)
	for _, rate := range []uint32{
		5, 45, 50, 56, 75, 100, 110, 134, 150, 200, 300, 1200, 9600, 10400, 31250, 57600, 62500, 74880, 100000, 115200, 230400, 250000, 460800, 921600, 1000000, 1500000, 1843200, 2000000, 3000000,
	} {
		if have := baudFor(t, c, rate); have != rate {
			t.Errorf("baud rate = %d, want %d", have, rate)
		}
	}

	var lost []uint32
	for rate := uint32(1); rate < 300; rate++ {
		if baudFor(t, c, rate) != rate {
			lost = append(lost, rate)
		}
	}
	if want := []uint32{3, 20, 26, 30, 60, 61, 89, 90, 91, 166, 172, 173, 174, 175, 176, 177, 178, 179, 180, 181, 182, 183}; !slices.Equal(lost, want) { // docs/reference/cable.md lists them
		t.Errorf("rates that were not preserved = %v, want %v", lost, want)
	}

	for rate := uint32(300); rate <= 3_000_000; rate += rate/97 + 1 {
		// Rates that map to the same divisor differ by at most one divisor step.
		if have := baudFor(t, c, rate); float64(max(have, rate))/float64(min(have, rate)) > 1.005+1.6*float64(rate)/24e6 {
			t.Errorf("baud rate = %d, want close to %d", have, rate)
		}
	}
}

func TestDescriptorsHaveOnlyTheName(t *testing.T) {
	for device, want := range map[string]string{
		"boiler@shed": "boiler", "zone=g\u00e4rten,kind=\"../\n": "zone-g-rten-kind--..--", strings.Repeat("x", 300): strings.Repeat("x", 63),
	} {
		identity := ftdi.NewIdentity(device, "/a")
		c := ftdi.New(identity)
		input(t, c, message([]byte{0x80, 6, 2, 3, 9, 4, 255, 0}, 1, 1, 1, 1, 0, 0, 255))
		out := c.Output()[48:]
		text := make([]uint16, len(out)/2-1)
		if _, err := binary.Decode(out[2:], binary.LittleEndian, text); err != nil || int(out[0]) != len(out) || string(utf16.Decode(text)) != want {
			t.Errorf("%q: product descriptor = % x, want %q", device, out, want)
		}
		if !regexp.MustCompile(`^usb-SerialSpan_`+want+`_[0-9A-F]{8}-if00-port0$`).MatchString(identity.Entry()) || identity == ftdi.NewIdentity(device, "/b") {
			t.Errorf("%q: by-id entry = %s, want %q and a serial number that depends on the path", device, identity.Entry(), want)
		}
	}
}

func TestUnlinkedWriteGetsNoReply(t *testing.T) {
	c := openChip(t)
	input(t, c, write(3, "taken"), write(4, "dropped"))
	c.Next()
	input(t, c, unlink(5, 3), unlink(6, 4))
	c.Output()
	if all := events(c); len(all) != 1 || string(all[0].Data) != "taken" || len(c.Output()) != 0 {
		t.Errorf("events = %+v, want only the first write, and no further reply", all)
	}
}

// The driver may resubmit one URB while it unlinks the other. That must not count as a new open.
func TestLateReadIsNoOpen(t *testing.T) {
	c := openChip(t)
	c.Receive([]byte("x"))
	input(t, c, unlink(3, 2), read(4), unlink(5, 4))
	if all := events(c); len(all) != 1 || all[0].Kind != ftdi.Closed {
		t.Errorf("events = %+v, want only Closed", all)
	}
}

func TestFiveDataBits(t *testing.T) {
	c := openChip(t)
	input(t, c, request(4, 2<<11, 0), request(2, 0, 0))
	if all := events(c); len(all) != 1 || all[0].Line.String() != "9600n51.5" {
		t.Errorf("events = %+v, want one with 9600n51.5", all)
	}
}

// avrdude begins its reset pulse with tcsetattr, TIOCMGET and TIOCMSET.
func TestOutputChangeAfterTIOCMGETIsReported(t *testing.T) {
	c := openChip(t)
	input(t, c, request(2, 0, 0), message([]byte{0xc0, 5, 0, 0, 0, 0, 2, 0}, 1, 3, 1, 1, 0, 0, 2), request(1, 0x0300, 0))
	if all := events(c); len(all) != 2 || all[1].Kind != ftdi.Driven {
		t.Errorf("events = %+v, want two, ending with Driven", all)
	}
}

// This is what "stty -ixon" sends on a tty without HUPCL. The flow control change must be reported.
func TestFlowChangeBeforeCloseIsReported(t *testing.T) {
	c := openChip(t)
	input(t, c, request(2, 0x1311, 0x0400), request(2, 0, 0), unlink(3, 1))
	if all := events(c); len(all) != 3 || all[0].Line.Flow != line.FlowXONXOFF || all[1].Line.String() != "9600n81" {
		t.Errorf("events = %+v, want three, starting with XON/XOFF on and then off", all)
	}
}

func TestBounds(t *testing.T) {
	for name, b := range map[string][]byte{
		"a huge transfer": message(nil, 1, 1, 1, 0, 2, 0, 1<<31), "a reply": message(nil, 3), "no direction": message(nil, 1, 1, 1, 2),
	} {
		if err := openChip(t).Input(0, b); !errors.Is(err, ftdi.ErrProtocol) {
			t.Errorf("%s: Input = %v, want ErrProtocol", name, err)
		}
	}

	c := openChip(t)
	for i := range uint32(10_000) {
		input(t, c, read(i), message([]byte{0xc0, 5}, 1, i, 1, 1, 0, 0, 2))
		c.Output()
	}
	for n := 0; !c.IsFull(); n++ {
		if input(t, c, request(1, 0x0101, 0)); n > 2000 {
			t.Fatal("the events are not bounded")
		}
	}
	for i := range 10_000 {
		c.ReportInputs(line.ModemLines(i) << 2)
	}

	if saved, err := c.Save(); err != nil || len(saved) > 200_000 {
		t.Errorf("Save = %d bytes, %v, want at most 200000", len(saved), err)
	}
}

// FuzzInput checks that a chip replies the same whether or not it is saved and restored in the middle of its
// input.
func FuzzInput(f *testing.F) {
	f.Add(slices.Concat(request(0, 0, 0), read(1), read(2), request(1, 0x0303, 0), request(4, 0x4207, 0), request(3, 0x4138, 0), write(3, "text"),
		request(2, 0, 0), request(1, 0x0300, 0), unlink(4, 1)), uint16(333))
	f.Add(message([]byte{0x80, 6, 0, 2, 0, 0, 9, 0}, 1, 1, 1, 1, 0, 0, 9), uint16(5))

	f.Fuzz(func(t *testing.T, b []byte, at uint16) {
		b = b[:min(len(b), 48_000)]
		identity, cut := ftdi.NewIdentity("lab", "/lab"), min(int(at), len(b))
		whole, first := ftdi.New(identity), ftdi.New(identity)
		if whole.Input(0, b) != nil {
			return
		}

		input := first.Input(0, b[:cut])
		out := bytes.Clone(first.Output())
		saved, err := first.Save()
		second, restore := ftdi.Restore(identity, saved)
		if err = errors.Join(input, err, restore); err != nil {
			t.Fatal(err)
		}
		if err := second.Input(0, b[cut:]); err != nil {
			t.Fatal(err)
		}

		for _, c := range []*ftdi.Chip{whole, second} {
			c.Receive(b)
			for _, e := range events(c) {
				if e.Kind == ftdi.LineSet && e.Line.Check() != nil {
					t.Errorf("event has invalid line settings %+v", e.Line)
				}
			}
		}
		if want := whole.Output(); !bytes.Equal(append(out, second.Output()...), want) || len(want) > 7*len(b) {
			t.Errorf("the replies differ, or have %d bytes for %d", len(want), len(b))
		}

		if c, err := ftdi.Restore(identity, b); err == nil {
			c.Receive(b)
			events(c)
		}
	})
}
