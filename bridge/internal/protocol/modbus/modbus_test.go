package modbus_test

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
)

const ms = time.Millisecond

func raw(text string) []byte {
	b, err := hex.DecodeString(strings.ReplaceAll(text, " ", ""))
	if err != nil {
		panic(err)
	}
	return b
}

func frame(text string) []byte { return modbus.Seal(raw(text)) }

// exchanges holds a sample request and response for each Modbus function.
var exchanges = []struct {
	request, answer string
	isRead          bool
}{
	{"11 01 0013 000a", "11 01 02 cd01", true},
	{"11 02 00c4 0008", "11 02 01 ac", true},
	{"9d 03 006b 0002", "9d 03 04 022b 0064", true},
	{"11 04 0008 0001", "11 04 02 000a", true},
	{"11 05 00ac ff00", "11 05 00ac ff00", false},
	{"11 06 ea60 0003", "11 86 05", false},
	{"11 07", "11 07 6d", true},
	{"11 08 0000 a537 0102", "11 08 0000 a537 0102", false},
	{"11 0b", "11 0b ffff 0108", true},
	{"11 0c", "11 0c 08 0000 0108 0121 2000", true},
	{"11 0f 0013 000a 02 cd01", "11 0f 0013 000a", false},
	{"11 10 0001 0002 04 000a 0102", "11 10 0001 0002", false},
	{"11 11", "11 11 02 2aff", true},
	{"11 14 07 06 0004 0001 0001", "11 14 04 03 06 0dfe", true},
	{"11 15 09 06 0004 0007 0001 06af", "11 15 09 06 0004 0007 0001 06af", false},
	{"11 16 0004 00f2 0025", "11 16 0004 00f2 0025", false},
	{"11 17 0003 0001 000e 0001 02 00ff", "11 17 02 00fe", false},
	{"11 18 04de", "11 18 0004 0001 01b8", true},
	{"11 2b 0e 01 00", "11 2b 0e 01 01 00 00 01 00 02 4142", true},
	{"11 2b 0d 01 00", "11 2b 0d 00", false},
	{"11 41 0102 03", "11 41 09", false},
	{"11 03 0000 0001 11 06 0000 0001", "11 03 02 0000", false},
}

// A request with an embedded write must not be classified as a read, because a unit that scans its input for
// frames could execute the write.
func TestReadHidesNoWrite(t *testing.T) {
	// Each sub-request of function 20 starts with 06, which is also the function code for "write register".
	var write, inParts []byte
	for i := range 1 << 16 { // find a write whose CRC is a valid record length
		if write = frame(fmt.Sprintf("01 06 %04x 0003", i)); write[6] == 0 && write[7] < 0x7c {
			inParts = slices.Concat(raw("09 14 0e 06 0001 0001 00"), write)
			break
		}
	}

	for name, request := range map[string][]byte{
		"a write as the payload":        modbus.Seal(slices.Concat(raw("09 14 08"), write)),
		"a write in well-formed parts":  modbus.Seal(inParts),
		"a vendor's function in a part": modbus.Seal(slices.Concat(raw("09 14 07 06"), frame("01 41"), raw("0001"))),
		"Modbus ASCII as the payload":   modbus.Seal(append(raw("09 14 15"), ":010600010001F7\r\n    "...)),
		"no part":                       frame("09 14 00"),
		"a write after a read":          modbus.Seal(slices.Concat(frame("09 03 0000 0001"), write)),
		"a write after 43/14":           modbus.Seal(slices.Concat(raw("09 2b 0e 01 00"), write)),
		"a write after function 17":     modbus.Seal(slices.Concat(raw("09 11"), write)),
	} {
		if !modbus.IsFrame(request) || modbus.IsRead(request) {
			t.Errorf("%s: % x is invalid or classified as a read, want a valid frame that is not a read", name, request)
		}
	}
}

func TestCRC(t *testing.T) {
	if got := frame("01 03 0000 000a"); !bytes.Equal(got, raw("01 03 0000 000a c5cd")) {
		t.Errorf("sealed frame = % x, want the CRC c5 cd", got)
	}
}

// split feeds the pieces to a Splitter with the given pause between them, then runs its remaining deadlines.
func split(pause time.Duration, pieces ...[]byte) (requests [][]byte, dropped int) {
	var s modbus.Splitter
	now := time.Hour
	take := func(p []byte) {
		some, n := s.Split(now, p)
		requests, dropped = append(requests, some...), dropped+n
	}
	for _, p := range pieces {
		now += pause
		take(p)
	}
	for at, ok := s.Deadline(); ok; at, ok = s.Deadline() {
		now = at
		take(nil)
	}
	return requests, dropped
}

func TestEachFunctionInAnyPieces(t *testing.T) {
	for _, e := range exchanges {
		request, answer := frame(e.request), frame(e.answer)
		if modbus.IsRead(request) != e.isRead {
			t.Errorf("%s: IsRead = %v, want %v", e.request, !e.isRead, e.isRead)
		}

		for size := 1; size <= len(request); size++ {
			if got, dropped := split(ms, slices.Collect(slices.Chunk(request, size))...); len(got) != 1 || !bytes.Equal(got[0], request) || dropped > 0 {
				t.Errorf("%s in pieces of %d: got % x with %d bytes dropped, want just the request", e.request, size, got, dropped)
			}

			for _, echo := range []bool{false, true} {
				b := newBus(modbus.Config{Baud: 9600, Echo: echo})
				b.add("a", 1, request)
				heard := append([]byte{0}, answer...)
				if echo {
					heard = slices.Concat(request, heard)
				}
				for p := range slices.Chunk(heard, size) {
					b.hear(16*ms, p)
				}
				if b.pass(20 * ms); !bytes.Equal(b.answer, answer) {
					t.Errorf("pieces of %d, echo %v: response = % x, want %s; events: %v", size, echo, b.answer, e.answer, b.events)
				}
			}
		}
	}
}

func TestSplitterResynchronises(t *testing.T) {
	read, own := frame("01 03 0000 0001"), frame("01 41 07")
	zero := read
	for address := byte(1); zero[7] != 0; address++ {
		zero = modbus.Seal([]byte{1, 3, 0, address, 0, 1})
	}

	for name, c := range map[string]struct {
		pieces, want [][]byte
		dropped      int
	}{
		"three at once":         {[][]byte{slices.Concat(read, read, own)}, [][]byte{read, read, own}, 0},
		"noise in front":        {[][]byte{slices.Concat(raw("00 10"), read)}, [][]byte{read}, 2},
		"half a request before": {[][]byte{read[:5], own, read}, [][]byte{own, read}, 5},
		"a slow writer":         {[][]byte{read[:5], read[5:]}, [][]byte{read}, 0},
		"a last byte of 0":      {[][]byte{zero[:7], zero[7:]}, [][]byte{zero}, 0},
		"wrong CRC":             {[][]byte{raw("01 03 0000 0001 0000")}, nil, 8},
		"text":                  {[][]byte{bytes.Repeat([]byte("hello"), 1000), read}, [][]byte{read}, 5000},
	} {
		if got, dropped := split(50*ms, c.pieces...); !slices.EqualFunc(got, c.want, bytes.Equal) || dropped != c.dropped {
			t.Errorf("%s: got % x with %d bytes dropped, want % x with %d", name, got, dropped, c.want, c.dropped)
		}
	}
}

func TestTCP(t *testing.T) {
	request := raw("1234 0000 0006 01 03 0000 000a")
	for n := range len(request) {
		if _, _, size, err := modbus.ParseTCP(request[:n]); size != 0 || err != nil {
			t.Errorf("ParseTCP of the first %d bytes: size %d, error %v, want 0 and nil", n, size, err)
		}
	}

	id, rtu, size, err := modbus.ParseTCP(append(request, 0xff))
	if id != 0x1234 {
		t.Errorf("transaction ID = %#x, want 0x1234", id)
	}
	if want := frame("01 03 0000 000a"); !bytes.Equal(rtu, want) {
		t.Errorf("RTU frame = % x, want % x", rtu, want)
	}
	if size != len(request) || err != nil {
		t.Errorf("ParseTCP: size %d, error %v, want %d and nil", size, err, len(request))
	}

	if got := modbus.TCP(id, modbus.Exception(rtu, modbus.NoAnswer)); !bytes.Equal(got, raw("1234 0000 0003 01 83 0b")) {
		t.Errorf("exception = % x, want 12 34 00 00 00 03 01 83 0b", got)
	}

	for _, wrong := range []string{"0001 0001 0006", "0001 0000 0001", "0001 0000 00ff", "01 03 0000 0100"} {
		if _, _, _, err := modbus.ParseTCP(raw(wrong)); err == nil {
			t.Errorf("ParseTCP accepted the invalid header %s", wrong)
		}
	}
}

func TestDescribe(t *testing.T) {
	for _, c := range [][2]string{
		{modbus.DescribeRequest(frame("9d 03 006b 0002")), "unit 157: read holding registers, 2 at 107"},
		{modbus.DescribeRequest(frame("01 10 0001 0002 04 000a 0102")), "unit 1: write registers at 1: 10 258"},
		{modbus.DescribeRequest(frame("01 41 0102")), "unit 1: function 65 01 02"},
		{modbus.DescribeResponse(frame("01 03 04 022b 0064")), "values 555 100"},
		{modbus.DescribeResponse(frame("01 83 02")), "exception 02 illegal data address"},
	} {
		if c[0] != c[1] {
			t.Errorf("description = %q, want %q", c[0], c[1])
		}
	}
}

// FuzzFrames feeds arbitrary bytes to the decoders for RTU requests, TCP requests and bus responses.
func FuzzFrames(f *testing.F) {
	for _, e := range exchanges {
		f.Add(raw(e.request), frame(e.answer), uint8(3))
		f.Add(raw(e.answer), modbus.TCP(1, frame(e.request)), uint8(200))
	}

	f.Fuzz(func(t *testing.T, body, stream []byte, piece uint8) {
		pieces := slices.Collect(slices.Chunk(stream, int(piece)+1))
		requests, total := split(time.Duration(piece%8)*ms, pieces...)
		for _, r := range requests {
			if total += len(r); !modbus.IsFrame(r) || !bytes.Contains(stream, r) {
				t.Fatalf("request % x is not a valid frame from the input", r)
			}
		}
		if total != len(stream) {
			t.Fatalf("%d of %d bytes are requests or dropped", total, len(stream))
		}

		if id, r, size, _ := modbus.ParseTCP(stream); size > 0 && (!modbus.IsFrame(r) || !bytes.Equal(modbus.TCP(id, r), stream[:size])) {
			t.Fatalf("TCP request % x is invalid or does not encode back to the input", r)
		}

		request := modbus.Seal(slices.Clone(body))
		if !modbus.IsFrame(request) {
			return
		}
		_, _, _ = modbus.DescribeRequest(request), modbus.DescribeResponse(request), modbus.IsRead(request)

		b := newBus(modbus.Config{Baud: 9600, Echo: piece%2 == 0})
		b.add("a", 1, request)
		for _, p := range pieces {
			b.hear(time.Duration(piece)*ms/4, p)
		}
		b.pass(time.Minute)

		if len(b.events) != 2 {
			t.Fatalf("events = %v, want 2", b.events)
		}
		a := b.answer
		if a == nil {
			return
		}
		if !modbus.IsFrame(a) || !bytes.Contains(stream, a) {
			t.Fatalf("response % x is not a valid frame from the input", a)
		}
		hasWildcardUnit := slices.ContainsFunc([]byte{a[0], request[0]}, func(unit byte) bool { return unit == 0 || unit == 255 })
		if a[0] != request[0] && !hasWildcardUnit {
			t.Fatalf("response % x is from unit %d, want %d", a, a[0], request[0])
		}
		if a[1]|0x80 != request[1]|0x80 {
			t.Fatalf("response % x has function %d, want %d or its exception", a, a[1], request[1])
		}
	})
}
