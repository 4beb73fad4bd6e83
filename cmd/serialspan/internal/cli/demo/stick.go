package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
)

// maxStickCommand is the maximum length of a command in bytes, without the line end.
const maxStickCommand = 1024

// ServeStick runs a simulated serial stick. It responds to simple text commands, which people can
// type and programs can use in tests. The demo connects it to a PTY or a TCP port.
//
// A command is a line that ends in LF, CR or CR LF. Its first word is case-insensitive.
// The stick responds to each command with one line that ends in CR LF. It doesn't echo, and sends
// nothing else.
//
//	PING [text]   PONG [text]
//	ID            ID SerialSpan simulated stick 1
//	TEMP          TEMP 21.5 C      (a made-up sawtooth: 20.0 to 24.9 in steps of 0.1)
//	ECHO text     text             (byte for byte up to the end of the line)
//	HELP          one line that names the commands
//	anything else ERR unknown command …
//
// For a line of more than 1024 bytes the response is "ERR line too long". An empty line gets no response,
// so that CR LF counts as one line end.
//
// ServeStick responds to the commands that it reads from rw, until ctx ends or I/O fails. If rw is an
// io.Closer, ServeStick closes it when ctx ends, to unblock the read. It returns nil if ctx has
// ended or rw has returned io.EOF.
// ServeStick opens nothing, and leaves no goroutine behind.
func ServeStick(ctx context.Context, rw io.ReadWriter) error {
	if closer, ok := rw.(io.Closer); ok {
		stop := context.AfterFunc(ctx, func() { closer.Close() })
		defer stop()
	}

	var s simulatedStick
	buf := make([]byte, 4096)
	for {
		n, err := rw.Read(buf)
		response := s.feed(buf[:n])
		if len(response) > 0 && err == nil {
			_, err = rw.Write(response)
		}
		switch {
		case ctx.Err() != nil, errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return fmt.Errorf("serve simulated stick: %w", err)
		}
	}
}

// simulatedStick is the state of the stick, without I/O.
type simulatedStick struct {
	line     []byte
	tooLong  bool
	readings int
}

// feed processes received bytes, and returns the responses to the commands that they complete.
func (s *simulatedStick) feed(p []byte) []byte {
	var out []byte
	for _, b := range p {
		switch {
		case b == '\r' || b == '\n':
			out = append(out, s.respond()...)
			s.line = s.line[:0]
			s.tooLong = false
		case len(s.line) == maxStickCommand:
			s.tooLong = true
		default:
			s.line = append(s.line, b)
		}
	}
	return out
}

// respond returns the response to the command in s.line.
func (s *simulatedStick) respond() string {
	if s.tooLong {
		return "ERR line too long\r\n"
	}
	if len(s.line) == 0 {
		return ""
	}

	word, rest, hasRest := strings.Cut(string(s.line), " ")
	switch strings.ToUpper(word) {
	case "PING":
		if !hasRest {
			return "PONG\r\n"
		}
		return "PONG " + rest + "\r\n"
	case "ID":
		return "ID SerialSpan simulated stick 1\r\n"
	case "TEMP":
		tenths := 200 + (15+s.readings)%50
		s.readings++
		return fmt.Sprintf("TEMP %d.%d C\r\n", tenths/10, tenths%10)
	case "ECHO":
		return rest + "\r\n"
	case "HELP":
		return "commands: PING [text], ID, TEMP, ECHO text, HELP\r\n"
	}
	return fmt.Sprintf("ERR unknown command %q, try HELP\r\n", word)
}
