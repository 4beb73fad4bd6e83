package handover_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/handover"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/seeds"
	"github.com/serialspan/serialspan/tests/wait"
)

// If this environment variable is set, the test binary runs program with the given directory instead of the tests.
const programVariable = "HANDOVER_TEST_PROGRAM"

func TestMain(m *testing.M) {
	dir := os.Getenv(programVariable)
	if dir == "" {
		goleak.VerifyTestMain(m)
		return
	}
	if err := program(dir); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// program attaches the device until it is replaced. It prints "stands" when the attachment is ready.
func program(dir string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	log := slog.New(slog.NewTextHandler(os.Stderr, nil)).With("pid", os.Getpid())
	store, err := handover.Open(ctx, filepath.Join(dir, "hand.sock"), log)
	if err != nil {
		return err
	}

	a := attach.New(attach.Config{
		Resolve: func(context.Context, string) (use.Target, error) {
			return use.Target{Owner: bridgetest.Owner, Device: "lab"}, nil
		},
		Dial: func(ctx context.Context, _ identity.NodeID) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", filepath.Join(dir, "owner.sock"))
		},
		Files: store, Logger: log,
	})
	if _, err := a.Attach(client.AttachmentSpec{Device: "lab", PTY: client.File{Link: filepath.Join(dir, "tty")}}, attach.Requester{}); err != nil {
		return err
	}

	go func() {
		if a.WaitSetUp(ctx) == nil {
			fmt.Println("stands")
		}
	}()
	return store.Run(ctx, a.Run)
}

// fixture publishes a simulated device, and serves it to subprocesses over a UNIX socket.
type fixture struct {
	t         *testing.T
	dir       string
	stick     io.ReadWriteCloser
	publisher *publish.Publisher
	log       bytes.Buffer // concatenated logs of all subprocesses
}

func newFixture(t *testing.T) *fixture {
	stick, path, err := publish.OpenSimulatedPTY()
	if err != nil {
		t.Fatal(err)
	}
	wait.CloseIfHung(t, "the stick", stick)
	b := &fixture{t: t, dir: t.TempDir(), stick: stick}
	b.publisher = publish.New(publish.Config{
		Policy: profile.Policy{Rules: []profile.Rule{{Match: profile.Match{Path: path}, Name: "lab"}}},
		Ports:  publish.Ports{Discover: func() ([]profile.Candidate, error) { return nil, nil }},
	})

	l, err := net.Listen("unix", filepath.Join(b.dir, "owner.sock"))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = b.publisher.Run(ctx) })
	running.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			running.Go(func() { _ = b.publisher.Serve(ctx, conn, identity.NodeID{7}) })
		}
	})

	t.Cleanup(func() {
		cancel()
		_ = l.Close()
		running.Wait()
		_ = stick.Close()
		if t.Failed() {
			t.Log("\n" + b.log.String())
		}
	})
	return b
}

// running is a subprocess that runs program.
type running struct {
	*exec.Cmd
	ready chan bool // receives true when the attachment is ready, or false on an early exit
	log   bytes.Buffer
}

func (b *fixture) start() *running {
	b.t.Helper()
	p := &running{Cmd: exec.Command(os.Args[0]), ready: make(chan bool, 1)}
	p.Env = append(os.Environ(), programVariable+"="+b.dir)
	p.Stderr = &p.log
	out, err := p.StdoutPipe()
	if err == nil {
		err = p.Start()
	}
	if err != nil {
		b.t.Fatal(err)
	}
	go func() {
		line, _ := bufio.NewReader(out).ReadString('\n')
		p.ready <- line == "stands\n"
	}()
	return p
}

// startAndWait starts a program and waits until its attachments are ready.
func (b *fixture) startAndWait() *running {
	b.t.Helper()
	p := b.start()
	if !wait.Receive(b.t, "the subprocess to start", p.ready) {
		b.end(p)
		b.t.Fatal("the subprocess exited before its attachment was ready")
	}
	return p
}

// end waits until a program has ended, and returns its error.
func (b *fixture) end(p *running) error {
	err := p.Wait()
	b.log.Write(p.log.Bytes())
	return err
}

func (b *fixture) open() *os.File {
	b.t.Helper()
	app, err := os.OpenFile(filepath.Join(b.dir, "tty"), os.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK, 0)
	wait.CloseIfHung(b.t, "the PTY", app)
	if err == nil {
		err = app.SetDeadline(time.Now().Add(wait.Limit))
	}
	if err != nil {
		b.t.Fatal(err)
	}
	return app
}

// flow streams random data until end is called. end waits for all of it to arrive, and verifies it.
func flow(t *testing.T, way string, to io.Writer, from io.Reader) (read func() int, end func()) {
	var wrote, have bytes.Buffer
	var mu sync.Mutex
	over, last := false, false
	random := rand.New(rand.NewPCG(seeds.One(t), uint64(len(way))))
	var both sync.WaitGroup

	both.Go(func() {
		source := rand.NewChaCha8([32]byte{byte(len(way))})
		for done := false; !done; {
			piece := make([]byte, 1+random.IntN(3000))
			_, _ = source.Read(piece)
			mu.Lock()
			wrote.Write(piece)
			last = over
			done = last
			mu.Unlock()
			if _, err := to.Write(piece); err != nil {
				t.Errorf("write %s: %v", way, err)
				return
			}
		}
	})

	both.Go(func() {
		buf := make([]byte, 4096)
		for all := false; !all; {
			n, err := from.Read(buf)
			mu.Lock()
			have.Write(buf[:n])
			all = last && have.Len() >= wrote.Len()
			mu.Unlock()
			if err != nil {
				t.Errorf("read the data sent %s: %v", way, err)
				return
			}
		}
	})

	read = func() int {
		mu.Lock()
		defer mu.Unlock()
		return have.Len()
	}
	return read, func() {
		mu.Lock()
		over = true
		mu.Unlock()
		both.Wait()
		if !bytes.Equal(wrote.Bytes(), have.Bytes()) {
			t.Errorf("%s: %d bytes written and %d read, which differ", way, wrote.Len(), have.Len())
		}
		t.Logf("%s: %d bytes", way, have.Len())
	}
}

// A process hands its PTY over to a successor twice, while data flows in both directions. Before each handover,
// three other successors die partway through. No data may be lost.
func TestReplaced(t *testing.T) {
	b := newFixture(t)
	program := b.startAndWait()
	app := b.open()
	there, endThere := flow(t, "to the device", app, b.stick)
	// Without a session, the device's bytes are dropped.
	wait.Until(t, "a session", func() bool { return len(b.publisher.Sessions()) > 0 })
	back, endBack := flow(t, "from the device", b.stick, app)

	moves := func() {
		t.Helper()
		before := [2]int{there(), back()}
		wait.For(t, "bytes in both directions", func() error {
			if to, from := there()-before[0], back()-before[1]; min(to, from) < 100_000 {
				return fmt.Errorf("only %d and %d bytes have moved", to, from)
			}
			return nil
		})
	}

	// Data also flows while a process stops, so moving bytes do not prove that a handover is over.
	// A pause of this process makes the session resume too, so the test cannot expect an exact count.
	first := b.publisher.Sessions()[0].ID
	resumesAfter := func(handOver func()) {
		t.Helper()
		before := b.publisher.Sessions()[0].Resumed
		handOver()
		wait.Until(t, "the session to resume", func() bool {
			s := b.publisher.Sessions()
			return len(s) == 1 && s[0].Resumed > before
		})
		moves()
	}

	moves()
	for range 2 {
		for packets := range 3 { // a handover has one packet for the PTY and one for the socket
			resumesAfter(func() { b.abortHandover(packets) })
		}
		resumesAfter(func() {
			next := b.startAndWait()
			if err := b.end(program); err != nil {
				t.Errorf("the replaced process exited with %v, want success", err)
			}
			program = next
		})
	}

	endThere()
	endBack()
	if s := b.publisher.Sessions(); len(s) != 1 || s[0].ID != first || s[0].Gaps != 0 {
		t.Errorf("sessions %+v, want only %v, without a gap", s, first)
	}

	_ = app.Close()
	_ = program.Process.Signal(syscall.SIGTERM)
	if err := b.end(program); err != nil {
		t.Error(err)
	}
}

// A handover request from a different user is rejected, and does not stop the attachments.
func TestOtherUserIsRejected(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root to be another user")
	}

	path := filepath.Join(t.TempDir(), "hand.sock")
	store, err := handover.Open(t.Context(), path, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	for dir := path; dir != os.TempDir(); dir = filepath.Dir(dir) { // make all directories writable
		if err := os.Chmod(dir, 0o777); err != nil {
			t.Fatal(err)
		}
	}

	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() {
		ended <- store.Run(ctx, func(ctx context.Context) error {
			<-ctx.Done()
			return nil
		})
	}()

	asked := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so that the thread exits with the goroutine
		if _, _, failed := syscall.RawSyscall(unix.SYS_SETRESUID, 65534, 65534, 65534); failed != 0 {
			asked <- failed
			return
		}
		conn, err := net.Dial("unixpacket", path)
		if err == nil {
			_, err = conn.Read(make([]byte, 300))
			_ = conn.Close()
		}
		asked <- err
	}()

	if err := wait.Receive(t, "the request", asked); !errors.Is(err, io.EOF) {
		t.Errorf("handover request by a different user = %v, want EOF", err)
	}
	select {
	case err := <-ended:
		t.Errorf("Run returned %v after a different user's request, want it to keep running", err)
	default:
	}

	stop()
	if err := wait.Receive(t, "the goroutine to end", ended); err != nil {
		t.Error(err)
	}
}

// abortHandover imitates a successor that requests a handover and dies after the given number of packets.
func (b *fixture) abortHandover(packets int) {
	b.t.Helper()
	conn, err := net.Dial("unixpacket", filepath.Join(b.dir, "hand.sock"))
	if err != nil {
		b.t.Fatal(err)
	}
	wait.CloseIfHung(b.t, "the connection", conn)
	defer conn.Close()
	for range packets {
		if n, err := conn.Read(make([]byte, 300)); n == 0 { // the kernel closes received files, since there is no buffer for them
			b.t.Logf("died early: %v", err)
			return
		}
	}
}

// A process is killed at a random point during its handover. Either the successor takes over the PTY, or the
// application is hung up and opens a new one. No data may arrive twice.
func TestPredecessorKilled(t *testing.T) {
	b := newFixture(t)
	var last atomic.Int64 // the latest number that the device received
	var reading sync.WaitGroup
	reading.Go(func() {
		lines := bufio.NewReader(b.stick)
		for {
			line, err := lines.ReadString('\n')
			if err != nil {
				return
			}
			n, err := strconv.ParseInt(strings.TrimSpace(line), 10, 64)
			if err != nil || len(line) != 8 {
				continue // a gap damaged this line
			}
			if before := last.Swap(n); n <= before {
				t.Errorf("the device got %d after %d, want increasing numbers", n, before)
			}
		}
	})

	began := time.Now()
	program, app, next := b.startAndWait(), (*os.File)(nil), int64(1)
	start := time.Since(began)
	says := func() (err error) {
		if app == nil {
			app = b.open()
		}
		_, err = fmt.Fprintf(app, "%07d\n", next)
		next++
		return err
	}

	lived, random := 0, rand.New(rand.NewPCG(seeds.One(t), 0))
	for range 20 {
		successor := b.start()
		for killed := time.After(time.Duration(random.Int64N(int64(2 * start)))); killed != nil; {
			select {
			case <-killed:
				killed = nil
			default:
				if says() != nil {
					t.Fatal("the application was hung up before the process was killed")
				}
			}
		}

		_ = program.Process.Kill()
		_ = b.end(program)
		if !wait.Receive(t, "the subprocess to start", successor.ready) {
			t.Fatal("the successor exited before its attachment was ready")
		}
		program = successor

		if says() == nil {
			lived++
		} else {
			_ = app.Close()
			app = nil
		}

		first := next
		wait.Until(t, "bytes written from now on arrive", func() bool {
			if last.Load() >= first {
				return true
			}
			if err := says(); err != nil {
				t.Fatalf("write to the successor's PTY: %v", err)
			}
			return false
		})
	}

	t.Logf("the terminal lived on in %d of 20 times", lived)
	_ = app.Close()
	_ = program.Process.Signal(syscall.SIGTERM)
	_ = b.end(program)
	_ = b.stick.Close()
	reading.Wait()
}
