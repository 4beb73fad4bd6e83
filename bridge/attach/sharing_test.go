package attach_test

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/wait"
)

// attachAs attaches the device with the options of spec, and returns a function that connects a client.
func (b *fixture) attachAs(kind client.Kind, spec client.AttachmentSpec) (where string, dial func() net.Conn) {
	b.t.Helper()
	spec.Device = "lab"
	network := "tcp"
	switch kind {
	case client.KindTCP:
		spec.TCP = "127.0.0.1:0"
	case client.KindRFC2217:
		spec.RFC2217 = "127.0.0.1:0"
	case client.KindUnix:
		spec.Unix.Link, network = filepath.Join(b.t.TempDir(), "s"), "unix"
	}

	s, err := b.attacher.Attach(spec, attach.Requester{})
	if err != nil {
		b.t.Fatal(err)
	}

	return s.Where, func() net.Conn {
		b.t.Helper()
		conn, err := net.Dial(network, s.Where)
		if err != nil {
			b.t.Fatal(err)
		}
		_ = conn.SetDeadline(time.Now().Add(wait.Limit))
		b.t.Cleanup(func() { _ = conn.Close() })
		return conn
	}
}

func (b *fixture) status() use.Status { return b.attacher.Statuses()[0] }

// sendFromDevice makes the device send text, and checks that each client receives it. Earlier data, such as RFC 2217
// negotiation, is skipped.
func (b *fixture) sendFromDevice(text string, clients ...io.Reader) {
	b.t.Helper()
	if _, err := io.WriteString(b.stick, text); err != nil {
		b.t.Fatal(err)
	}
	for i, c := range clients {
		var have []byte
		for !bytes.HasSuffix(have, []byte(text)) {
			next, err := bridgetest.ReadExactly(c, 1)
			if err != nil {
				b.t.Fatalf("client %d got %q, %v, want %q", i, have, err, text)
			}
			have = append(have, next...)
		}
	}
}

func closeWrite(t *testing.T, conn net.Conn) {
	t.Helper()
	if err := conn.(interface{ CloseWrite() error }).CloseWrite(); err != nil {
		t.Fatal(err)
	}
}

var (
	listeners = ofThisSystem(client.KindTCP, client.KindRFC2217, client.KindUnix)
	shared    = client.AttachmentSpec{Busy: profile.BusyShare}
)

// Eleven clients share one session. Ten of them receive all the data, although the eleventh never reads. The
// stalled client gets an intact prefix, and is then disconnected and counted as dropped.
func TestStalledReaderIsDropped(t *testing.T) {
	b := newFixture(t, 0)
	// The owner flushes the port when it opens it. Until a Read of the stick sees that, each Write waits for 0.5 s.
	go func() { _, _ = io.Copy(io.Discard, b.stick) }()

	_, dial := b.attachAs(client.KindTCP, client.AttachmentSpec{Busy: profile.BusyShare, ReadOnly: true})
	var all []net.Conn
	for range 11 {
		all = append(all, dial())
	}
	wait.Until(b.t, "a session", func() bool { return b.status().State == use.Connected })
	for i, c := range all { // receiving a byte shows that the client has joined
		wait.Until(b.t, fmt.Sprint("client ", i), func() bool {
			_, _ = b.stick.Write([]byte{0})
			_ = c.SetReadDeadline(time.Now().Add(10 * time.Millisecond))
			_, err := c.Read(make([]byte, 1))
			return err == nil
		})
		_ = c.SetReadDeadline(time.Now().Add(wait.Limit))
	}
	b.sendFromDevice("go", readers(all)...)

	var sent []byte
	for i := uint64(0); b.status().ClientsDropped == 0 || i < 32; i++ {
		if len(sent) > 16<<20 {
			t.Fatal("the stopped client is not closed")
		}
		telegram := bridgetest.Noise(i, 32<<10)
		sent = append(sent, telegram...)
		if _, err := b.stick.Write(telegram); err != nil {
			t.Fatal(err)
		}
		for n, c := range all[:10] {
			if have, err := bridgetest.ReadExactly(c, len(telegram)); err != nil || !bytes.Equal(have, telegram) {
				t.Fatalf("reader %d: telegram %d differs: %v", n, i, err)
			}
		}
	}

	have, err := io.ReadAll(all[10])
	if err != nil || len(have) >= len(sent) || !bytes.HasPrefix(sent, have) {
		t.Errorf("the stalled client got %d of %d bytes (error %v), want an intact, shorter prefix", len(have), len(sent), err)
	}

	wait.Until(b.t, "ten clients remain", func() bool { return b.status().Clients == 10 })
	sessions, s := b.publisher.Sessions(), b.status()
	if len(sessions) != 1 || sessions[0].Sent != s.Received {
		t.Errorf("sessions = %+v, want one that has sent %d bytes", sessions, s.Received)
	}
	if limit := uint64(len(sent)) * 11 / 10; s.Received > limit {
		t.Errorf("received %d bytes, want at most %d", s.Received, limit)
	}
	if s.ClientsDropped != 1 {
		t.Errorf("dropped %d clients, want 1", s.ClientsDropped)
	}
	if s.Gaps != 0 {
		t.Errorf("got %d gaps, want none", s.Gaps)
	}
}

// ofThisSystem returns the kinds that this build supports. The portable build has no UNIX sockets.
func ofThisSystem(kinds ...client.Kind) []client.Kind {
	return slices.DeleteFunc(kinds, func(k client.Kind) bool { return k == client.KindUnix && !attach.HasPTYs })
}

func readers(conns []net.Conn) (all []io.Reader) {
	for _, c := range conns {
		all = append(all, c)
	}
	return all
}

// Up to max_clients clients can read and write a shared port. The session ends when the last one closes.
func TestShare(t *testing.T) {
	for _, kind := range listeners {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			b := newFixture(t, 0)
			_, dial := b.attachAs(kind, client.AttachmentSpec{Busy: profile.BusyShare, MaxClients: 2})

			one, two := dial(), dial()
			b.sendToDevice(one, "one")
			b.sendToDevice(two, "two")
			b.isClosed("a third client", dial())

			b.cut()
			b.sendFromDevice("both", one, two)
			_ = one.Close()
			three := dial()
			b.sendToDevice(three, "three")
			b.sendFromDevice("again", two, three)

			_, _ = two.Close(), three.Close()
			b.released()
			b.sendToDevice(dial(), "anew")
		})
	}
}

// Each write from concurrent clients reaches the device in one piece.
func TestShareKeepsWritesWhole(t *testing.T) {
	b := newFixture(t, 0)
	_, dial := b.attachAs(client.KindUnix, shared)
	const size, writes = 100, 50
	var writing sync.WaitGroup
	defer writing.Wait()
	for _, letter := range "abcd" {
		conn := dial()
		writing.Go(func() {
			for range writes {
				_, _ = io.WriteString(conn, strings.Repeat(string(letter), size))
			}
		})
	}
	for range 4 * writes {
		if have, err := bridgetest.ReadExactly(b.stick, size); err != nil || bytes.Count(have, have[:1]) != size {
			t.Fatalf("the device got %q, %v, want %d identical bytes", have, err, size)
		}
	}
}

// A read-only attachment of any kind needs only allow_read. The program's data and settings are never sent to the
// owner.
func TestReadOnly(t *testing.T) {
	rule := profile.Rule{Allow: []identity.NodeID{{7}}, AllowRead: []identity.NodeID{bridgetest.Owner}}
	for _, kind := range append([]client.Kind{client.KindPTY}, listeners...) {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			b := newFixtureOf(t, 0, rule)
			var app io.ReadWriteCloser
			text := "unlock"
			if kind == client.KindPTY {
				where, _ := b.attachAs(kind, client.AttachmentSpec{ReadOnly: true, PTY: client.File{Link: filepath.Join(t.TempDir(), "pty")}})
				tty := openTTY(t, where)
				editTTY(t, tty, func(s *unix.Termios) { s.Cflag = s.Cflag&^unix.CBAUD | unix.B1200 })
				app = tty
			} else {
				_, dial := b.attachAs(kind, client.AttachmentSpec{ReadOnly: true})
				app = dial()
			}
			defer app.Close()

			if kind == client.KindRFC2217 {
				text += "\xff\xfb\x2c\xff\xfa\x2c\x01\x00\x00\x04\xb0\xff\xf0" // 1200 baud
			}
			if _, err := io.WriteString(app, text); err != nil {
				t.Fatal(err)
			}
			wait.Until(b.t, "a session", func() bool { return b.status().State == use.Connected })
			b.sendFromDevice("telegram", app)

			if s := b.publisher.Sessions(); len(s) != 1 {
				t.Errorf("got %d sessions, want 1", len(s))
			} else {
				if !s[0].ReadOnly {
					t.Error("the session is not read-only")
				}
				if s[0].Received != 0 {
					t.Errorf("the owner received %d bytes, want 0", s[0].Received)
				}
				if s[0].Line.Baud == 1200 {
					t.Error("the program changed the baud rate to 1200, want it unchanged")
				}
			}
			if sent := b.status().Sent; sent != 0 {
				t.Errorf("the consumer sent %d bytes, want 0", sent)
			}
		})
	}
}

// A read-only client does not displace the writer, even with busy "kick".
func TestReadOnlyLeavesTheWriter(t *testing.T) {
	b := newFixture(t, 0)
	writer := b.dial(b.listen(""))
	b.sendToDevice(writer, "mine")
	_, dial := b.attachAs(client.KindTCP, client.AttachmentSpec{ReadOnly: true})
	reader := dial()
	_, _ = io.WriteString(reader, "not yours")
	wait.Until(b.t, "two sessions", func() bool { return len(b.publisher.Sessions()) == 2 })
	b.sendFromDevice("both", writer, reader)
	b.sendToDevice(writer, "still mine")
}

// A client whose address is not in the "from" list is disconnected, and does not displace the current client.
func TestFrom(t *testing.T) {
	b := newFixture(t, 0)
	where, dial := b.attachAs(client.KindTCP, client.AttachmentSpec{From: "10.0.0.0/8,127.0.0.1"})
	known := dial()
	b.sendToDevice(known, "known")
	other, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}).Dial("tcp", where)
	if err != nil {
		t.Fatal(err)
	}
	wait.CloseIfHung(t, "the client", other)
	defer other.Close()
	_, _ = io.WriteString(other, "other")
	b.isClosed("another address", other)
	b.sendToDevice(known, "still known")
}

// 0.0.0.0 listens on IPv4 only, while the other wildcards are dual-stack. Go reports a dual-stack listener as
// [::].
func TestWildcards(t *testing.T) {
	b := newFixture(t, 0)
	dualStack, err := net.Listen("tcp", ":0") // 0.0.0.0 on a host without IPv6
	if err != nil {
		t.Fatal(err)
	}
	both, _, _ := net.SplitHostPort(dualStack.Addr().String())
	_ = dualStack.Close()
	for address, want := range map[string]string{"0.0.0.0:0": "0.0.0.0", "[::]:0": both, ":0": both} {
		s, err := b.attacher.Attach(client.AttachmentSpec{Device: "lab", TCP: address, Expose: true, From: "127.0.0.1"}, attach.Requester{})
		host, port, _ := net.SplitHostPort(s.Where)
		if err != nil || host != want {
			t.Fatalf("%s listens on %s, %v, want %s", address, s.Where, err, want)
		}
		conn := b.dial("127.0.0.1:" + port)
		b.sendToDevice(conn, address)
		_ = conn.Close()
	}
}

// Far more clients than a port allows at once each write and half-close in turn. Their data must reach the device
// in order, without a wait for a reply between clients.
func TestShortConnections(t *testing.T) {
	for _, busy := range []profile.Busy{profile.BusyKick, profile.BusyRefuse, profile.BusyWait, profile.BusyShare} {
		for _, kind := range []client.Kind{client.KindTCP, client.KindRFC2217} {
			t.Run(fmt.Sprint(kind, " ", busy), func(t *testing.T) {
				t.Parallel()
				b := newFixtureOf(t, 0, profile.Rule{Busy: profile.BusyRefuse})
				_, dial := b.attachAs(kind, client.AttachmentSpec{Busy: busy})

				began, want := time.Now(), ""
				for i := range 80 {
					conn, text := dial(), fmt.Sprint(i, " ")
					_, _ = io.WriteString(conn, text)
					closeWrite(t, conn)
					want += text
				}

				watchdog := time.AfterFunc(40*time.Second, func() { _ = b.stick.Close() })
				defer watchdog.Stop()
				if have, err := bridgetest.ReadExactly(b.stick, len(want)); string(have) != want {
					t.Errorf("after %v the device got %q, %v, want %q", time.Since(began), have, err, want)
				}
			})
		}
	}
}

// A Telnet Synch (IAC DM) never reaches the device, whichever of its two bytes is sent as TCP urgent data.
func TestTelnetSynch(t *testing.T) {
	b := newFixture(t, 0)
	_, dial := b.attachAs(client.KindRFC2217, client.AttachmentSpec{})
	conn := dial()
	b.sendToDevice(conn, "before")
	raw, err := conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	for _, parts := range [][2]string{{"\xff", "\xf2"}, {"\xff\xf2", ""}} {
		_ = raw.Control(func(fd uintptr) { _, err = unix.SendmsgN(int(fd), []byte(parts[0]), nil, nil, unix.MSG_OOB) })
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.WriteString(conn, parts[1])
		b.sendToDevice(conn, "abc")
	}
}

// With gather set, every kind of attachment holds a reply back until the device has been quiet for that long.
func TestGatherOfEachKind(t *testing.T) {
	for _, kind := range append([]client.Kind{client.KindPTY}, listeners...) {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			b, spec := newFixture(t, 0), client.AttachmentSpec{Gather: client.Duration(client.MaxGather)}
			var app io.ReadWriteCloser
			if kind == client.KindPTY {
				spec.PTY.Link = filepath.Join(t.TempDir(), "pty")
				where, _ := b.attachAs(kind, spec)
				app = openTTY(t, where)
			} else {
				_, dial := b.attachAs(kind, spec)
				app = dial()
			}
			defer app.Close()

			b.sendToDevice(app, "ask")
			began := time.Now()
			if b.sendFromDevice("reply", app); time.Since(began) < client.MaxGather {
				t.Errorf("the reply arrived after %v, want at least %v", time.Since(began), client.MaxGather)
			}
		})
	}
}

// Two clients connect to a shared port, and one immediately sends a request. Both must get the reply.
func TestSilentClientGetsTheFirstReply(t *testing.T) {
	for _, kind := range ofThisSystem(client.KindTCP, client.KindUnix) {
		b := newFixture(t, 0)
		_, dial := b.attachAs(kind, shared)
		silent, asking := dial(), dial()
		wait.Until(b.t, "two clients", func() bool { return b.status().Clients == 2 })
		b.sendToDevice(asking, "request")
		_ = silent.SetDeadline(time.Now().Add(wait.Limit))
		b.sendFromDevice("reply", asking, silent)
	}
}
