package tests

import (
	"bufio"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestRestart restarts the consumer's agent under traffic, with a service manager that stores its file
// descriptors. The program keeps its PTY open and must lose no data.
func TestRestart(t *testing.T) {
	t.Parallel()
	s := newRestarted(t, lab.NewManager(t))

	there, back := s.traffic()
	var silent []time.Duration
	for range 5 {
		silent = append(silent, s.restart(s.consumer.Restart))
	}
	s.finish()

	for _, f := range []*numbers{there, back} {
		if f.missing() != 0 {
			t.Errorf("%s: %s, want none missing", f.way, f)
		}
		if f.doubled != 0 {
			t.Errorf("%s: %s, want none duplicated", f.way, f)
		}
		if f.reordered != 0 {
			t.Errorf("%s: %s, want none reordered", f.way, f)
		}
		if f.torn != 0 {
			t.Errorf("%s: %s, want none torn", f.way, f)
		}
		t.Logf("%s: %s", f.way, f)
	}
	slices.Sort(silent)
	t.Logf("time without data over a restart: %v", silent)

	a := s.attachment()
	if a.Gaps != 0 || a.Lost != 0 || a.Resumed != len(silent) {
		t.Errorf("attachment has %d gaps, %d bytes lost, %d resumes; want %d resumes and nothing lost", a.Gaps, a.Lost, a.Resumed, len(silent))
	}
	if a.Sent != there.bytes.Load() || a.Received != back.bytes.Load() {
		t.Errorf("attachment sent %d and received %d bytes, want %d and %d", a.Sent, a.Received, there.bytes.Load(), back.bytes.Load())
	}
}

// TestRestartAfterKill is like TestRestart, but kills the agent. Data in flight is lost and must be reported as a
// gap. Nothing may be duplicated, and the PTY must stay open.
func TestRestartAfterKill(t *testing.T) {
	t.Parallel()
	s := newRestarted(t, lab.NewManager(t))

	there, back := s.traffic()
	for range 5 {
		t.Logf("time without data: %v", s.restart(s.consumer.KillAndRestart))
	}
	s.finish()

	for _, f := range []*numbers{there, back} {
		if f.doubled != 0 || f.reordered != 0 {
			t.Errorf("%s: %s, want none doubled or reordered", f.way, f)
		}
		t.Logf("%s: %s", f.way, f)
	}
	if there.missing()+back.missing()+there.torn+back.torn == 0 {
		t.Error("no data was lost, want enough traffic that a kill loses some")
	}

	// Each agent counts only the kill just before it, so the attachment shows only the last one.
	if a := s.attachment(); a.Gaps == 0 {
		t.Errorf("attachment %+v has no gap", a)
	}
	if n := strings.Count(s.consumer.Log(), "terminal taken over from a process that was killed"); n != 5 {
		t.Errorf("the consumer logged %d kills, want 5", n)
	}
	if n := strings.Count(s.edge.Log(), "consumer lost bytes for the device"); n != 5 {
		t.Errorf("the owner logged %d gaps, want 5", n)
	}
}

// pipes combines a process's stdin and stdout.
type pipes struct {
	io.Writer
	out *os.File
}

func (p pipes) Read(b []byte) (int, error)           { return p.out.Read(b) }
func (p pipes) SetReadDeadline(late time.Time) error { return p.out.SetReadDeadline(late) }

// TestConsoleOutlivesItsAgent keeps a console open while the local agent restarts and crashes. The console runs
// its own session with the owner, so it must lose no data.
func TestConsoleOutlivesItsAgent(t *testing.T) {
	t.Parallel()
	s := newConsumer(t, lab.NewManager(t))

	console := exec.Command(lab.Program(t), "console", "stick", "--socket", s.consumer.Socket())
	in, err := console.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := console.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	var said strings.Builder
	console.Stderr = &said
	if err := console.Start(); err != nil {
		t.Fatal(err)
	}
	defer console.Process.Kill()
	s.app = pipes{in, out.(*os.File)}
	wait.For(t, "the console's session", func() error {
		if all, err := s.edge.Client().Sessions(t.Context()); err != nil || len(all) != 1 {
			return fmt.Errorf("sessions are %+v, %v", all, err)
		}
		return nil
	})

	there, back := s.traffic()
	for range 3 {
		t.Logf("time without data over a restart: %v", s.restart(s.consumer.Restart))
		t.Logf("time without data over a crash: %v", s.restart(s.consumer.KillAndRestart))
	}
	s.finish()

	for _, f := range []*numbers{there, back} {
		if f.missing() != 0 {
			t.Errorf("%s: %s, want none missing", f.way, f)
		}
		if f.doubled != 0 {
			t.Errorf("%s: %s, want none duplicated", f.way, f)
		}
		if f.reordered != 0 {
			t.Errorf("%s: %s, want none reordered", f.way, f)
		}
		if f.torn != 0 {
			t.Errorf("%s: %s, want none torn", f.way, f)
		}
		t.Logf("%s: %s", f.way, f)
	}

	in.Close()
	if err := console.Wait(); err != nil || said.Len() > 0 {
		t.Errorf("the console exited with %v and stderr %q, want a clean exit", err, &said)
	}
}

// TestRestartWithoutAttachment deletes a stored attachment while the agent is stopped. The next agent must hang up
// the PTY and remove its link.
func TestRestartWithoutAttachment(t *testing.T) {
	t.Parallel()
	manager := lab.NewManager(t)
	s := newRestarted(t, manager)
	if kept := manager.Kept(); len(kept) != 2 {
		t.Fatalf("the service manager holds %v, want a PTY master and a record", kept)
	}

	s.consumer.Stop()
	if target, err := os.Readlink(s.link); err != nil || target != s.node {
		t.Errorf("while no agent runs the link points to %q, %v, want %s", target, err, s.node)
	}

	if err := os.Remove(filepath.Join(s.consumer.Dir, "state", "attachments.json")); err != nil {
		t.Fatal(err)
	}
	s.consumer.Start()
	// The short limit proves that the agent releases the PTY at startup, not after a timeout.
	wait.Within(t, "the terminal to be released", 10*time.Second, func() error {
		if kept := manager.Kept(); len(kept) > 0 {
			return fmt.Errorf("the service manager still holds %v", kept)
		}
		return nil
	})

	_ = s.app.SetReadDeadline(time.Now().Add(wait.Limit))
	if n, err := s.app.Read(make([]byte, 1)); err == nil || os.IsTimeout(err) {
		t.Errorf("the application reads %d bytes, %v, want to be hung up", n, err)
	}
	if _, err := os.Lstat(s.link); !os.IsNotExist(err) {
		t.Errorf("the link is still there: %v", err)
	}
}

// application is a program's end of an open device.
type application interface {
	io.ReadWriter
	SetReadDeadline(time.Time) error
}

// restarted is the fixture for restart tests: an owner, a consumer, and a program that exchanges numbered lines
// with the device.
type restarted struct {
	t              *testing.T
	edge, consumer *lab.Agent
	device         *lab.TTY
	app            application
	link, node     string
	there, back    *numbers
	running        sync.WaitGroup
	stop           chan struct{}
}

// newConsumer starts the two agents; no application has the device open.
func newConsumer(t *testing.T, manager *lab.Manager) *restarted {
	t.Helper()
	s := &restarted{t: t, device: lab.NewTTY(t), stop: make(chan struct{})}
	secret, first, second := lab.NewSecret(t), freeUDP(t), freeUDP(t)
	s.edge = lab.StartAgent(t, nil, "edge", secret, lab.Settings{
		"mesh": lab.Settings{"listen": first}, "devices": lab.Device("stick", s.device.Path),
	})
	s.consumer = lab.StartManagedAgent(t, manager, "consumer", secret, lab.Settings{
		"mesh": lab.Settings{"listen": second}, "cluster": lab.Settings{"join": []string{first}},
	})
	s.consumer.WaitDevice("stick")
	return s
}

func newRestarted(t *testing.T, manager *lab.Manager) *restarted {
	t.Helper()
	s := newConsumer(t, manager)
	s.open()
	return s
}

// open attaches the device as a PTY and opens it.
func (s *restarted) open() {
	t := s.t
	t.Helper()
	s.link = filepath.Join(s.consumer.Dir, "tty")
	s.consumer.MustRun("attach", "stick", "--pty", s.link)
	s.app = lab.OpenTTY(t, s.link)
	s.consumer.WaitAttachment(s.link, client.AttachmentConnected)
	var err error
	if s.node, err = os.Readlink(s.link); err != nil {
		t.Fatal(err)
	}
}

// traffic starts sending numbered lines in both directions.
func (s *restarted) traffic() (there, back *numbers) {
	s.there, s.back = newNumbers("to the device"), newNumbers("to the application")
	for _, way := range []struct {
		*numbers
		from io.Writer
		to   io.Reader
	}{{s.there, s.app, s.device}, {s.back, s.device, s.app}} {
		s.running.Go(func() { way.send(s.t, way.from, s.stop) })
		s.running.Go(func() { way.receive(s.t, way.to) })
	}
	s.flows(wait.Limit)
	return s.there, s.back
}

// flows waits until lines sent after the call have arrived in both directions.
func (s *restarted) flows(limit time.Duration) {
	s.t.Helper()
	until := []int64{s.there.sent.Load() + 10, s.back.sent.Load() + 10}
	wait.Within(s.t, "data both ways", limit, func() error {
		for i, f := range []*numbers{s.there, s.back} {
			if n := f.last.Load(); n < until[i] {
				return fmt.Errorf("%s: number %d of %d", f.way, n, until[i])
			}
		}
		return nil
	})
}

// restart calls how, waits for data to flow again, and returns the longest interruption in either direction.
func (s *restarted) restart(how func()) time.Duration {
	s.t.Helper()
	s.there.longest.Store(0)
	s.back.longest.Store(0)
	how()
	s.flows(20 * time.Second) // must not depend on QUIC's 30 s idle timeout
	if target, err := os.Readlink(s.link); s.link != "" && (err != nil || target != s.node) {
		s.t.Errorf("the link points to %q, %v, want %s", target, err, s.node)
	}
	return time.Duration(max(s.there.longest.Load(), s.back.longest.Load())).Round(time.Millisecond)
}

// finish stops the senders, waits for their last lines to arrive, and stops the receivers.
func (s *restarted) finish() {
	s.t.Helper()
	close(s.stop)
	wait.For(s.t, "the last numbers", func() error {
		for _, f := range []*numbers{s.there, s.back} {
			if f.last.Load() != f.sent.Load() || f.sending.Load() {
				return fmt.Errorf("%s: number %d of %d", f.way, f.last.Load(), f.sent.Load())
			}
		}
		return nil
	})
	past := time.Now()
	_ = s.app.SetReadDeadline(past)
	_ = s.device.SetDeadline(past)
	s.running.Wait()
}

func (s *restarted) attachment() client.Attachment {
	s.t.Helper()
	all, err := s.consumer.Client().Attachments(s.t.Context())
	if err != nil || len(all) != 1 {
		s.t.Fatalf("attachments = %+v, %v; want one", all, err)
	}
	return all[0]
}

// numbers is one direction of traffic. Each line has a sequence number and a checksum, so it can be verified even
// if earlier data was lost.
type numbers struct {
	way     string
	sent    atomic.Int64 // last number written
	last    atomic.Int64 // highest number received
	bytes   atomic.Uint64
	longest atomic.Int64 // longest pause between received lines, in ns
	sending atomic.Bool

	// Owned by the receiver. Read these only after it has stopped.
	came, doubled, reordered, torn int
	seen                           map[int64]bool
}

func newNumbers(way string) *numbers { return &numbers{way: way, seen: map[int64]bool{}} }

// numberPause is the interval between lines, which gives 10 kB/s.
const numberPause = 2 * time.Millisecond

func (f *numbers) line(n int64) string {
	text := fmt.Sprintf("%010d", n)
	return fmt.Sprintf("%s %08x\n", text, crc32.ChecksumIEEE([]byte(f.way+text)))
}

func (f *numbers) send(t *testing.T, w io.Writer, stop <-chan struct{}) {
	f.sending.Store(true)
	defer f.sending.Store(false)
	tick := time.NewTicker(numberPause)
	defer tick.Stop()
	for n := int64(1); ; n++ {
		size, err := io.WriteString(w, f.line(n))
		if err != nil {
			t.Errorf("%s: write line %d: %v", f.way, n, err)
			return
		}
		f.bytes.Add(uint64(size))
		f.sent.Store(n)
		select {
		case <-stop:
			return
		case <-tick.C:
		}
	}
}

func (f *numbers) receive(t *testing.T, r io.Reader) {
	lines := bufio.NewReader(r)
	before := time.Now()
	for {
		text, err := lines.ReadString('\n')
		if err != nil {
			if !os.IsTimeout(err) {
				t.Errorf("%s: read after line %d: %v", f.way, f.last.Load(), err)
			}
			return
		}

		if pause := time.Since(before); int64(pause) > f.longest.Load() {
			f.longest.Store(int64(pause))
		}
		before = time.Now()

		// If a gap cut off the end of a line, the fragment may be followed by a complete line.
		const size = len("0000000000 00000000\n")
		whole := text[max(0, len(text)-size):]
		var n int64
		if _, err := fmt.Sscanf(whole, "%d", &n); err != nil || f.line(n) != whole {
			f.torn++
			continue
		}
		if len(text) > size {
			f.torn++
		}

		f.came++
		switch {
		case f.seen[n]:
			f.doubled++
		case n < f.last.Load():
			f.reordered++
		}
		f.seen[n] = true
		f.last.Store(max(n, f.last.Load()))
	}
}

// missing returns the number of lines that were sent but not received.
func (f *numbers) missing() int { return int(f.sent.Load()) - len(f.seen) }

// String summarizes the counts.
func (f *numbers) String() string {
	return fmt.Sprintf("%d sent, %d missing, %d doubled, %d reordered, %d torn", f.sent.Load(), f.missing(), f.doubled, f.reordered, f.torn)
}

// freeUDP returns an unused UDP address on the loopback interface.
func freeUDP(t *testing.T) string {
	t.Helper()
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	return conn.LocalAddr().String()
}
