package attach_test

import (
	"bytes"
	"io"
	"net"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/wait"
)

const (
	dtrOn    = "\xff\xfa\x2c\x05\x08\xff\xf0"
	rtsOff   = "\xff\xfa\x2c\x05\x0c\xff\xf0"
	askBaud  = "\xff\xfa\x2c\x01\x00\x00\x00\x00\xff\xf0"
	told1200 = "\xff\xfa\x2c\x65\x00\x00\x04\xb0\xff\xf0"
	told9600 = "\xff\xfa\x2c\x65\x00\x00\x25\x80\xff\xf0"
)

// readUntil reads from conn until it receives want, and returns the data before it.
func readUntil(t *testing.T, conn net.Conn, want string) string {
	t.Helper()
	var got []byte
	for one := make([]byte, 1); !bytes.HasSuffix(got, []byte(want)); got = append(got, one...) {
		if _, err := conn.Read(one); err != nil {
			t.Fatalf("the client got %q and %v, want %q", got, err, want)
		}
	}
	return string(got[:len(got)-len(want)])
}

// An RFC 2217 client is notified when a different attachment changes the line settings. It sees changes by other
// clients of the same port only if it queries them.
func TestRFC2217LearnsTheLine(t *testing.T) {
	b := newPinFixture(t, profile.Rule{Busy: profile.BusyShare}, 0)
	_, dial := b.attachAs(client.KindRFC2217, shared)
	one, two := dial(), dial()
	_, _ = io.WriteString(one, willComPort+baud9600)
	readUntil(t, one, told9600)
	_, _ = io.WriteString(two, willComPort+baud1200+"x")
	if before := readUntil(t, one, "x"); strings.Contains(before, told1200) { // the device echoes
		t.Errorf("the other client of the port got %q, want no baud rate notification", before)
	}
	_, _ = io.WriteString(one, askBaud)
	readUntil(t, one, told1200)

	_, dialOther := b.attachAs(client.KindRFC2217, client.AttachmentSpec{})
	_, _ = io.WriteString(dialOther(), willComPort+baud9600)
	readUntil(t, one, told9600)
}

// wantOutputsAfterALostSession ends the session at the owner, and checks that the next session sets DTR and RTS
// directly to want.
func (b linesFixture) wantOutputsAfterALostSession(want string) {
	b.t.Helper()
	b.becomes(use.Connected)
	before := len(b.port.Happened())
	b.publisher.EndPeer(identity.NodeID{7}, session.CloseError{Code: session.CodeGone})
	wait.Until(b.t, "the next session restores DTR and RTS", func() bool { return len(b.port.Happened()) > before })
	b.wantLines("in the next session", slices.Repeat([]string{want}, before+1)...)
}

func (b linesFixture) awaitOutputs(want ...string) {
	b.t.Helper()
	wait.Until(b.t, "the program has set the lines", func() bool { return len(b.port.Happened()) >= len(want) })
	b.wantLines("at first", want...)
}

func TestRFC2217OutputsOutliveALostSession(t *testing.T) {
	b := newLinesFixture(t, profile.Rule{})
	b.reach(true)
	b.spec.PTY, b.spec.RFC2217 = client.File{}, "127.0.0.1:0"
	b.restart()
	conn, _, err := dialed(t, b.attacher.Statuses()[0].Where)
	if err != nil {
		t.Fatal(err)
	}
	_, _ = io.WriteString(conn, willComPort+dtrOn+rtsOff)
	b.awaitOutputs("dtr", "dtr")
	b.wantOutputsAfterALostSession("dtr")
}

func TestB0OutlivesAnUpdateAndALostSession(t *testing.T) {
	b := newLinesFixture(t, profile.Rule{})
	b.reach(true)
	editTTY(t, b.use(), func(s *unix.Termios) { s.Cflag &^= unix.CBAUD })
	b.awaitOutputs("none")
	b.restart()
	b.wantOutputsAfterALostSession("none")
}

func TestUSBOutputsOutliveAnUpdateAndALostSession(t *testing.T) {
	var b linesFixture
	_, latest := withStick(t, func() *restartFixture {
		b = newLinesFixture(t, profile.Rule{})
		b.reach(true)
		return b.restartFixture
	})
	latest().open()
	latest().request(1, 0x0301, 0)
	b.awaitOutputs("dtr")
	b.restart()
	b.wantOutputsAfterALostSession("dtr")
}
