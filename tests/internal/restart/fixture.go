package restart

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// Pipes combines a process's stdin and stdout.
type Pipes struct {
	io.Writer
	Out *os.File
}

// Read reads from the process's stdout.
func (p Pipes) Read(b []byte) (int, error) { return p.Out.Read(b) }

// SetReadDeadline sets the deadline for Read.
func (p Pipes) SetReadDeadline(late time.Time) error { return p.Out.SetReadDeadline(late) }

// Application is a program's end of an open device.
type Application interface {
	io.ReadWriter
	SetReadDeadline(time.Time) error
}

// Fixture is an owner, a consumer, and a program that exchanges numbered lines with the device.
type Fixture struct {
	T              *testing.T
	Edge, Consumer *lab.Agent
	Device         *lab.TTY
	App            Application
	Link, Node     string
	There, Back    *Numbers
	running        sync.WaitGroup
	StopSending    chan struct{}
}

// NewUnopened starts the two agents; no application has the device open.
func NewUnopened(t *testing.T, manager *lab.Manager) *Fixture {
	t.Helper()
	s := &Fixture{T: t, Device: lab.NewTTY(t), StopSending: make(chan struct{})}
	secret, first, second := lab.NewSecret(t), lab.FreeUDP(t), lab.FreeUDP(t)
	s.Edge = lab.StartAgent(t, nil, "edge", secret, lab.Settings{
		"mesh": lab.Settings{"listen": first}, "devices": lab.Device("stick", s.Device.Path),
	})
	s.Consumer = lab.StartManagedAgent(t, manager, "consumer", secret, lab.Settings{
		"mesh": lab.Settings{"listen": second}, "cluster": lab.Settings{"join": []string{first}},
	})
	s.Consumer.WaitDevice("stick")
	return s
}

// New starts the two agents, and opens the device as a PTY on the consumer.
func New(t *testing.T, manager *lab.Manager) *Fixture {
	t.Helper()
	s := NewUnopened(t, manager)
	s.Open()
	return s
}

// Open attaches the device as a PTY and opens it.
func (s *Fixture) Open() {
	t := s.T
	t.Helper()
	s.Link = filepath.Join(s.Consumer.Dir, "tty")
	s.Consumer.MustRun("attach", "stick", "--pty", s.Link)
	s.App = lab.OpenTTY(t, s.Link)
	s.Consumer.WaitAttachment(s.Link, client.AttachmentConnected)
	var err error
	if s.Node, err = os.Readlink(s.Link); err != nil {
		t.Fatal(err)
	}
}

// Traffic starts sending numbered lines in both directions.
func (s *Fixture) Traffic() (there, back *Numbers) {
	s.There, s.Back = newNumbers("to the device"), newNumbers("to the application")
	for _, way := range []struct {
		*Numbers
		from io.Writer
		to   io.Reader
	}{{s.There, s.App, s.Device}, {s.Back, s.Device, s.App}} {
		s.running.Go(func() { way.send(s.T, way.from, s.StopSending) })
		s.running.Go(func() { way.receive(s.T, way.to) })
	}
	s.flows(wait.Limit)
	return s.There, s.Back
}

// flows waits until lines sent after the call have arrived in both directions.
func (s *Fixture) flows(limit time.Duration) {
	s.T.Helper()
	until := []int64{s.There.sent.Load() + 10, s.Back.sent.Load() + 10}
	wait.Within(s.T, "data both ways", limit, func() error {
		for i, f := range []*Numbers{s.There, s.Back} {
			if n := f.last.Load(); n < until[i] {
				return fmt.Errorf("%s: number %d of %d", f.Way, n, until[i])
			}
		}
		return nil
	})
}

// Restart calls how, waits for data to flow again, and returns the longest interruption in either direction.
func (s *Fixture) Restart(how func()) time.Duration {
	s.T.Helper()
	s.There.longest.Store(0)
	s.Back.longest.Store(0)
	how()
	s.flows(20 * time.Second) // must not depend on QUIC's 30 s idle timeout
	if target, err := os.Readlink(s.Link); s.Link != "" && (err != nil || target != s.Node) {
		s.T.Errorf("the link points to %q, %v, want %s", target, err, s.Node)
	}
	return time.Duration(max(s.There.longest.Load(), s.Back.longest.Load())).Round(time.Millisecond)
}

// Finish stops the senders, waits for their last lines to arrive, and stops the receivers.
func (s *Fixture) Finish() {
	s.T.Helper()
	close(s.StopSending)
	wait.For(s.T, "the last numbers", func() error {
		for _, f := range []*Numbers{s.There, s.Back} {
			if f.last.Load() != f.sent.Load() || f.sending.Load() {
				return fmt.Errorf("%s: number %d of %d", f.Way, f.last.Load(), f.sent.Load())
			}
		}
		return nil
	})
	past := time.Now()
	_ = s.App.SetReadDeadline(past)
	_ = s.Device.SetDeadline(past)
	s.running.Wait()
}

// Attachment returns the consumer's only attachment.
func (s *Fixture) Attachment() client.Attachment {
	s.T.Helper()
	all, err := s.Consumer.Client().Attachments(s.T.Context())
	if err != nil || len(all) != 1 {
		s.T.Fatalf("attachments = %+v, %v; want one", all, err)
	}
	return all[0]
}
