package servicemanager

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/tests/wait"
)

// keeperFixture runs keepers and agents in the test's process, on one socket.
type keeperFixture struct {
	t    *testing.T
	path string
	log  *slog.Logger
}

func newKeeperFixture(t *testing.T) keeperFixture {
	path := filepath.Join(t.TempDir(), "keeper")
	t.Setenv(KeeperVariable, path)
	return keeperFixture{t, path, slog.New(slog.DiscardHandler)}
}

// background calls run in a goroutine. stop, or the end of the test, cancels it and waits for it.
func (b keeperFixture) background(run func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(b.t.Context())
	var running sync.WaitGroup
	running.Go(func() { run(ctx) })
	b.t.Cleanup(running.Wait)

	return func() {
		cancel()
		running.Wait()
	}
}

func (b keeperFixture) startKeeper() (stop func()) {
	return b.background(func(ctx context.Context) {
		if err := Keep(ctx, b.path, time.Hour, func([]*os.File) {}, b.log); err != nil {
			b.t.Errorf("the keeper failed: %v", err)
		}
	})
}

// connect returns the Manager of a new agent, which is not running yet.
func (b keeperFixture) connect() *Manager {
	b.t.Helper()
	m, err := FromEnvironment(b.t.Context(), b.log)
	if err != nil {
		b.t.Fatal(err)
	}
	return m
}

// keepPipe gives the manager the writing end of a pipe, and returns the reading end.
func (b keeperFixture) keepPipe(m *Manager, name string) *os.File {
	b.t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(func() { _ = r.Close() })

	if err := errors.Join(m.Keep(name, w), w.Close()); err != nil {
		b.t.Fatal(err)
	}
	return r
}

// wantHandedOver runs m until it has a keeper. The next agent must then inherit one file for each name.
func (b keeperFixture) wantHandedOver(m *Manager, names ...string) (next *Manager) {
	b.t.Helper()
	if err := m.Ready(); err != nil {
		b.t.Fatal(err)
	}

	stop := b.background(m.Run)
	wait.For(b.t, "the agent to connect", m.Err)
	wait.For(b.t, "the ready file", func() error { return unix.Access(b.path+readySuffix, unix.F_OK) })
	stop()
	m.keeper.fail(errors.New("the agent exits"))

	next = b.connect()
	if got := next.Names(); !slices.Equal(got, names) {
		b.t.Fatalf("the next agent inherits %q, want %q", got, names)
	}
	for _, name := range names {
		files := next.Take(name)
		if len(files) != 1 {
			b.t.Fatalf("the next agent inherits %d files as %q, want 1", len(files), name)
		}
		_ = files[0].Close()
	}
	return next
}

// wantClosed checks that the writing end of a pipe is no longer open anywhere.
func (b keeperFixture) wantClosed(r *os.File) {
	b.t.Helper()
	_ = r.SetReadDeadline(time.Now().Add(wait.Limit))
	if _, err := r.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		b.t.Errorf("reading from the dropped pipe returns %v, want EOF", err)
	}
}

// The agent adds and drops files while the keeper is absent. The next keeper must get exactly the current
// files. The keeper after that must get them too, from an agent that has only inherited them.
func TestRestartedKeeperGetsFiles(t *testing.T) {
	b := newKeeperFixture(t)
	stopKeeper := b.startKeeper()
	m := b.connect()
	b.keepPipe(m, "early")
	dropped := b.keepPipe(m, "dropped")

	stopKeeper()
	b.keepPipe(m, "late")
	if err := m.Drop("dropped"); err != nil {
		t.Fatal(err)
	}
	b.wantClosed(dropped)

	stopKeeper = b.startKeeper()
	m = b.wantHandedOver(m, "early", "late")

	stopKeeper()
	b.startKeeper()
	b.wantHandedOver(m, "early", "late")
}

// The connection fails, but the keeper survives with its files. It must end up without the file that was
// dropped meanwhile, and with the other one only once.
func TestKeeperMissesMessages(t *testing.T) {
	b := newKeeperFixture(t)
	b.startKeeper()
	m := b.connect()
	b.keepPipe(m, "kept")
	dropped := b.keepPipe(m, "dropped")

	m.keeper.fail(os.ErrDeadlineExceeded)
	if err := m.Drop("dropped"); err != nil {
		t.Fatal(err)
	}

	b.wantHandedOver(m, "kept")
	b.wantClosed(dropped)
}

// The first keeper starts after the agent has stopped waiting for it. It must still get the files.
func TestKeeperAfterTheWait(t *testing.T) {
	b := newKeeperFixture(t)
	expired, cancel := context.WithCancel(t.Context())
	cancel()
	m, err := FromEnvironment(expired, b.log)
	if err == nil || !m.Listens() {
		t.Fatalf("the error is %v and Listens is %v, want an error and a manager that accepts files", err, m.Listens())
	}

	b.keepPipe(m, "kept")
	b.startKeeper()
	b.wantHandedOver(m, "kept")
}

// A new keeper starts before the old one exits. The old one must leave the new one's socket alone.
func TestKeepersOverlap(t *testing.T) {
	b := newKeeperFixture(t)
	stopOld := b.startKeeper()
	m := b.connect()
	b.keepPipe(m, "kept")
	oldSocket, err := os.Stat(b.path)
	if err != nil {
		t.Fatal(err)
	}

	b.startKeeper()
	wait.Until(t, "the new socket", func() bool {
		socket, err := os.Stat(b.path)
		return err == nil && !os.SameFile(socket, oldSocket)
	})
	stopOld()

	b.wantHandedOver(m, "kept")
}

// The keeper stops while the agent has nothing to send. The agent must notice both that and its return.
func TestIdleAgentNoticesKeeper(t *testing.T) {
	b := newKeeperFixture(t)
	stopKeeper := b.startKeeper()
	m := b.connect()
	b.background(m.Run)

	stopKeeper()
	wait.Until(t, "the keeper to be absent", m.IsAbsent)

	b.startKeeper()
	wait.For(t, "the agent to reconnect", m.Err)
}
