package control

import (
	"bytes"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// fullLine is a congested, metered connection whose Gap increases on every call.
type fullLine struct {
	net.Conn
	gap time.Duration
}

func (l *fullLine) Gap() time.Duration { l.gap += time.Millisecond; return l.gap }
func (l *fullLine) IsMetered() bool    { return true }

func TestPaceGoesBetweenFrames(t *testing.T) {
	var sent []byte
	for _, text := range []string{"", "one", string(bytes.Repeat([]byte("long"), 70)), "last"} {
		sent = session.AppendClose(sent, session.CloseError{Code: session.CodeNormal, Text: text})
	}
	for size := 1; size <= len(sent); size++ {
		var passed, rest []byte
		p := newPacer(&fullLine{})
		for piece := range slices.Chunk(sent, size) {
			passed = append(passed, p.withPace(piece)...)
		}
		if want := session.AppendPace(nil, session.Pace{Gap: time.Millisecond, Metered: true}); !bytes.HasPrefix(passed, want) {
			t.Fatalf("pieces of %d: the program gets %x first", size, passed[:len(want)])
		}
		for len(passed) > 0 {
			f, n, err := session.Decode(passed)
			if err != nil || n == 0 {
				t.Fatalf("pieces of %d: %d, %v", size, n, err)
			}
			if f.Type == session.TypeClose {
				rest = append(rest, passed[:n]...)
			}
			passed = passed[n:]
		}
		if !bytes.Equal(rest, sent) {
			t.Fatalf("pieces of %d: the owner's frames have changed", size)
		}
	}
	if got := newPacer(&net.TCPConn{}).withPace(sent); !bytes.Equal(got, sent) {
		t.Error("a stream that knows no line has got a PACE")
	}
}
