package attach_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/wait"
)

// fixture has an Attacher and a simulated device on a real PTY, published as "lab". It runs in real time.
type fixture struct {
	t         testing.TB
	stick     io.ReadWriteCloser
	path      string // path of the device's tty
	publisher *publish.Publisher
	attacher  *attach.Attacher
	client    *client.Client // uses the same dialer as the Attacher
	states    chan registry.State

	mu      sync.Mutex
	streams []*bridgetest.Stream
	down    bool
	late    bool // delay the next stream by 20 ms
	dialed  int
}

// longHold is longer than any wait in these tests, so an expiring hold time cannot hide a session or client that
// failed to close.
const longHold = 2 * wait.Limit

// newFixture returns a fixture with the given hold time, or longHold if it is 0.
func newFixture(t testing.TB, hold time.Duration) *fixture {
	return newFixtureOf(t, hold, profile.Rule{})
}

// newFixtureOf is like newFixture, but publishes the device with the rule r. It overwrites r.Match and r.Name.
func newFixtureOf(t testing.TB, hold time.Duration, r profile.Rule, known ...profile.Profile) *fixture {
	stick, path, err := publish.OpenSimulatedPTY()
	if err != nil {
		t.Fatal(err)
	}
	wait.CloseIfHung(t, "the stick", stick)

	hold = cmp.Or(hold, longHold)
	r.Match, r.Name = profile.Match{Path: path}, "lab"
	b := &fixture{t: t, stick: stick, path: path, states: make(chan registry.State, 1000)}
	b.publisher = publish.New(publish.Config{
		Policy: profile.Policy{Rules: []profile.Rule{r}, Profiles: known},
		Ports:  publish.Ports{Discover: func() ([]profile.Candidate, error) { return nil, nil }},
		Hold:   hold,
		OnDevices: func(all []registry.Device) {
			for _, d := range all {
				b.states <- d.State
			}
		},
	})

	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	config := attach.Config{
		Hold: hold,
		Resolve: func(context.Context, string) (use.Target, error) {
			return use.Target{Owner: bridgetest.Owner, Device: "lab"}, nil
		},
		Dial: func(context.Context, identity.NodeID) (net.Conn, error) {
			x, y := bridgetest.NewStreams(65536)
			b.mu.Lock()
			defer b.mu.Unlock()
			if b.down {
				return nil, bridgetest.ErrCut
			}
			b.streams = append(b.streams, x)
			b.dialed++
			late := b.late
			b.late = false
			running.Go(func() {
				if late {
					<-time.After(20 * time.Millisecond)
				}
				_ = b.publisher.Serve(ctx, y, bridgetest.Owner)
			})
			return x, nil
		},
	}

	b.attacher, b.client = attach.New(config), bridgetest.ClientOf(config)
	t.Cleanup(func() { _ = stick.Close() })
	b.run(ctx, cancel, &running)
	return b
}

// run starts the Publisher and the Attacher, and waits until they are ready. They stop when the test ends.
func (b *fixture) run(ctx context.Context, cancel context.CancelFunc, running *sync.WaitGroup) {
	b.t.Helper()
	for _, run := range []func(context.Context) error{b.publisher.Run, b.attacher.Run} {
		running.Go(func() {
			if err := run(ctx); err != nil {
				b.t.Error(err)
			}
		})
	}
	b.t.Cleanup(func() {
		cancel()
		running.Wait()
	})
	b.await(registry.StateAvailable)
	wait.Until(b.t, "attacher runs", b.attacher.IsRunning)
}

// released waits until the owner has no session. The limit must be under 15 s: at that point the consumer drops
// undelivered data and ends the session anyway.
func (b *fixture) released() {
	b.t.Helper()
	wait.Within(b.t, "the owner's sessions to end", 10*time.Second, returns(0, func() int { return len(b.publisher.Sessions()) }))
}

// await waits until the owner publishes the device in this state.
func (b *fixture) await(want registry.State) {
	b.t.Helper()
	for wait.Receive(b.t, fmt.Sprint("the state ", want), b.states) != want {
	}
}

func (b *fixture) cut() { b.reach(true, true) }

// reach sets whether the owner is reachable. If cut is true, it also breaks the open streams.
func (b *fixture) reach(up, cut bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.down = !up
	if !cut {
		return
	}
	for _, s := range b.streams {
		s.Cut()
	}
	b.streams = nil
}

// openTTY opens a tty as a program would. The PTY is already in raw mode.
func openTTY(t testing.TB, path string) *os.File {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR|syscall.O_NOCTTY|syscall.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	wait.CloseIfHung(t, path, f)
	t.Cleanup(func() { runtime.KeepAlive(f) }) // otherwise the garbage collector could close f and end the session
	return f
}

// removeHost ends a host's sessions as its removal from the cluster does, and checks that its program is hung up.
//
// A consumer that is replacing its stream after a pause misses the CLOSE, and starts a new session. The mesh would
// keep it out, but the fixtures do not, so removeHost ends such a session too.
func removeHost(t *testing.T, owner *publish.Publisher, host identity.NodeID, app *os.File) {
	t.Helper()
	read := make(chan error, 1)
	go func() {
		_, err := app.Read(make([]byte, 1))
		read <- err
	}()

	wait.Until(t, "the hang-up", func() bool {
		owner.EndPeer(host, session.CloseError{Code: session.CodeRemoved})
		return len(read) > 0
	})
	if <-read == nil {
		t.Fatal("the program read a byte, want a hang-up")
	}
}

// everyByte returns n pseudo-random bytes that include all 256 values.
func everyByte(seed uint64, n int) []byte {
	b := bridgetest.Noise(seed, n)
	for i := range 256 {
		b[i*n/256] = byte(i)
	}
	return b
}

// exchange sends data in both directions concurrently, and checks that it arrives intact.
func exchange(t *testing.T, a, b io.ReadWriter, fromA, fromB []byte, while func()) {
	t.Helper()
	var all sync.WaitGroup
	send := func(to io.Writer, data []byte) {
		if _, err := to.Write(data); err != nil {
			t.Error(err)
		}
	}
	receive := func(who string, from io.Reader, want []byte) {
		have, err := bridgetest.ReadExactly(from, len(want))
		if err != nil || !bytes.Equal(have, want) {
			t.Errorf("data received by %s differs from the %d bytes sent (error %v)", who, len(want), err)
		}
	}

	all.Go(func() { send(a, fromA) })
	all.Go(func() { send(b, fromB) })
	all.Go(func() { receive("b", b, fromA) })
	all.Go(func() { receive("a", a, fromB) })
	while()
	all.Wait()
}

func TestPTYBothWays(t *testing.T) {
	b := newFixture(t, 0)
	link := filepath.Join(t.TempDir(), "tty")
	s, err := b.attacher.Attach(client.AttachmentSpec{Device: "lab", PTY: client.File{Link: link}}, attach.Requester{})
	if err != nil || s.Where != link {
		t.Fatalf("Attach = %+v, %v, want an attachment at %s", s, err, link)
	}
	node, err := os.Readlink(link)
	if err != nil {
		t.Fatal(err)
	}

	app := openTTY(t, link)
	b.await(registry.StateInUse)
	exchange(t, app, b.stick, everyByte(1, 65536), everyByte(2, 65536), func() {})
	exchange(t, app, b.stick, everyByte(3, 262144), everyByte(4, 262144), func() {
		for range 5 {
			b.cut()
			b.resumed()
		}
	})

	if err := app.Close(); err != nil {
		t.Fatal(err)
	}
	b.released()
	b.await(registry.StateAvailable)

	// Data sent while the PTY is closed must not reach the next program.
	if _, err := b.stick.Write([]byte("stale")); err != nil {
		t.Fatal(err)
	}
	if now, err := os.Readlink(link); err != nil || now != node {
		t.Errorf("link target = %s, %v, want it to stay %s", now, err, node)
	}

	app = openTTY(t, link)
	b.await(registry.StateInUse)
	exchange(t, app, b.stick, []byte("again"), []byte("fresh"), func() {})
	_ = app.Close()

	if all := b.attacher.Statuses(); len(all) != 1 {
		t.Errorf("got %d attachments, want 1", len(all))
	} else {
		if all[0].Lost != 0 || all[0].Gaps != 0 {
			t.Errorf("got %d lost bytes and %d gaps, want none", all[0].Lost, all[0].Gaps)
		}
		if want := uint64(65536 + 262144 + 5); all[0].Sent != want {
			t.Errorf("sent %d bytes, want %d", all[0].Sent, want)
		}
	}

	if err := b.attacher.Detach(s.ID); err != nil {
		t.Error(err)
	}
	if _, err := os.Lstat(link); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("link is still there: %v", err)
	}
}

// resumed waits until the session has a stream again.
func (b *fixture) resumed() {
	wait.Until(b.t, "session has a stream", func() bool {
		s := b.publisher.Sessions()
		return len(s) == 1 && s[0].Connected
	})
}

func TestTCPBothWays(t *testing.T) {
	b := newFixture(t, 0)
	s, err := b.attacher.Attach(client.AttachmentSpec{Device: "lab", TCP: "127.0.0.1:0", Busy: profile.BusyRefuse}, attach.Requester{})
	if err != nil {
		t.Fatal(err)
	}

	app := b.dial(s.Where)
	b.await(registry.StateInUse)
	exchange(t, app, b.stick, everyByte(1, 65536), everyByte(2, 65536), func() {})

	second := b.dial(s.Where)
	if n, err := second.Read(make([]byte, 1)); n != 0 || !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("Read by a second client = %d, %v, want a closed connection", n, err)
	}
	_ = second.Close()

	exchange(t, app, b.stick, everyByte(3, 262144), everyByte(4, 262144), func() {
		b.cut()
		b.resumed()
	})

	// Bytes written just before the close arrive.
	if _, err := app.Write([]byte("goodbye")); err != nil {
		t.Fatal(err)
	}
	_ = app.Close()
	if have, err := bridgetest.ReadExactly(b.stick, 7); err != nil || string(have) != "goodbye" {
		t.Errorf("the device got %q, %v, want goodbye", have, err)
	}
	b.released()
	b.await(registry.StateAvailable)
}

// When the hold time expires, the program is hung up, and the link points to a new, working PTY.
func TestPTYHangUp(t *testing.T) {
	b := newFixture(t, 200*time.Millisecond)
	link := filepath.Join(t.TempDir(), "tty")
	if _, err := b.attacher.Attach(client.AttachmentSpec{Device: "lab", PTY: client.File{Link: link}, Hangup: client.HangupOutage}, attach.Requester{}); err != nil {
		t.Fatal(err)
	}

	app := openTTY(t, link)
	b.await(registry.StateInUse)
	exchange(t, app, b.stick, []byte("to"), []byte("fro"), func() {})

	b.reach(false, true)
	if n, err := app.Read(make([]byte, 1)); n != 0 || err == nil {
		t.Errorf("Read after the hold time = %d, %v, want a hang-up", n, err)
	}
	_ = app.Close()

	b.reach(true, false)
	wait.Until(b.t, "a new PTY is ready", func() bool {
		_, err := os.Stat(link)
		return err == nil && b.attacher.Statuses()[0].State == use.Ready
	})
	app = openTTY(t, link)
	wait.Until(b.t, "the attachment is connected", func() bool { return b.attacher.Statuses()[0].State == use.Connected })
	exchange(t, app, b.stick, []byte("to"), []byte("fro"), func() {})
	_ = app.Close()
}

// Settings that a program applies to the PTY are forwarded to the device. The next session starts with the same
// settings.
func TestPTYLineSettings(t *testing.T) {
	b := newFixture(t, 0)
	link := filepath.Join(t.TempDir(), "tty")
	if _, err := b.attacher.Attach(client.AttachmentSpec{Device: "lab", PTY: client.File{Link: link}}, attach.Requester{}); err != nil {
		t.Fatal(err)
	}
	inForce := func() string {
		if s := b.publisher.Sessions(); len(s) == 1 {
			return s[0].Line.String()
		}
		return "no session"
	}

	app := openTTY(t, link)
	wait.Until(b.t, "the default settings", func() bool { return inForce() == "115200n81" })
	setBaud(t, app, 250000)
	wait.Until(b.t, "250000 baud", func() bool { return inForce() == "250000n81" })
	exchange(t, app, b.stick, everyByte(1, 5000), everyByte(2, 5000), func() { setBaud(t, app, 57600) })
	wait.Until(b.t, "57600 baud", func() bool { return inForce() == "57600n81" })

	_ = app.Close()
	b.released()
	app = openTTY(t, link)
	wait.Until(b.t, "57600 baud again", func() bool { return inForce() == "57600n81" })
	_ = app.Close()
}

func setBaud(t testing.TB, tty *os.File, baud uint32) {
	t.Helper()
	editTTY(t, tty, func(s *unix.Termios) {
		s.Cflag = s.Cflag&^unix.CBAUD | unix.BOTHER
		s.Ispeed, s.Ospeed = baud, baud
	})
}

// BenchmarkPTYPingPong is a 16-byte round trip through a PTY, both ends of a
// session on an in-memory stream, and the stick's PTY.
func BenchmarkPTYPingPong(bench *testing.B) {
	b := newFixture(bench, 0)
	link := filepath.Join(bench.TempDir(), "tty")
	if _, err := b.attacher.Attach(client.AttachmentSpec{Device: "lab", PTY: client.File{Link: link}}, attach.Requester{}); err != nil {
		bench.Fatal(err)
	}
	app := openTTY(bench, link)
	b.await(registry.StateInUse)

	go func() {
		buf := make([]byte, 16)
		for {
			if _, err := io.ReadFull(b.stick, buf); err != nil {
				return
			}
			if _, err := b.stick.Write(buf); err != nil {
				return
			}
		}
	}()

	buf := make([]byte, 16)
	bench.ReportAllocs()
	for bench.Loop() {
		if _, err := app.Write(buf); err != nil {
			bench.Fatal(err)
		}
		if _, err := io.ReadFull(app, buf); err != nil {
			bench.Fatal(err)
		}
	}
	_ = app.Close()
}

// Data and settings from before the session opens reach the device in their original order.
func TestPTYBeforeSession(t *testing.T) {
	b := newFixture(t, 0)
	link := filepath.Join(t.TempDir(), "tty")
	if _, err := b.attacher.Attach(client.AttachmentSpec{Device: "lab", PTY: client.File{Link: link}}, attach.Requester{}); err != nil {
		t.Fatal(err)
	}

	b.reach(false, true)
	app := openTTY(t, link)
	if err := app.SetWriteDeadline(time.Now().Add(wait.Limit)); err != nil {
		t.Fatal(err)
	}

	// Each block is larger than the kernel's buffers. A write therefore completes only if the agent reads it, and
	// delivery completes only once the test reads from the device.
	const block = 30000
	for i, baud := range []uint32{1200, 2400} {
		setBaud(t, app, baud)
		if _, err := app.Write(bytes.Repeat([]byte{byte(i)}, block)); err != nil {
			t.Fatalf("write block %d: %v", i, err)
		}
	}

	b.reach(true, false)
	inForce := func(want string) {
		t.Helper()
		wait.Until(b.t, want, func() bool {
			s := b.publisher.Sessions()
			return len(s) == 1 && s[0].Line.String() == want
		})
	}

	inForce("1200n81")
	got := make([]byte, 2*block)
	want := append(make([]byte, block), bytes.Repeat([]byte{1}, block)...)
	if _, err := io.ReadFull(b.stick, got); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the device's data differs from what was written (error %v)", err)
	}
	inForce("2400n81")
	_ = app.Close()
}

// Settings take effect even if the program applies them before the agent has noticed that the PTY is open.
func TestPTYSetAtOnce(t *testing.T) {
	b := newFixture(t, 0)
	link := filepath.Join(t.TempDir(), "tty")
	if _, err := b.attacher.Attach(client.AttachmentSpec{Device: "lab", PTY: client.File{Link: link}}, attach.Requester{}); err != nil {
		t.Fatal(err)
	}
	for i := 0; i < 30 && !t.Failed(); i++ {
		app := openTTY(t, link)
		setBaud(t, app, uint32(1000+i))
		want := fmt.Sprintf("%dn81", 1000+i)
		wait.Until(b.t, want, func() bool {
			s := b.publisher.Sessions()
			return len(s) == 1 && s[0].Line.String() == want
		})
		_ = app.Close()
		b.released()
	}
}

// TestPTYShortOpens: programs that open and close at once, as stty does, do not disturb the next one.
func TestPTYShortOpens(t *testing.T) {
	b := newFixture(t, 0)
	link := filepath.Join(t.TempDir(), "tty")
	if _, err := b.attacher.Attach(client.AttachmentSpec{Device: "lab", PTY: client.File{Link: link}}, attach.Requester{}); err != nil {
		t.Fatal(err)
	}
	dialed := func() int {
		b.mu.Lock()
		defer b.mu.Unlock()
		return b.dialed
	}

	for i := 0; i < 20 && !t.Failed(); i++ {
		b.mu.Lock()
		b.late = true
		before := b.dialed
		b.mu.Unlock()
		short := openTTY(t, link)
		wait.Until(b.t, "the short open has dialed", func() bool { return dialed() > before })
		_ = short.Close()

		app := openTTY(t, link)
		setBaud(t, app, uint32(1000+i))
		want := fmt.Sprintf("%dn81", 1000+i)
		wait.Until(b.t, want, func() bool {
			s := b.publisher.Sessions()
			return len(s) == 1 && s[0].Line.String() == want && b.attacher.Statuses()[0].State == use.Connected
		})

		_ = app.Close()
		b.released()
	}
}
