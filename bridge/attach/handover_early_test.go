package attach_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/wait"
)

// stampedPort is a fake port that never blocks writes. It records the line settings in effect for each byte.
type stampedPort struct {
	*bridgetest.Port
	mu  sync.Mutex
	got []stamped
}

type stamped struct {
	line  string
	bytes []byte
}

func (p *stampedPort) Write(b []byte) (int, error) { return p.TryWrite(b) }

func (p *stampedPort) TryWrite(b []byte) (int, error) {
	at := p.Line().String()
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := len(p.got); n == 0 || p.got[n-1].line != at {
		p.got = append(p.got, stamped{line: at})
	}
	last := &p.got[len(p.got)-1]
	last.bytes = append(last.bytes, b...)
	return len(b), nil
}

// all returns the data written so far, grouped by line settings.
func (p *stampedPort) all() []stamped {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.got)
}

// newRestartFixtureAt is like newRestartFixture, but publishes a stampedPort with the given rule. The owner starts out
// unreachable.
func newRestartFixtureAt(t *testing.T, one profile.Rule) (*restartFixture, *stampedPort) {
	r, port := newRestartFixture(t), &stampedPort{Port: bridgetest.NewPort()}
	r.reach(false)

	one.Match, one.Name = profile.Match{VID: bridgetest.Pinned.Hardware.VID}, "lab"
	p := publish.New(publish.Config{
		Policy: profile.Policy{Rules: []profile.Rule{one}},
		Ports: publish.Ports{
			Discover: func() ([]profile.Candidate, error) { return []profile.Candidate{bridgetest.Pinned}, nil },
			Open: func(spec publish.PortSpec) (publish.Port, error) {
				port.Opened(spec)
				return port, nil
			},
		},
		OnDevices: func(all []registry.Device) {
			for _, d := range all {
				r.states <- d.State
			}
		},
	})

	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = p.Run(ctx) })
	t.Cleanup(func() {
		r.end()
		cancel()
		running.Wait()
	})

	r.await(registry.StateAvailable)
	r.fixture.publisher = p
	return r, port
}

// isRead waits until the agent has read everything from the PTY. If data is still in the kernel when the settings
// change, the agent cannot tell which part was written before the change.
func (r *restartFixture) isRead() {
	r.t.Helper()
	raw, err := r.files.master().SyscallConn()
	if err != nil {
		r.t.Fatal(err)
	}

	wait.Until(r.t, "the agent reads", func() bool {
		master, waiting := []unix.PollFd{{Events: unix.POLLIN}}, 0
		closed := raw.Control(func(fd uintptr) {
			master[0].Fd = int32(fd)
			waiting, err = unix.Poll(master, 0)
		})
		if err = errors.Join(closed, err); err == nil && waiting == 0 {
			return true
		}
		if err != nil && !errors.Is(err, unix.EINTR) {
			r.t.Fatal(err)
		}
		return false
	})
}

// setBaud sets the baud rate and waits until the agent has seen the change. Data written before that point would
// be sent at the old rate.
func (r *restartFixture) setBaud(app *os.File, baud uint32) {
	r.t.Helper()
	setBaud(r.t, app, baud)
	wait.Until(r.t, "the agent has seen the rate", func() bool {
		return attach.RecordedBaud(r.files.memory()) == baud
	})
}

// A program writes and changes the baud rate before the first session opens, while the agent restarts several
// times. The device must get the data in order, each part at the rate at which it was written. The rule's parity
// and data bits, which a PTY cannot represent, apply throughout.
func TestRestartBeforeSession(t *testing.T) {
	for _, closes := range []bool{false, true} {
		name := "open"
		if closes {
			name = "closed"
		}
		t.Run(name, func(t *testing.T) {
			framed, err := line.Parse("9600e71")
			if err != nil {
				t.Fatal(err)
			}
			r, port := newRestartFixtureAt(t, profile.Rule{Line: framed})
			app := r.open()
			if err := app.SetWriteDeadline(time.Now().Add(wait.Limit)); err != nil {
				t.Fatal(err)
			}

			blocks := [][]byte{[]byte("before any change"), bytes.Repeat([]byte{1}, 30000), bytes.Repeat([]byte{2}, 30000)}
			mustWrite(t, app, blocks[0])
			r.isRead()
			r.setBaud(app, 1200)
			mustWrite(t, app, blocks[1])
			r.isRead()

			r.restart()
			r.setBaud(app, 2400)
			mustWrite(t, app, blocks[2])
			r.restart()
			mustWrite(t, app, []byte("last"))
			if closes {
				_ = app.Close()
			}

			r.restart()
			r.reach(true)

			want := []stamped{{"9600e71", blocks[0]}, {"1200e71", blocks[1]}, {"2400e71", append(blocks[2], "last"...)}}
			wait.Until(r.t, "the device has each block at its baud rate", func() bool {
				return slices.EqualFunc(port.all(), want, func(a, b stamped) bool { return a.line == b.line && bytes.Equal(a.bytes, b.bytes) })
			})
			if t.Failed() {
				for _, s := range port.all() {
					t.Logf("%d bytes at %s", len(s.bytes), s.line)
				}
			}
			if s := r.status(); s.Gaps != 0 || s.Lost != 0 {
				t.Errorf("status = %+v, want no gaps or lost bytes", s)
			}
		})
	}
}

// A second program inherits the baud rate that the first one set, and keeps the rule's parity and data bits.
func TestFramingOfNextApplication(t *testing.T) {
	framed, err := line.Parse("9600e71")
	if err != nil {
		t.Fatal(err)
	}
	r, port := newRestartFixtureAt(t, profile.Rule{Line: framed})
	r.reach(true)

	app := r.open()
	r.setBaud(app, 1200)
	mustWrite(t, app, []byte("one"))
	_ = app.Close()
	r.released()
	mustWrite(t, r.open(), []byte("two"))

	wait.Until(r.t, "the device has both writes", func() bool {
		n := 0
		for _, s := range port.all() {
			n += len(s.bytes)
		}
		return n == 6
	})
	if all := port.all(); len(all) != 1 || all[0].line != "1200e71" {
		t.Errorf("the device got %q, want everything at 1200e71", all)
	}
}

// max_stale also applies to data that is queued before the first session opens.
func TestStaleBeforeSession(t *testing.T) {
	r, port := newRestartFixtureAt(t, profile.Rule{MaxStale: 50 * time.Millisecond})
	app := r.open()
	mustWrite(t, app, []byte("open the door"))
	r.isRead()
	old := time.After(100 * time.Millisecond)
	r.restart()
	<-old
	r.reach(true)
	r.becomes(use.Connected)
	mustWrite(t, app, []byte("close it"))
	wait.Until(r.t, "the device has the new command", func() bool { return len(port.all()) > 0 })
	if got := port.all(); string(got[0].bytes) != "close it" {
		t.Errorf("the device got %q, want only the new command", got[0].bytes)
	}
	if s := r.status(); s.Gaps != 1 || s.Lost != 13 {
		t.Errorf("status = %+v, want a gap of 13 bytes", s)
	}
}

// Single-byte writes each get an entry in the handover record. Thousands of them must survive a restart.
func TestRestartBeforeSessionWithSingleBytes(t *testing.T) {
	r, port := newRestartFixtureAt(t, profile.Rule{})
	app := r.open()
	data := everyByte(4, 6000)
	for i := range data {
		mustWrite(t, app, data[i:i+1])
		r.isRead()
	}
	r.restart()
	r.reach(true)
	wait.Until(r.t, "the device has the data", func() bool {
		got := port.all()
		return len(got) == 1 && bytes.Equal(got[0].bytes, data)
	})
	if s := r.status(); s.Gaps != 0 || s.Sent != 6000 {
		t.Errorf("status = %+v, want 6000 bytes sent and no gaps", s)
	}
}

// The agent stops between OPEN and ACCEPT, which leaves an orphaned session at the owner. The restarted agent must
// still get the device, even with busy "refuse".
func TestRestartBetweenOpenAndAccept(t *testing.T) {
	r, port := newRestartFixtureAt(t, profile.Rule{Busy: profile.BusyRefuse})
	app := r.open()
	mustWrite(t, app, []byte("early"))

	r.mu.Lock()
	r.mute, r.down = true, false
	r.mu.Unlock()
	wait.Until(r.t, "the owner has a session", func() bool { return len(r.publisher.Sessions()) == 1 })

	r.end()
	r.mu.Lock()
	r.mute = false
	r.mu.Unlock()
	r.start()

	r.becomes(use.Connected)
	wait.Until(r.t, "the device has the data", func() bool {
		got := port.all()
		return len(got) == 1 && string(got[0].bytes) == "early"
	})
	if s := r.status(); s.Gaps != 0 {
		t.Errorf("status = %+v, want no gaps", s)
	}
}
