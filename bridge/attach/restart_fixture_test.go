package attach_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/rawio"
	"github.com/serialspan/serialspan/tests/wait"
)

// memFiles is a FileStore that keeps duplicates of files, as a service manager does.
type memFiles struct {
	t        *testing.T
	isAbsent atomic.Bool // simulates a missing keeper

	mu        sync.Mutex
	kept      map[string][]*os.File
	inherited map[string][]*os.File
	spoil     func(master, memory *os.File) []*os.File // if set, replaces the files that the next process inherits
}

func (m *memFiles) duplicate(c syscall.Conn) *os.File {
	copied, err := rawio.Duplicate(c)
	if err != nil {
		m.t.Fatal(err)
	}
	return os.NewFile(uintptr(copied), "kept")
}

// nextProcess makes the files available to the next process.
func (m *memFiles) nextProcess() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.inherited = map[string][]*os.File{}
	for name, files := range m.kept {
		for _, f := range slices.Backward(files) {
			m.inherited[name] = append(m.inherited[name], m.duplicate(f))
		}
		if m.spoil != nil {
			m.inherited[name] = m.spoil(m.inherited[name][1], m.inherited[name][0])
		}
	}
}

func (m *memFiles) IsAbsent() bool { return m.isAbsent.Load() }

func (m *memFiles) Names() (names []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name := range m.inherited {
		names = append(names, name)
	}
	return names
}

func (m *memFiles) Take(name string) []*os.File {
	m.mu.Lock()
	defer m.mu.Unlock()
	files := m.inherited[name]
	delete(m.inherited, name)
	return files
}

func (m *memFiles) Keep(name string, files ...syscall.Conn) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	var copies []*os.File
	for _, f := range files {
		copied, err := rawio.Duplicate(f)
		if err != nil {
			if !errors.Is(err, net.ErrClosed) { // the agent may have closed the client meanwhile
				m.t.Error(err)
			}
			for _, c := range copies {
				_ = c.Close()
			}
			return err
		}
		copies = append(copies, os.NewFile(uintptr(copied), "kept"))
	}
	m.kept[name] = append(m.kept[name], copies...)
	return nil
}

func (m *memFiles) Drop(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, f := range m.kept[name] {
		_ = f.Close()
	}
	delete(m.kept, name)
	return nil
}

// memory returns the memfd of the record.
func (m *memFiles) memory() *os.File { return m.file(1) }

// master returns the terminal's master.
func (m *memFiles) master() *os.File { return m.file(0) }

func (m *memFiles) file(i int) *os.File {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, files := range m.kept {
		return files[i]
	}
	m.t.Fatal("nothing is kept")
	return nil
}

// restartFixture adds a consumer that can be restarted, and that has one attachment to the device.
type restartFixture struct {
	*fixture
	maxStale time.Duration // of the device's rule
	t        *testing.T
	files    *memFiles
	spec     client.AttachmentSpec
	log      *lockedBuffer
	hold     time.Duration // hold time until the first session opens

	configure func(*attach.Config)   // if set, called before New
	prepare   func(*attach.Attacher) // if set, called before Run
	attacher  *attach.Attacher
	end       func()

	mu      sync.Mutex
	streams []*bridgetest.Stream
	down    bool
	mute    bool // block all data from the owner
	serving sync.WaitGroup
	owning  context.Context
}

type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

func newRestartFixture(t *testing.T) *restartFixture { return newRestartFixtureOf(t, profile.Rule{}) }

func newRestartFixtureOf(t *testing.T, rule profile.Rule) *restartFixture {
	r := &restartFixture{
		fixture: newFixtureOf(t, 0, rule), t: t, files: &memFiles{t: t, kept: map[string][]*os.File{}}, log: &lockedBuffer{}, hold: longHold,
		maxStale: rule.MaxStale,
		spec:     client.AttachmentSpec{Device: "lab", PTY: client.File{Link: filepath.Join(t.TempDir(), "tty")}},
	}
	var over context.CancelFunc
	r.owning, over = context.WithCancel(context.Background())
	r.start()

	t.Cleanup(func() {
		r.end()
		over()
		for name := range r.files.kept {
			_ = r.files.Drop(name)
		}
		r.serving.Wait()
		if t.Failed() {
			t.Log("\n" + r.log.String())
		}
	})
	return r
}

// start runs a new Attacher with the attachment r.spec, as a new agent process would.
func (r *restartFixture) start() {
	r.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	config := attach.Config{
		Resolve: func(context.Context, string) (use.Target, error) {
			return use.Target{Owner: bridgetest.Owner, Device: "lab"}, nil
		},
		Dial: func(context.Context, identity.NodeID) (net.Conn, error) {
			r.mu.Lock()
			defer r.mu.Unlock()
			if r.down {
				return nil, bridgetest.ErrCut
			}
			x, y := bridgetest.NewStreams(65536)
			if r.mute {
				x.In.Freeze()
			}
			r.streams = append(r.streams, x)
			r.serving.Go(func() { _ = r.publisher.Serve(r.owning, y, identity.NodeID{7}) })
			return x, nil
		},
		Hold:   r.hold,
		Files:  r.files,
		Logger: slog.New(slog.NewTextHandler(r.log, &slog.HandlerOptions{Level: slog.LevelDebug})),
	}
	if r.configure != nil {
		r.configure(&config)
	}

	a := attach.New(config)
	if r.prepare != nil {
		r.prepare(a)
	}

	r.files.nextProcess()
	if _, err := a.Attach(r.spec, attach.Requester{}); err != nil {
		r.t.Fatal(err)
	}

	var running sync.WaitGroup
	running.Go(func() { _ = a.Run(ctx) })
	r.attacher = a
	r.end = sync.OnceFunc(func() {
		cancel()
		running.Wait()
	})
	wait.Until(r.t, "the attachment is set up", func() bool { return a.WaitSetUp(ctx) == nil })
}

// restart stops the agent cleanly and starts it again.
func (r *restartFixture) restart() {
	r.t.Helper()
	r.end()
	r.start()
}

// crash simulates a restart after a kill. The new agent gets the record from before the stop, modified by change.
func (r *restartFixture) crash(change func([]byte) []byte) {
	r.t.Helper()
	memory := r.files.memory()
	record := make([]byte, 1<<20)
	n, err := memory.ReadAt(record, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		r.t.Fatal(err)
	}
	r.end()
	record = change(record[:n])
	if err := memory.Truncate(0); err != nil {
		r.t.Fatal(err)
	}
	if _, err := memory.WriteAt(record, 0); err != nil {
		r.t.Fatal(err)
	}
	r.start()
}

func same(b []byte) []byte { return b }

func (r *restartFixture) reach(up bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.down = !up
	if up {
		return
	}
	for _, s := range r.streams {
		s.Cut()
	}
	r.streams = nil
}

func (r *restartFixture) open() *os.File {
	r.t.Helper()
	app := openTTY(r.t, r.spec.PTY.Link)
	r.t.Cleanup(func() { _ = app.Close() })
	return app
}

func (r *restartFixture) status() use.Status {
	r.t.Helper()
	all := r.attacher.Statuses()
	if len(all) != 1 {
		r.t.Fatalf("attachments = %+v, want one", all)
	}
	return all[0]
}

func (r *restartFixture) becomes(want use.State) {
	r.t.Helper()
	wait.Until(r.t, "attachment is "+want.String(), func() bool { return r.status().State == want })
}

// wantRead checks that the next bytes read are exactly want.
func wantRead(t *testing.T, from io.Reader, want []byte) {
	t.Helper()
	have, err := bridgetest.ReadExactly(from, len(want))
	if err != nil || !bytes.Equal(have, want) {
		t.Fatalf("read %d bytes that differ from the %d wanted (error %v)", len(have), len(want), err)
	}
}

func mustWrite(t *testing.T, to io.Writer, b []byte) {
	t.Helper()
	if n, err := to.Write(b); n != len(b) || err != nil {
		t.Fatalf("%d of %d bytes written, %v", n, len(b), err)
	}
}
