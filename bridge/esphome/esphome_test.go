package esphome_test

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/flynn/noise"
	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/bridge/esphome"
	"github.com/serialspan/serialspan/bridge/line"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var update = flag.Bool("update", false, "write testdata")

var key = bytes.Repeat([]byte{7}, esphome.KeySize)

func meter() esphome.Device {
	return esphome.Device{
		Name: "garage-meter", MAC: [6]byte{2, 0xab, 0xcd, 1, 2, 3}, Title: "Meter in the garage", Maker: "FTDI", Model: "FT232R", Version: "0.1.0",
		Port: "meter", Outputs: line.ModemOutputs,
		Entities: []esphome.Entity{
			{Kind: esphome.EntityBinary, ID: "connected", Name: "Connected", Class: "connectivity"},
			{Kind: esphome.EntityNumber, ID: "round_trip", Name: "Round trip", Unit: "ms", Class: "duration", Decimals: 1},
			{Kind: esphome.EntityText, ID: "link", Name: "Link"},
			{Kind: esphome.EntityButton, ID: "reset", Name: "Reset", Class: "restart"},
		},
	}
}

func stick() esphome.Device {
	return esphome.Device{Name: "garage-zwave", MAC: [6]byte{2, 1, 1, 1, 1, 1}, Title: "Z-Wave", Maker: "Aeotec", Model: "Z-Stick 7", IsZWave: true}
}

// text builds an unencrypted message of the given type. fields is its protobuf body in hex.
func text(t testing.TB, number int, fields string) []byte {
	t.Helper()
	body, err := hex.DecodeString(strings.ReplaceAll(fields, " ", ""))
	if err != nil {
		t.Fatal(err)
	}
	out := binary.AppendUvarint([]byte{0}, uint64(len(body)))
	return append(binary.AppendUvarint(out, uint64(number)), body...)
}

// kinds returns the Kind of each request.
func kinds(requests []esphome.Request) (out []esphome.Kind) {
	for _, r := range requests {
		out = append(out, r.Kind)
	}
	return out
}

func wantKinds(t testing.TB, have []esphome.Request, want ...esphome.Kind) {
	t.Helper()
	if !reflect.DeepEqual(kinds(have), want) {
		t.Errorf("requests %v, want %v: %+v", kinds(have), want, have)
	}
}

// wantOutput fails the test unless the client's output is exactly these messages.
func wantOutput(t testing.TB, c *esphome.Client, want ...[]byte) {
	t.Helper()
	if have := c.Output(); !bytes.Equal(have, bytes.Join(want, nil)) {
		t.Errorf("output\n%x\nwant\n%x", have, bytes.Join(want, nil))
	}
}

// The device description must not change, because Home Assistant's stored entries depend on it.
func TestGolden(t *testing.T) {
	s := esphome.NewServer(meter(), nil)
	s.SetState("connected", true)
	s.SetState("round_trip", 1.5)
	s.SetUSB(esphome.USB{Connected: true, Maker: "FTDI", Product: "FT232R", Serial: "A5", VID: 0x403, PID: 0x6001, Release: 0x600, Class: 0xff, Port: 1})
	c := s.Connect("10.0.0.7")

	var have strings.Builder
	for _, ask := range []struct {
		name   string
		number int
		fields string
	}{
		{"hello", 1, "0a 04 74657374 10 01 18 0e"}, {"device", 9, ""}, {"entities", 11, ""}, {"capabilities", 149, ""}, {"states", 20, ""}, {"usb", 154, ""},
	} {
		c.Input(text(t, ask.number, ask.fields))
		fmt.Fprintf(&have, "%s\n%x\n", ask.name, c.Output())
	}

	z := esphome.NewServer(stick(), nil)
	z.SetHome(0xc0ffee01)
	c = z.Connect("10.0.0.7")
	c.Input(text(t, 9, ""))
	fmt.Fprintf(&have, "zwave\n%x\n", c.Output())

	const golden = "testdata/device.txt"
	if *update {
		if err := os.WriteFile(golden, []byte(have.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if err != nil || have.String() != string(want) {
		t.Errorf("have\n%s\nwant\n%s%v", have.String(), want, err)
	}
}

// Only one client can have the port open. The next one can open it as soon as the first has disconnected.
func TestOwner(t *testing.T) {
	s := esphome.NewServer(meter(), nil)
	a, b := s.Connect("10.0.0.1"), s.Connect("10.0.0.2")
	wantKinds(t, a.Input(text(t, 1, "0a 01 41")), esphome.KindHello)
	a.Output()
	subscribe, write := text(t, 144, ""), text(t, 140, "12 02 6869")

	requests := a.Input(subscribe)
	wantKinds(t, requests, esphome.KindOpen)
	if requests[0].Line != line.Default() {
		t.Errorf("opened with %v, want the default settings", requests[0].Line)
	}
	wantOutput(t, a) // no response until the device is open
	s.Answer(esphome.KindOpen, esphome.StatusDone, "")
	wantOutput(t, a, text(t, 147, "08 00 10 00 18 00"))
	if requests = a.Input(write); len(requests) != 1 || string(requests[0].Data) != "hi" {
		t.Errorf("requests = %+v, want one write of hi", requests)
	}
	s.Data([]byte("ho"))
	wantOutput(t, a, text(t, 139, "08 00 12 02 686f"))

	const inUse = "18 05 22 15 " // the "in use" status, followed by the tag and length (0x15) of the error text
	wantKinds(t, b.Input(subscribe))
	if out := b.Output(); !bytes.Contains(out, []byte("in use by A (10.0.0.1)")) || !bytes.Contains(out, []byte{0x18, 0x05}) {
		t.Errorf("response to the second client = %x, want %s…", out, inUse)
	}
	wantKinds(t, b.Input(write)) // ignored without a response
	wantOutput(t, b)

	wantKinds(t, a.Input(text(t, 5, "")), esphome.KindClose, esphome.KindEnd)
	wantOutput(t, a, text(t, 6, ""))
	wantKinds(t, b.Input(subscribe), esphome.KindOpen)
	s.Answer(esphome.KindOpen, esphome.StatusInUse, "in use by a console on server")
	if out := b.Output(); !bytes.Contains(out, []byte("in use by a console on server")) {
		t.Errorf("refusal = %x, want it to name the console", out)
	}
	wantKinds(t, b.Input(subscribe), esphome.KindOpen) // b may open again
	if !b.Close() {
		t.Error("Close = false, want true because the client had the device")
	}
	wantKinds(t, s.Connect("c").Input(subscribe), esphome.KindOpen)
}

// Settings sent before the port is open are used to open it. Unchanged settings are not forwarded to the device,
// and invalid ones are rejected.
func TestSettings(t *testing.T) {
	s := esphome.NewServer(meter(), nil)
	c := s.Connect("")
	configure := func(fields string) []byte { return text(t, 138, fields) }
	slow := configure("10 80 4b 20 01 28 01 30 07") // 9600 baud, even, 1 stop bit, 7 data bits
	wantKinds(t, c.Input(slow))
	wantOutput(t, c, text(t, 147, "08 00 10 03 18 00"))
	wantKinds(t, c.Input(text(t, 141, "10 01"))) // RTS on, DTR off
	wantOutput(t, c, text(t, 147, "08 00 10 04 18 00"))

	requests := c.Input(text(t, 144, ""))
	wantKinds(t, requests, esphome.KindOpen)
	if r := requests[0]; r.Line.String() != "9600e71" || r.Mask != line.ModemOutputs || r.Outputs != line.RTS {
		t.Errorf("open request = %+v, want 9600e71 with RTS on and DTR off", r)
	}
	s.Answer(esphome.KindOpen, esphome.StatusDone, "")
	c.Output()

	wantKinds(t, c.Input(slow))
	wantOutput(t, c, text(t, 147, "08 00 10 03 18 00"))
	requests = c.Input(configure("10 80 96 01 18 01 28 02 30 08"))
	wantKinds(t, requests, esphome.KindLine)
	if have := requests[0].Line.String(); have != "19200n82/rtscts" {
		t.Errorf("settings = %s, want 19200n82/rtscts", have)
	}
	s.Answer(esphome.KindLine, esphome.StatusDone, "")
	wantOutput(t, c, text(t, 147, "08 00 10 03 18 00"))

	for _, wrong := range []string{"", "10 80 4b 20 03 28 01 30 08", "10 80 4b 28 03 30 08", "10 80 4b 28 01 30 09", "10 80 80 80 80 10 28 01 30 08"} {
		wantKinds(t, c.Input(configure(wrong)))
		if out := c.Output(); !bytes.Contains(out, []byte{0x10, 0x03, 0x18, 0x06}) {
			t.Errorf("response to the invalid settings %q = %x, want status 6", wrong, out)
		}
	}

	wantKinds(t, c.Input(text(t, 144, "10 02")), esphome.KindFlush)
	s.Answer(esphome.KindFlush, esphome.StatusAssumed, "")
	wantOutput(t, c, text(t, 147, "08 00 10 02 18 01"))
	wantKinds(t, c.Input(text(t, 142, "")))
	wantOutput(t, c, text(t, 143, "08 00 10 01 18 00"))

	wantKinds(t, c.Input(text(t, 144, "08 01"))) // an unknown port
	if out := c.Output(); !bytes.Contains(out, []byte{0x18, 0x06}) {
		t.Errorf("response for unknown port 1 = %x, want status 6", out)
	}
}

// The Z-Wave proxy carries one frame per message. A second Z-Wave JS client is disconnected, because it would
// ignore a refusal. A hidden stick is not advertised to Home Assistant.
func TestZWave(t *testing.T) {
	s := esphome.NewServer(stick(), nil)
	a, b, home := s.Connect("10.0.0.1"), s.Connect("10.0.0.2"), s.Connect("10.0.0.3")
	a.Input(text(t, 1, "0a 08 7a776176652d6a73"))
	home.Input(text(t, 1, hex.EncodeToString(append([]byte{10, 21}, "Home Assistant 2026.1"...))))
	home.Input(text(t, 9, ""))
	if out := home.Output(); !bytes.Contains(out, []byte{0xb8, 1, 1}) {
		t.Errorf("device info = %x, want the Z-Wave feature flag", out)
	}

	a.Output()
	wantKinds(t, a.Input(text(t, 129, "")), esphome.KindOpen)
	s.Answer(esphome.KindOpen, esphome.StatusDone, "")
	wantOutput(t, a, text(t, 151, "08 00 10 00"))
	if requests := a.Input(text(t, 128, "0a 05 01 03 00 20 dc")); len(requests) != 1 || !bytes.Equal(requests[0].Data, []byte{1, 3, 0, 0x20, 0xdc}) {
		t.Errorf("requests = %+v, want one with the Z-Wave frame", requests)
	}
	s.Data([]byte{6})
	wantOutput(t, a, text(t, 128, "0a 01 06"))

	wantKinds(t, b.Input(text(t, 129, "")), esphome.KindEnd)
	if !b.IsEnded() {
		t.Error("the second client was not disconnected")
	}

	s.SetHome(0x01020304)
	wantOutput(t, home, text(t, 129, "08 02 12 04 01 02 03 04"))
	wantOutput(t, a) // this client never requested the device info
	s.SetHidden(true)
	home.Input(text(t, 149, ""))
	wantOutput(t, home, text(t, 150, ""))
}

// peer is the client's side of an encrypted connection.
type peer struct {
	send, receive *noise.CipherState
	hello         string
}

func frame(body []byte) []byte {
	return append(binary.BigEndian.AppendUint16([]byte{1}, uint16(len(body))), body...)
}

func unframe(t testing.TB, out []byte) (body, rest []byte) {
	t.Helper()
	if len(out) < 3 || out[0] != 1 || len(out) < 3+int(binary.BigEndian.Uint16(out[1:])) {
		t.Fatalf("output = %x, want a complete frame", out)
	}
	end := 3 + int(binary.BigEndian.Uint16(out[1:]))
	return out[3:end], out[end:]
}

// handshake performs the client's Noise handshake. If the server rejects it, the error holds the server's reason.
func handshake(t testing.TB, c *esphome.Client, key []byte) (*peer, error) {
	t.Helper()
	h, err := noise.NewHandshakeState(noise.Config{
		CipherSuite: noise.NewCipherSuite(noise.DH25519, noise.CipherChaChaPoly, noise.HashSHA256), Pattern: noise.HandshakeNN,
		Initiator: true, Prologue: []byte("NoiseAPIInit\x00\x00"), PresharedKey: key,
	})
	if err != nil {
		t.Fatal(err)
	}

	first, _, _, err := h.WriteMessage([]byte{0}, nil)
	if err != nil {
		t.Fatal(err)
	}
	c.Input(append(frame(nil), frame(first)...)) // Home Assistant also sends both frames in one write

	hello, rest := unframe(t, c.Output())
	answer, _ := unframe(t, rest)
	if answer[0] != 0 {
		return &peer{hello: string(hello)}, fmt.Errorf("%s", answer[1:])
	}
	p := &peer{hello: string(hello)}
	if _, p.send, p.receive, err = h.ReadMessage(nil, answer[1:]); err != nil {
		t.Fatal(err)
	}
	return p, nil
}

func (p *peer) seal(t testing.TB, number int, body []byte) []byte {
	t.Helper()
	plain := binary.BigEndian.AppendUint16(nil, uint16(number))
	plain = binary.BigEndian.AppendUint16(plain, uint16(len(body)))
	sealed, err := p.send.Encrypt(nil, nil, append(plain, body...))
	if err != nil {
		t.Fatal(err)
	}
	return frame(sealed)
}

func TestEncrypted(t *testing.T) {
	d := meter()
	d.Key = key
	s := esphome.NewServer(d, nil)
	c := s.Connect("")
	p, err := handshake(t, c, key)
	if err != nil {
		t.Fatal(err)
	}
	if p.hello != "\x01garage-meter\x0002abcd010203\x00" {
		t.Errorf("server hello = %q, want the device's name and MAC address", p.hello)
	}

	c.Input(p.seal(t, 144, nil))
	s.Answer(esphome.KindOpen, esphome.StatusDone, "")
	sealed, _ := unframe(t, c.Output())
	if plain, err := p.receive.Decrypt(nil, nil, sealed); err != nil || !bytes.Equal(plain, []byte{0, 147, 0, 6, 8, 0, 16, 0, 24, 0}) {
		t.Errorf("decrypted response = %x, %v, want a successful open", plain, err)
	}

	most := bytes.Repeat([]byte("x"), 65000)
	if requests := c.Input(p.seal(t, 140, append([]byte{0x12, 0xe8, 0xfb, 3}, most...))); len(requests) != 1 || !bytes.Equal(requests[0].Data, most) {
		t.Errorf("got %d requests for a 65000-byte write, want one with all the data", len(requests))
	}

	s.Data(bytes.Repeat([]byte("y"), 100_000))
	total := 0
	for out := c.Output(); len(out) > 0; {
		var body []byte
		body, out = unframe(t, out)
		plain, err := p.receive.Decrypt(nil, nil, body)
		if err != nil {
			t.Fatal(err)
		}
		total += bytes.Count(plain[4:], []byte("y"))
	}
	if total != 100_000 {
		t.Errorf("received %d bytes, want 100000", total)
	}

	broken := p.seal(t, 7, nil)
	broken[5] ^= 1
	wantKinds(t, c.Input(broken), esphome.KindClose, esphome.KindEnd)
}

// A client with the wrong key or protocol is disconnected. Home Assistant relies on the exact error texts to
// prompt for the key.
func TestRefused(t *testing.T) {
	keyed := meter()
	keyed.Key = key
	c := esphome.NewServer(keyed, nil).Connect("")
	if p, err := handshake(t, c, make([]byte, 32)); err == nil || err.Error() != "Handshake MAC failure" || !strings.Contains(p.hello, "02abcd010203") {
		t.Errorf("handshake with the wrong key = %v after hello %q, want a MAC failure after a hello with the MAC address", err, p.hello)
	}
	c = esphome.NewServer(keyed, nil).Connect("")
	wantKinds(t, c.Input(text(t, 1, "")), esphome.KindEnd)
	wantOutput(t, c, frame([]byte("\x01Bad indicator byte")))
	c = esphome.NewServer(meter(), nil).Connect("")
	wantKinds(t, c.Input(frame(nil)), esphome.KindEnd)
	wantOutput(t, c, []byte("\x00Bad indicator byte"))
	c = esphome.NewServer(meter(), nil).Connect("")
	wantKinds(t, c.Input([]byte("GET / HTTP/1.1\r\n")), esphome.KindEnd)
	wantOutput(t, c)
	c = esphome.NewServer(meter(), nil).Connect("")
	wantKinds(t, c.Input([]byte{0, 0xff, 0xff, 0xff, 0xff, 1}), esphome.KindEnd)
}

// session returns a sample sequence of unencrypted client messages.
func session(t testing.TB) []byte {
	return bytes.Join([][]byte{
		text(t, 1, "0a 04 74657374"), text(t, 9, ""), text(t, 11, ""), text(t, 149, ""), text(t, 20, ""), text(t, 154, ""), text(t, 9999, "0a 00"), text(t, 7, ""),
		text(t, 138, "10 80 4b 28 01 30 08"), text(t, 144, ""), text(t, 152, ""), text(t, 140, "12 02 6869"), text(t, 141, "10 03"), text(t, 142, ""),
		text(t, 62, "0d 00 00 00 00"), text(t, 144, "10 02"), text(t, 129, ""), text(t, 128, "0a 01 06"), text(t, 5, ""),
	}, nil)
}

// play feeds data to a new server in chunks of the given size, and returns the resulting requests and output as
// text.
func play(d esphome.Device, data []byte, size int) string {
	s := esphome.NewServer(d, nil)
	c := s.Connect("x")
	var seen strings.Builder
	for len(data) > 0 && !c.IsEnded() {
		n := min(size, len(data))
		for _, r := range c.Input(data[:n]) {
			fmt.Fprintf(&seen, "%+v\n", r)
		}
		data = data[n:]
	}
	fmt.Fprintf(&seen, "%x", c.Output())
	return seen.String()
}

// TestPieces: the result does not depend on how TCP splits the stream.
func TestPieces(t *testing.T) {
	for _, d := range []esphome.Device{meter(), stick()} {
		whole := play(d, session(t), 1<<20)
		for size := 1; size < 40; size++ {
			if have := play(d, session(t), size); have != whole {
				t.Fatalf("result with chunks of %d bytes:\n%s\nwant\n%s", size, have, whole)
			}
		}
	}
}

func FuzzInput(f *testing.F) {
	f.Add(session(f), false, uint8(3))
	f.Add(frame(nil), true, uint8(1))
	f.Fuzz(func(t *testing.T, data []byte, encrypted bool, size uint8) {
		for _, d := range []esphome.Device{meter(), stick()} {
			if encrypted {
				d.Key = key
			}
			if have, want := play(d, data, int(size)+1), play(d, data, 1<<20); !encrypted && have != want {
				t.Errorf("result with chunked input:\n%s\nwant\n%s", have, want)
			}
		}
	})
}
