package attach_test

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/wait"
)

// newSocketFixture returns a restartFixture with a TCP port, whose spec change may modify. Its agents share a Memory.
func newSocketFixture(t *testing.T, rule profile.Rule, change func(*client.AttachmentSpec)) *restartFixture {
	r := newRestartFixtureOf(t, rule)
	r.spec = client.AttachmentSpec{Device: "lab", TCP: "127.0.0.1:0"}
	if change != nil {
		change(&r.spec)
	}

	var memory attach.Memory
	r.configure = func(c *attach.Config) {
		c.Memory = memory
		c.OnMemory = func(m attach.Memory) { memory = m }
	}
	r.restart()
	return r
}

// dialSocket connects a client, which sends text if that is not empty, and waits until it has the device.
func (r *restartFixture) dialSocket(text string) net.Conn {
	r.t.Helper()
	conn, err := net.Dial(string(r.spec.Kind()), r.status().Where)
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { _ = conn.Close() })

	mustWrite(r.t, conn, []byte(text))
	wantRead(r.t, r.stick, []byte(text))
	r.becomes(use.Connected)
	return conn
}

// dialListener connects a client that writes nothing, and waits until the store has it. It must be the first
// client, because one that writes is also in the store for a moment.
func (r *restartFixture) dialListener() net.Conn {
	r.t.Helper()
	conn := r.dialSocket("")
	wait.Until(r.t, "the listener is in the store", func() bool { return r.files.count() == 1 })
	return conn
}

func (m *memFiles) count() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.kept)
}

// dropAll does what a service manager does when the service is stopped.
func (m *memFiles) dropAll() {
	for name := range m.kept {
		_ = m.Drop(name)
	}
}

// wantEnd checks that the next read of a client fails with want.
func wantEnd(t *testing.T, conn net.Conn, want error) {
	t.Helper()
	_ = conn.SetReadDeadline(time.Now().Add(wait.Limit))
	if n, err := conn.Read(make([]byte, 1)); !errors.Is(err, want) {
		t.Errorf("the client read %d bytes with the error %v, want %v", n, err, want)
	}
}

// wantNextAtDevice checks that the device has received nothing before the bytes of a new client.
func (r *restartFixture) wantNextAtDevice() { r.dialSocket("the next client") }

// A job that fills the session and the socket arrives whole, and so does what the device sends meanwhile.
func TestClientSurvivesRestarts(t *testing.T) {
	for name, change := range map[string]func(*client.AttachmentSpec){
		"tcp":    nil,
		"shared": func(s *client.AttachmentSpec) { s.Busy = profile.BusyShare },
		"unix": func(s *client.AttachmentSpec) {
			s.TCP = ""
			s.Unix.Link = filepath.Join(t.TempDir(), "s")
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newSocketFixture(t, profile.Rule{}, change)
			conn := r.dialSocket("hello")
			r.reach(false)

			job := everyByte(1, 1_000_000)
			var writing sync.WaitGroup
			defer writing.Wait()
			writing.Go(func() { _, _ = conn.Write(job) }) // an error shows as missing bytes
			wait.Until(t, "the session is full", func() bool { return r.status().Sent > 200_000 })
			for range 3 {
				r.restart()
				mustWrite(t, r.stick, []byte("ok"))
			}

			r.reach(true)
			wantRead(t, r.stick, job)
			wantRead(t, conn, []byte("okokok"))
			if s := r.status(); s.Gaps != 0 || s.Sent != 1_000_005 {
				t.Errorf("status = %+v, want 1000005 bytes sent without a gap", s)
			}
		})
	}
}

// Each client of a shared port gets all that the device has sent during the restart.
func TestSharedClientsSurviveRestart(t *testing.T) {
	r := newSocketFixture(t, profile.Rule{}, func(s *client.AttachmentSpec) { s.Busy = profile.BusyShare })
	listener := r.dialListener()
	clients := []net.Conn{r.dialSocket("a"), r.dialSocket("b"), listener}

	r.end()
	mustWrite(t, r.stick, []byte("reading"))
	mustWrite(t, clients[1], []byte("GET / HTTP/1.1\r\n")) // only a client's first bytes can show a browser
	r.start()

	for _, conn := range clients {
		wantRead(t, conn, []byte("reading"))
	}
	wantRead(t, r.stick, []byte("GET / HTTP/1.1\r\n"))

	for _, conn := range slices.Backward(clients) { // an idle client must delay no other
		mustWrite(t, conn, []byte("poll"))
		wantRead(t, r.stick, []byte("poll"))
	}
}

// The last bytes of a client arrive, however it leaves, and the device is then free.
func TestClientLeavesAroundRestart(t *testing.T) {
	for name, leave := range map[string]func(*restartFixture, *net.TCPConn){
		"before": func(r *restartFixture, conn *net.TCPConn) {
			_ = conn.Close()
			r.end()
		},
		"during": func(r *restartFixture, conn *net.TCPConn) {
			r.end()
			_ = conn.Close()
		},
		"with a reset": func(r *restartFixture, conn *net.TCPConn) {
			r.end()
			_ = conn.SetLinger(0)
			_ = conn.Close()
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newSocketFixture(t, profile.Rule{}, func(s *client.AttachmentSpec) { s.From = "127.0.0.1/32" })
			conn := r.dialSocket("a")
			r.reach(false)
			mustWrite(t, conn, []byte("last words"))
			wait.Until(t, "the session has the bytes", func() bool { return r.status().Sent == 11 })

			leave(r, conn.(*net.TCPConn))
			r.reach(true)
			r.start()
			wantRead(t, r.stick, []byte("last words"))
			r.await(registry.StateAvailable)
		})
	}
}

// A command ages while no agent runs.
func TestCommandInRestartIsNeverLate(t *testing.T) {
	const limit = 500 * time.Millisecond
	for name, rule := range map[string]profile.Rule{"max_stale": {MaxStale: limit}, "hold": {Hold: limit}} {
		t.Run(name, func(t *testing.T) {
			r := newSocketFixture(t, rule, nil)
			conn := r.dialSocket("a")
			r.end()
			mustWrite(t, conn, []byte("unlock"))
			<-time.After(3 * limit)
			r.start()

			wait.Until(t, "the command counts as lost", func() bool { return r.status().Lost == 6 })
			if rule.Hold > 0 {
				wantEnd(t, conn, syscall.ECONNRESET)
			}
			r.wantNextAtDevice()
		})
	}
}

// A client that only listens gets a reset if it cannot stay, and any other an ordinary close.
func TestEndOfClientThatIsNotKept(t *testing.T) {
	for name, exit := range map[string]func(*restartFixture){
		"the keeper is absent": func(r *restartFixture) {
			r.files.isAbsent.Store(true)
			r.end()
		},
		"the service is stopped": func(r *restartFixture) {
			r.end()
			r.files.dropAll()
		},
		"the attachment is removed": func(r *restartFixture) {
			r.spec.TCP = "127.0.0.2:0"
			r.restart()
		},
		"the attachment has another device": func(r *restartFixture) {
			r.spec.Device = "lab@garage"
			r.restart()
		},
	} {
		for text, want := range map[string]error{"": syscall.ECONNRESET, "hello": io.EOF} {
			t.Run(name+"/"+want.Error(), func(t *testing.T) {
				r := newSocketFixture(t, profile.Rule{}, nil)
				conn := r.dialSocket(text)
				exit(r)
				wantEnd(t, conn, want)
				if n := r.files.count(); n != 0 {
					t.Errorf("the store has %d names, want none", n)
				}
			})
		}
	}
}

// A restart applies a new from list to the connected client, whose session must not keep others out.
func TestRestartChecksSourceAgain(t *testing.T) {
	r := newSocketFixture(t, profile.Rule{Busy: profile.BusyRefuse}, nil)
	conn := r.dialSocket("a")
	r.spec.From = "127.0.0.2/32"
	r.restart()
	wantEnd(t, conn, io.EOF)

	allowed, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}).Dial("tcp", r.status().Where)
	if err != nil {
		t.Fatal(err)
	}
	defer allowed.Close()
	mustWrite(t, allowed, []byte("b"))
	wantRead(t, r.stick, []byte("b"))
}

// A listener that loses the device is told so immediately and without a reset, even if a stalled keeper has its socket.
func TestGuardedClientIsHungUpAsUsual(t *testing.T) {
	for name, end := range map[string]func(*restartFixture){
		"detach":   func(r *restartFixture) { _ = r.attacher.Detach(r.status().ID) },
		"takeover": func(r *restartFixture) { r.dialSocket("mine") },
	} {
		t.Run(name, func(t *testing.T) {
			r := newSocketFixture(t, profile.Rule{}, nil)
			conn := r.dialListener()
			defer r.files.duplicate(r.files.file(0)).Close()

			end(r)
			wantEnd(t, conn, io.EOF)
			wait.Until(t, "the store is empty", func() bool { return r.files.count() == 0 })
		})
	}
}

// A stop loses the bytes that were left to the next process, which must count them. It counts nothing for an idle client.
func TestStopCountsUndeliveredBytes(t *testing.T) {
	for wantGaps, text := range []string{"", "lost"} {
		r := newSocketFixture(t, profile.Rule{}, nil)
		conn := r.dialSocket("a")
		mustWrite(t, r.stick, []byte("b"))
		wantRead(t, conn, []byte("b"))
		if text != "" {
			r.reach(false)
			mustWrite(t, conn, []byte(text))
			wait.Until(t, "the session has the bytes", func() bool { return r.status().Sent == 5 })
		}

		r.end()
		r.files.dropAll()
		r.start()
		if got := r.status().Gaps; got != wantGaps {
			t.Errorf("with %q undelivered: got %d gaps, want %d", text, got, wantGaps)
		}
	}
}

// A closed client that waits for its first session must not delay the stop.
func TestStopWithClosedClientInOutage(t *testing.T) {
	r := newSocketFixture(t, profile.Rule{MaxStale: time.Minute}, nil)
	_ = r.dialSocket("a").Close()
	r.becomes(use.Ready)
	r.reach(false)

	conn, err := net.Dial("tcp", r.status().Where)
	if err != nil {
		t.Fatal(err)
	}
	mustWrite(t, conn, []byte("late"))
	_ = conn.Close()
	wait.Until(t, "the use has the bytes", func() bool { return r.status().Sent == 5 })

	r.restart()
	r.reach(true)
	wantRead(t, r.stick, []byte("late"))
}

// Without its record, a session cannot go on. A client that has written is then hung up, and a listener stays.
func TestClientsWithDamagedRecord(t *testing.T) {
	r := newSocketFixture(t, profile.Rule{}, func(s *client.AttachmentSpec) { s.Busy = profile.BusyShare })
	listener := r.dialListener()
	job := r.dialSocket("a")
	r.files.spoil = func(socket, memory *os.File) []*os.File {
		_ = memory.Truncate(5)
		return []*os.File{memory, socket}
	}
	r.restart()

	wantEnd(t, job, io.EOF)
	r.becomes(use.Connected)
	mustWrite(t, r.stick, []byte("reading"))
	wantRead(t, listener, []byte("reading"))
	if s := r.status(); s.Gaps == 0 {
		t.Errorf("status = %+v, want a gap", s)
	}
}

// A program on another host gets the device while the agent is down. The listener that was kept must not take it back.
func TestKeptListenerWaitsAfterACrash(t *testing.T) {
	r := newSocketFixture(t, profile.Rule{}, nil)
	r.dialListener()
	beforeStop, _ := io.ReadAll(io.NewSectionReader(r.files.memory(), 0, 1<<20))
	r.files.spoil = func(socket, memory *os.File) []*os.File {
		_ = memory.Truncate(0)
		_, _ = memory.WriteAt(beforeStop, 0)
		return []*os.File{memory, socket}
	}
	r.end()

	other := bridgetest.ClientOf(attach.Config{
		Resolve: func(context.Context, string) (use.Target, error) {
			return use.Target{Owner: bridgetest.Owner, Device: "lab"}, nil
		},
		Dial: func(context.Context, identity.NodeID) (net.Conn, error) {
			near, far := bridgetest.NewStreams(65536)
			r.serving.Go(func() { _ = r.publisher.Serve(r.owning, far, identity.NodeID{8}) })
			return near, nil
		},
	})

	job, err := other.OpenPort(t.Context(), "lab", client.PortOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer job.Close()

	r.start()
	wait.Until(t, "the listener is refused", func() bool { return strings.Contains(r.log.String(), "device is busy") })
	mustWrite(t, job, []byte("next line"))
	wantRead(t, r.stick, []byte("next line"))
}
