package attach_test

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/wait"
)

// PTY tests must run in real time, so they use a max_stale that they either clearly exceed or never reach.
const (
	shortLimit = 300 * time.Millisecond
	longLimit  = time.Hour
)

// wantCommands checks that the device gets the commands in want, and that the others in written count as lost. Then it
// checks that the program's next command arrives.
func (r *restartFixture) wantCommands(program io.Writer, written, want string) {
	r.t.Helper()
	wantRead(r.t, r.stick, []byte(want))
	wait.Until(r.t, "the dropped commands are counted", func() bool {
		s := r.status()
		return s.State == use.Connected && int(s.Lost) == len(written)-len(want)
	})

	r.wantNextCommand(program)
}

// wantNextCommand checks that a new command arrives. A pause of this process can make it older than a short limit. The
// agent must then count it as lost, and deliver the one after it.
func (r *restartFixture) wantNextCommand(program io.Writer) {
	r.t.Helper()
	arrived := make(chan []byte, 1)
	go func() {
		got, _ := wait.Read(r.stick, len("next")) // an error gives the wrong bytes
		arrived <- got
	}()

	for len(arrived) == 0 {
		began, lost := time.Now(), r.status().Lost
		time.Sleep(session.MaxBurst) // so that the command is not part of a dropped burst
		mustWrite(r.t, program, []byte("next"))
		wait.Until(r.t, "the command is delivered or dropped", func() bool { return len(arrived) > 0 || r.status().Lost > lost })

		oldest := time.Since(began) - session.MaxBurst
		mayBeStale := r.maxStale > 0 && oldest >= r.maxStale
		if len(arrived) == 0 && !mayBeStale {
			r.t.Fatalf("a new command was dropped after at most %v", oldest)
		}
	}
	if got := <-arrived; string(got) != "next" {
		r.t.Fatalf("the device got %q, want the new command", got)
	}
}

// reopenInOutage begins an outage, in which a program writes "first,", reopens its PTY and writes "unlock". It
// returns when the agent has read both.
func (r *restartFixture) reopenInOutage() *os.File {
	r.t.Helper()
	first := r.open()
	r.becomes(use.Connected)
	r.reach(false)
	r.becomes(use.Holding)
	mustWrite(r.t, first, []byte("first,"))
	_ = first.Close()
	wait.Until(r.t, "the agent has seen the close", func() bool { return r.attacher.HasQueuedControl(r.status().ID) })

	second := r.open()
	mustWrite(r.t, second, []byte("unlock"))
	master, err := r.files.master().SyscallConn()
	if err != nil {
		r.t.Fatal(err)
	}
	wait.Until(r.t, "the agent has read ahead", func() (isDrained bool) {
		_ = master.Control(func(fd uintptr) {
			ready, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
			isDrained = err == nil && ready == 0
		})
		return isDrained
	})
	return second
}

// A program reopens its PTY during an outage. The age of its command counts from the write, even across agent
// restarts.
func TestStaleCommandAfterReopenOfPTY(t *testing.T) {
	for name, c := range map[string]struct {
		limit    time.Duration
		restarts int
		want     string
	}{
		"stale":                {shortLimit, 0, ""},
		"stale, with restarts": {shortLimit, 2, ""},
		"fresh":                {longLimit, 0, "first,unlock"},
		"fresh, with restarts": {longLimit, 2, "first,unlock"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRestartFixtureOf(t, profile.Rule{MaxStale: c.limit})
			program := r.reopenInOutage()
			time.Sleep(2*shortLimit + session.MinAllowance) // within the allowance, a command may still arrive
			for range c.restarts {
				r.restart()
			}
			r.reach(true)

			r.wantCommands(program, "first,unlock", c.want)
		})
	}
}

// The device sends data for a program that has closed the PTY. The next program must not read it.
func TestNextProgramOnPTYGetsNoOldResponse(t *testing.T) {
	r := newRestartFixtureOf(t, profile.Rule{MaxStale: longLimit})
	program := r.reopenInOutage()
	mustWrite(t, r.stick, []byte("old"))
	r.reach(true)
	r.wantCommands(program, "first,unlock", "first,unlock")

	mustWrite(t, r.stick, []byte("new"))
	wantRead(t, program, []byte("new"))
}

// A program writes to its PTY while the agent is stopped. With max_stale, the command is dropped after a long stop
// or a crash.
func TestCommandWhileAgentIsDown(t *testing.T) {
	keepRecord := func(*os.File) error { return nil }
	loseRecord := func(memory *os.File) error { return memory.Truncate(0) }
	for name, c := range map[string]struct {
		limit  time.Duration
		record func(memory *os.File) error
		want   string
	}{
		"a long restart":          {shortLimit, keepRecord, ""},
		"a short restart":         {longLimit, keepRecord, "unlock"},
		"a crash":                 {longLimit, loseRecord, ""},
		"a crash without a limit": {0, loseRecord, "unlock"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRestartFixtureOf(t, profile.Rule{MaxStale: c.limit})
			program := r.open()
			r.becomes(use.Connected)
			r.end()
			if err := c.record(r.files.memory()); err != nil {
				t.Fatal(err)
			}

			mustWrite(t, program, []byte("unlock"))
			if c.limit != longLimit {
				time.Sleep(c.limit + shortLimit + session.MinAllowance)
			}
			r.start()

			r.wantCommands(program, "unlock", c.want)
		})
	}
}

// stalledFiles is a store that keeps the previous process's files to itself.
type stalledFiles struct{ *memFiles }

func (stalledFiles) Names() []string        { return nil }
func (stalledFiles) Take(string) []*os.File { return nil }
func (stalledFiles) HasMissedFiles() bool   { return true }

// A program can keep writing to a PTY that a stalled keeper holds. That counts as a gap, but a first start does not.
func TestStalledStoreCountsGap(t *testing.T) {
	link := filepath.Join(t.TempDir(), "tty")
	previous := attach.Memory{Version: 1, Links: map[string]attach.MadeLink{link: {Node: "/dev/pts/none"}}}

	for wantGaps, memory := range []attach.Memory{{}, previous} {
		files := &memFiles{t: t, kept: map[string][]*os.File{}}
		if got := gapsAtStart(t, attach.Config{Files: stalledFiles{files}, Memory: memory}, link); got != wantGaps {
			t.Errorf("%d gaps, want %d", got, wantGaps)
		}

		for name := range files.kept {
			_ = files.Drop(name)
		}
	}
}

// A crash without a keeper loses the queued data of closed programs. That counts as a gap, but a clean stop does not.
func TestCrashWithoutStoreCountsGap(t *testing.T) {
	const node = "/dev/pts/1048575"
	link := filepath.Join(t.TempDir(), "tty")
	if err := os.Symlink(node, link); err != nil { // only a killed agent leaves its link behind
		t.Fatal(err)
	}

	for start, want := range []int{1, 0} {
		memory := attach.Memory{Version: 1, Links: map[string]attach.MadeLink{link: {Node: node}}}
		if got := gapsAtStart(t, attach.Config{Memory: memory}, link); got != want {
			t.Errorf("start %d: %d gaps, want %d", start, got, want)
		}
	}
}

// A store that was emptied after a clean stop may have lost data, but the agent has not crashed.
func TestEmptiedStoreIsNotReportedAsCrash(t *testing.T) {
	const node = "/dev/pts/1048575"
	link := filepath.Join(t.TempDir(), "tty")
	if err := os.Symlink(node, link); err != nil {
		t.Fatal(err)
	}

	var texts []string
	files := &memFiles{t: t, kept: map[string][]*os.File{}}
	config := attach.Config{
		Files:  files,
		Memory: attach.Memory{Version: 1, Links: map[string]attach.MadeLink{link: {Node: node}}},
		Report: func(i use.Incident) { texts = append(texts, i.Text) },
	}
	gaps := gapsAtStart(t, config, link)
	if gaps != 1 || len(texts) != 1 || strings.Contains(texts[0], "crash") {
		t.Errorf("%d gaps and the incidents %q, want one gap that is not blamed on a crash", gaps, texts)
	}

	for name := range files.kept {
		_ = files.Drop(name)
	}
}

// gapsAtStart starts and stops an Attacher with one PTY, and returns the gaps that it has counted.
func gapsAtStart(t *testing.T, config attach.Config, link string) int {
	t.Helper()
	config.Resolve = func(context.Context, string) (use.Target, error) { return use.Target{}, registry.ErrNotFound }
	a := attach.New(config)
	if _, err := a.Attach(client.AttachmentSpec{Device: "lab", PTY: client.File{Link: link}}, attach.Requester{}); err != nil {
		t.Fatal(err)
	}

	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	running.Go(func() { _ = a.Run(ctx) })

	if err := a.WaitSetUp(ctx); err != nil {
		t.Fatal(err)
	}
	return a.Statuses()[0].Gaps
}
