package esphome

import (
	"bytes"
	"encoding/base64"
	"errors"
	"strings"
	"testing"
)

// proxyOpening is what a device with the serial port "p" and a Z-Wave proxy sends first, in plain text.
func proxyOpening() []byte {
	d := Device{Name: "esp", Port: "p"}
	return appendPlain(appendPlain(nil, d.hello()), d.info(true, 1))
}

func TestProxyEndsWithReason(t *testing.T) {
	for _, c := range []struct {
		port     string
		received []byte
		want     error
	}{
		{"p", proxyOpening(), nil},
		{ZWavePort, appendPlain(proxyOpening(), zwaveResponse(0, StatusDone)), nil},
		{ZWavePort, appendPlain(proxyOpening(), zwaveResponse(0, StatusInUse)), ErrInUse},
		{"p", appendPlain(proxyOpening(), serialResponse(0, requestSubscribe, StatusInvalid, "")), ErrNotOpened},
		{"p", appendPlain(proxyOpening(), serialResponse(1, requestSubscribe, StatusInUse, "")), nil},
		{"p", appendPlain(proxyOpening(), message{number: msgDisconnect}), ErrGoodbye},
		{"p", appendPlain(nil, message{msgHelloResponse, []byte{8, 1, 16, 15}}), ErrTooOld},
		{"p", []byte{0, 0x80, 0x80, 0x04}, errTooLong},
		{"", proxyOpening(), ErrNoPort},
	} {
		if p, err := decodeInParts(t, c.port, nil, c.received, 1); !errors.Is(err, c.want) {
			t.Errorf("port %q of %q: % x ended with %v, want %v", c.port, p.Ports(), c.received, err, c.want)
		}
	}
}

// decodeInParts subscribes as soon as it may, and checks the bounds of the Proxy.
func decodeInParts(t *testing.T, port string, key, received []byte, size int) (*Proxy, error) {
	t.Helper()
	p, err := NewProxy(port, key)
	if err != nil {
		t.Fatal(err)
	}

	var data []byte
	for rest := received; len(rest) > 0 && err == nil; rest = rest[min(size, len(rest)):] {
		data, err = p.Decode(data, rest[:min(size, len(rest))])
		if p.isDescribed && !p.isAsking {
			p.Subscribe()
		}
		if len(p.in) > maxMessage+8 || len(p.ports) > maxPorts+1 || len(data) > len(received) {
			t.Fatalf("%d bytes left %d buffered, %d ports and %d bytes of data", len(received), len(p.in), len(p.ports), len(data))
		}
	}
	if _, again := p.Decode(nil, nil); again != err {
		t.Fatalf("the error %v was followed by %v, want it to be final", err, again)
	}
	return p, err
}

func FuzzProxyDecode(f *testing.F) {
	f.Add(appendPlain(proxyOpening(), message{msgData, []byte{18, 1, 'x'}}), "p", false, uint8(3))
	f.Add(appendPlain(proxyOpening(), USB{Connected: true, VID: 1, Product: "stick"}.message()), "p", false, uint8(200))
	f.Add(appendPlain(proxyOpening(), zwaveResponse(0, StatusDone)), ZWavePort, false, uint8(0))
	f.Add(appendFrame(appendFrame(nil, []byte("\x01esp\x00")), make([]byte, 49)), "p", true, uint8(9))
	f.Fuzz(func(t *testing.T, received []byte, port string, hasKey bool, size uint8) {
		var key []byte
		if hasKey {
			key = ZeroKey()
		}
		if p, _ := decodeInParts(t, port, key, received, 1+int(size)); hasKey && p.isDescribed {
			t.Errorf("% x described a port without knowing the key", received)
		}
	})
}

func FuzzReadKey(f *testing.F) {
	f.Add(base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{1}, KeySize)))
	f.Fuzz(func(t *testing.T, text string) {
		if key, err := ReadKey(strings.NewReader(text)); (err == nil) != (len(key) == KeySize) {
			t.Errorf("got %d bytes and the error %v", len(key), err)
		}
	})
}

func TestReadKey(t *testing.T) {
	key := base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{0xfb}, KeySize))
	for text, isValid := range map[string]bool{
		key: true, "\uFEFF" + key + "\r\n": true, `"` + key + "\"\n": true,
		"": false, key[4:]: false, key + key: false, key + strings.Repeat(" ", maxKeyFile): false, base64.StdEncoding.EncodeToString(ZeroKey()): false,
	} {
		if _, err := ReadKey(strings.NewReader(text)); (err == nil) != isValid {
			t.Errorf("ReadKey(%q) returned %v, want a key: %v", text, err, isValid)
		}
	}
}
