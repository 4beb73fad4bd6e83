package bridge_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// barrier blocks goroutines while it is shut.
type barrier struct {
	mu     sync.Mutex
	opened chan struct{} // nil while the barrier is open
}

func (b *barrier) shut() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.opened = make(chan struct{})
}

func (b *barrier) open() {
	b.mu.Lock()
	defer b.mu.Unlock()
	close(b.opened)
	b.opened = nil
}

func (b *barrier) isShut() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.opened != nil
}

// passOr waits until the barrier is open. It returns false if instead is closed first.
func (b *barrier) passOr(instead <-chan struct{}) bool {
	b.mu.Lock()
	opened := b.opened
	b.mu.Unlock()
	if opened == nil {
		return true
	}
	select {
	case <-opened:
		return true
	case <-instead:
		return false
	}
}

func (b *barrier) pass() { b.passOr(nil) }

// socket simulates a TCP connection on a link that can fail. Like the kernel, it buffers writes during an outage
// and delivers them later, even after Close, unless the linger time is 0.
type socket struct {
	net.Conn
	way    *barrier
	closed chan struct{}

	mu         sync.Mutex
	kept       []byte
	isAbortive bool
	isClosed   bool
}

func newSocket(conn net.Conn, way *barrier) *socket {
	return &socket{Conn: conn, way: way, closed: make(chan struct{})}
}

func (s *socket) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	if !s.way.passOr(s.closed) {
		return 0, net.ErrClosed
	}
	return n, err
}

func (s *socket) Write(p []byte) (int, error) {
	s.mu.Lock()
	if len(s.kept) == 0 && !s.way.isShut() {
		s.mu.Unlock()
		return s.Conn.Write(p)
	}
	defer s.mu.Unlock()
	if len(s.kept) == 0 {
		go s.deliverLater()
	}
	s.kept = append(s.kept, p...)
	return len(p), nil
}

func (s *socket) deliverLater() {
	s.way.pass()
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, err := s.Conn.Write(s.kept); err == nil { // the stream's buffer is large enough that this never blocks
		s.kept = nil
	}
	if s.isClosed {
		_ = s.Conn.Close()
	}
}

func (s *socket) Unacknowledged() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.kept)
}

func (s *socket) SetLinger(seconds int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isAbortive = seconds == 0
	return nil
}

func (s *socket) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isClosed {
		return nil
	}
	s.isClosed = true
	close(s.closed)
	if len(s.kept) > 0 && !s.isAbortive && s.way.isShut() {
		return s.Conn.SetReadDeadline(time.Unix(1, 0))
	}
	return s.Conn.Close()
}

// terminal simulates a PTY, which stays open while its agent restarts. It implements link.Sink.
type terminal struct {
	net.Conn                 // the agent's end of a pipe
	program  net.Conn        // the other end
	ctx      context.Context // shared by all runs of the agent
	config   use.Config
	rough    roughness
	workers  sync.WaitGroup
	turn     chan struct{} // held during a write by the program, and during a restart
	isBack   atomic.Bool   // set once the device has been replugged

	mu     sync.Mutex
	use    *use.Use
	before use.Totals // totals from before the last restart
}

// openTerminal waits for the first session, except in a rough history. There the program can write at once, as on a PTY.
func openTerminal(ctx context.Context, config use.Config, r roughness) (*terminal, error) {
	t := &terminal{ctx: ctx, config: config, rough: r, turn: make(chan struct{}, 1)}
	t.Conn, t.program = net.Pipe()
	t.start(nil)
	if r.isRough {
		return t, nil
	}
	if err := t.current().Await(); err != nil {
		t.workers.Wait()
		return nil, err
	}
	return t, nil
}

func (t *terminal) start(from *use.Saved) {
	options := use.Options{Device: "stick", SurvivesRestart: true, FailFast: !t.rough.isRough, Hangup: t.rough.hangup}
	u := use.New(&t.config, slog.New(slog.DiscardHandler), t, use.NewMemory(session.TakeNormal), options)
	if from != nil {
		if err := u.Resume(from); err != nil {
			panic(err)
		}
	}
	u.Start(t.ctx, &t.workers, func(err error) {
		if !errors.Is(err, use.ErrShutdown) {
			_ = t.Conn.Close()
		}
	})
	t.mu.Lock()
	defer t.mu.Unlock()
	t.use = u
}

func (t *terminal) current() *use.Use {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.use
}

// restart stops the agent cleanly, and starts it again after downtime. change may modify the saved state.
func (t *terminal) restart(downtime time.Duration) {
	u := t.current()
	u.Cancel(use.ErrShutdown)
	u.Wait()
	t.turn <- struct{}{}
	defer func() { <-t.turn }()
	if !u.IsSuspended() {
		return
	}
	t.mu.Lock()
	t.before.Add(u.View().Totals)
	t.mu.Unlock()
	saved := u.Save()
	time.Sleep(downtime)
	saved.Born -= downtime // Born is based on the real time since boot, which synctest does not advance
	_ = t.SetWriteDeadline(time.Time{})
	t.start(saved)
}

// awaitAgent waits while the agent restarts. A terminal has no kernel buffer that a program could write to meanwhile.
func (t *terminal) awaitAgent() {
	t.turn <- struct{}{}
	<-t.turn
}

func (t *terminal) TryWrite([]byte) (int, error) { return 0, nil }
func (t *terminal) Purge(uint64)                 {}

func (t *terminal) Apply(_ context.Context, c session.Control) {
	if c.Kind == session.KindPort && c.Bits == session.PortOpen {
		t.isBack.Store(true)
	}
}

// port is the common interface of client.Port and terminalPort.
type port interface {
	io.ReadWriteCloser
	Status() use.Status
}

// terminalPort is the program's side of a terminal.
type terminalPort struct{ *terminal }

func (p terminalPort) Read(b []byte) (int, error) { return p.program.Read(b) }

// Write blocks while the agent restarts. As on a PTY, that time counts towards the age of the bytes.
func (p terminalPort) Write(b []byte) (int, error) {
	began := time.Now()
	p.turn <- struct{}{}
	defer func() { <-p.turn }()

	u := p.current()
	if waited := time.Since(began); waited > 0 {
		_, err := u.SendStamped(b, u.Stamp(waited).Dated(waited))
		return len(b), err
	}
	return len(b), u.Send(b)
}

func (p terminalPort) Close() error {
	for isOver := false; !isOver; {
		u := p.current()
		u.Finish(2*time.Second, nil)
		if isOver = !u.IsSuspended(); !isOver {
			time.Sleep(time.Millisecond) // retry with the restarted agent
		}
	}
	return nil
}

func (p terminalPort) Status() use.Status {
	s := p.current().Status()
	p.mu.Lock()
	defer p.mu.Unlock()
	s.Resumed, s.Gaps, s.Lost = s.Resumed+p.before.Resumed, s.Gaps+p.before.Gaps, s.Lost+p.before.Lost
	return s
}
