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
			t.Fatalf("chunks of %d: the output starts with %x, want the PACE frame %x", size, passed[:len(want)], want)
		}

		for len(passed) > 0 {
			f, n, err := session.Decode(passed)
			if err != nil || n == 0 {
				t.Fatalf("chunks of %d: Decode returned %d, %v; want a complete frame", size, n, err)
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
		t.Error("a PACE frame was added for a connection without pacing information")
	}
}
