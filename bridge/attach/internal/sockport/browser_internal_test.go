package sockport

import (
	"bytes"
	"crypto/tls"
	"encoding/hex"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/wait"
)

// firstWrite returns the first bytes that a client writes.
func firstWrite(t *testing.T, speak func(net.Conn)) []byte {
	t.Helper()
	ours, theirs := net.Pipe()
	wait.CloseIfHung(t, "the pipe", ours)
	defer ours.Close()
	go func() {
		defer theirs.Close()
		speak(theirs)
	}()
	b := make([]byte, 16384)
	n, err := ours.Read(b)
	if err != nil {
		t.Fatal(err)
	}
	return b[:n]
}

func fromHex(t testing.TB, text string) []byte {
	t.Helper()
	b, err := hex.DecodeString(strings.ReplaceAll(text, " ", ""))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestBrowserCheck(t *testing.T) {
	request := func(method, url string) []byte {
		return firstWrite(t, func(conn net.Conn) {
			r, err := http.NewRequest(method, url, strings.NewReader("\x01\x03"))
			if err == nil {
				err = r.Write(conn)
			}
			_ = err // the pipe is closed after the first write
		})
	}

	browsers := map[string][]byte{
		"GET":            request("GET", "http://127.0.0.1:6639/"),
		"POST":           request("POST", "http://127.0.0.1:6639/unlock?a=1"),
		"a made-up verb": request("Unlock", "http://127.0.0.1:6639/"),
		"a long path":    request("GET", "http://127.0.0.1:6639/"+strings.Repeat("a", 100000)),
		"HTTP/1.0":       []byte("GET / HTTP/1.0\r\n\r\n"),
		"TLS":            firstWrite(t, func(conn net.Conn) { _ = tls.Client(conn, &tls.Config{ServerName: "a.example"}).Handshake() }),
		"a TURN server":  fromHex(t, "0003 0008 2112a442 000102030405060708090a0b 0019 0004 11000000"),
		"a peer's STUN":  fromHex(t, "0014 0001 0000 2112a442 000102030405060708090a0b"),
	}
	for name, first := range browsers {
		if !new(browserCheck).detect(first) {
			t.Errorf("%s: not detected as a browser: %.40q", name, first)
		}

		var pieces browserCheck
		found := false
		for i := range first {
			found = found || pieces.detect(first[i:i+1])
		}
		if !found {
			t.Errorf("%s: not detected as a browser when fed byte by byte", name)
		}
	}

	for name, first := range map[string][]byte{
		"nothing":                      nil,
		"Z-Wave, the first of a host":  fromHex(t, "15"),
		"Z-Wave":                       fromHex(t, "01 03 00 15 e9"),
		"ASH":                          fromHex(t, "1a c0 38 bc 7e"),
		"Z-Stack":                      fromHex(t, "fe 00 21 01 20"),
		"Telnet":                       fromHex(t, "ff fd 01 ff fb 03 ff fd 03 ff fd 2c ff fb 2c"),
		"Modbus, unit 22":              fromHex(t, "16 03 01 00 00 01 87 11"),
		"Modbus, unit 22, two at once": fromHex(t, "16 03 01 04 00 01 00 00 16 03 03 00 00 01 00 00"),
		"a shell":                      []byte("ls /tmp\r\n"),
		"a shell, a long line":         []byte("cat /" + strings.Repeat("a/", 400) + " /b\r\n"),
		"a shell, an odd file":         []byte("cat /x HTTP/2\r\n"),
		"AT":                           []byte("AT+CGMI\r"),
		"wake-up bytes":                bytes.Repeat([]byte("U"), 100000),
		"G-code":                       []byte("G28 X0 Y0\n"),
		"a request that is no first":   []byte("\r\nGET / HTTP/1.1\r\n\r\n"),
	} {
		if new(browserCheck).detect(first) {
			t.Errorf("%s: wrongly detected as a browser", name)
		}
	}
}

// FuzzBrowserCheck: the result does not depend on how the bytes are split, and the check keeps at
// most helloSize bytes.
func FuzzBrowserCheck(f *testing.F) {
	f.Add([]byte("GET / HTTP/1.1\r\n"), 3)
	f.Add([]byte("\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"), 6)
	f.Add([]byte("ls /tmp\r\n"), 1)
	f.Fuzz(func(t *testing.T, first []byte, at int) {
		at = max(0, min(at, len(first)))
		var whole, pieces browserCheck
		if a, b := whole.detect(first), pieces.detect(first[:at]) || pieces.detect(first[at:]); a != b {
			t.Errorf("detect = %t for the whole input, but %t for two pieces", a, b)
		}
		if len(whole.head) > helloSize {
			t.Errorf("buffered %d bytes, want at most %d", len(whole.head), helloSize)
		}
	})
}
