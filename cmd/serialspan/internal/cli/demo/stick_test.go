package demo_test

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/demo"
	"github.com/serialspan/serialspan/tests/wait"
)

// session feeds commands to the stick, and collects its responses.
type session struct {
	io.Reader
	bytes.Buffer
}

func (s *session) Read(p []byte) (int, error) { return s.Reader.Read(p) }

func answers(t *testing.T, input io.Reader) string {
	t.Helper()
	s := &session{Reader: input}
	if err := demo.ServeStick(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	return s.Buffer.String()
}

func TestProtocol(t *testing.T) {
	for _, test := range []struct{ name, in, want string }{
		{"ping", "PING x\n", "PONG x\r\n"},
		{"ping alone", "PING\r", "PONG\r\n"},
		{"lower case", "ping A b\r\n", "PONG A b\r\n"},
		{"id", "ID\n", "ID SerialSpan simulated stick 1\r\n"},
		{"temp", "TEMP\nTEMP\n", "TEMP 21.5 C\r\nTEMP 21.6 C\r\n"},
		{"echo keeps bytes", "ECHO  \x00\xff\x11 b \n", " \x00\xff\x11 b \r\n"},
		{"help", "HELP\n", "commands: PING [text], ID, TEMP, ECHO text, HELP\r\n"},
		{"unknown", "FOO bar\n", "ERR unknown command \"FOO\", try HELP\r\n"},
		{"escape sequence", "\x1b[A\n", "ERR unknown command \"\\x1b[A\", try HELP\r\n"},
		{"empty lines", "\r\n\n\r", ""},
		{"no end", "PING x", ""},
		{"longest", "ECHO " + strings.Repeat("a", 1019) + "\n", strings.Repeat("a", 1019) + "\r\n"},
		{"too long", "ECHO " + strings.Repeat("a", 1020) + "\nPING\n", "ERR line too long\r\nPONG\r\n"},
	} {
		if have := answers(t, strings.NewReader(test.in)); have != test.want {
			t.Errorf("%s: the response is %q, want %q", test.name, have, test.want)
		}
	}
}

func TestServeEndsWithContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	host, stick := net.Pipe()
	wait.CloseIfHung(t, "the pipe", host)
	defer host.Close()
	ended := make(chan error, 1)
	go func() { ended <- demo.ServeStick(ctx, stick) }()
	io.WriteString(host, "PING 1\n")
	if line, err := bufio.NewReader(host).ReadString('\n'); err != nil || line != "PONG 1\r\n" {
		t.Errorf("read the response: got %q, %v; want PONG 1", line, err)
	}
	cancel()
	if err := wait.Receive(t, "the goroutine to end", ended); err != nil {
		t.Error(err)
	}
}

func TestServeReturnsReadError(t *testing.T) {
	reader, writer := io.Pipe()
	writer.CloseWithError(io.ErrUnexpectedEOF)
	if err := demo.ServeStick(t.Context(), &session{Reader: reader}); err == nil {
		t.Error("ServeStick returned nil after a read error")
	}
}

// FuzzProtocol: the answers don't depend on how the bytes are split into reads.
func FuzzProtocol(f *testing.F) {
	f.Add([]byte("PING x\r\nTEMP\rFOO\n"), uint8(3))
	f.Fuzz(func(t *testing.T, in []byte, cut uint8) {
		whole := answers(t, bytes.NewReader(in))
		at := min(int(cut), len(in))
		parts := answers(t, io.MultiReader(bytes.NewReader(in[:at]), bytes.NewReader(in[at:])))
		if whole != parts {
			t.Errorf("whole %q, in parts %q", whole, parts)
		}
		if whole != "" && !strings.HasSuffix(whole, "\r\n") {
			t.Errorf("the output %q does not end with CR LF", whole)
		}
	})
}
