package control_test

import (
	"context"
	"errors"
	"io"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/net/nettest"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/wait"
)

// A connection from Dial reaches a simulated device through a real control socket. It must pass the conformance
// tests for net.Conn.
func TestDialIsNetConn(t *testing.T) {
	nettest.TestConn(t, func() (net.Conn, net.Conn, func(), error) {
		port, device := net.Pipe()
		agent := newAgent()
		agent.Open = func() io.ReadWriteCloser { return port }
		socket := filepath.Join(t.TempDir(), "agent.sock")
		stopServer := run(t, control.Config{Agent: agent, Socket: socket})

		conn, err := client.New(client.Config{Socket: socket}).Dial(t.Context(), "garage-zwave", client.PortOptions{})
		stop := func() {
			agent.EndSessions(session.CloseError{Code: session.CodeRemoved}) // Close would wait for a blocked device
			conn.Close()
			device.Close()
			_ = stopServer()
			agent.Close()
		}

		cable := &cable{}
		program := programEnd{Conn: conn, cable: cable, hangUp: func() {
			_ = agent.Opened()[0].Drain(t.Context())
			port.Close()
		}}
		return program, deviceEnd{Conn: device, cable: cable, program: conn}, stop, err
	})
}

// cable adds the one thing that nettest needs and a serial line lacks: when one end closes, the other reads io.EOF.
type cable struct {
	hasDeviceClosed atomic.Bool
	// writing is read-locked during the program's writes. The device can get the last bytes before their Write has
	// returned, and closing the port at that moment would fail the call.
	writing sync.RWMutex
}

type programEnd struct {
	net.Conn
	*cable
	hangUp func()
}

func (e programEnd) Read(b []byte) (int, error) {
	n, err := e.Conn.Read(b)
	if err != nil && e.hasDeviceClosed.Load() {
		return n, io.EOF
	}
	return n, err
}

func (e programEnd) Write(b []byte) (int, error) {
	e.writing.RLock()
	defer e.writing.RUnlock()
	return e.Conn.Write(b)
}

func (e programEnd) Close() error {
	defer e.hangUp()
	return e.Conn.Close()
}

type deviceEnd struct {
	net.Conn
	*cable
	program net.Conn
}

func (e deviceEnd) Close() error {
	e.writing.Lock()
	defer e.writing.Unlock()

	e.hasDeviceClosed.Store(true)
	return e.program.Close()
}

// A Dial is cancelled after its OPEN has reached the owner, but before the ACCEPT. The device must become free.
func TestDialCancelledFreesDevice(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	isServed := make(chan struct{})
	agent := newAgent()
	defer agent.Close()
	agent.Hold = 2 * wait.Limit // rule out a release by the hold time

	socket := filepath.Join(t.TempDir(), "agent.sock")
	run(t, control.Config{Agent: agent, Socket: socket, Observe: func(_ control.Caller, _ string, uses use.Config) use.Config {
		dialOwner := uses.Dial
		uses.Dial = func(ctx context.Context, owner identity.NodeID) (net.Conn, error) {
			conn, err := dialOwner(ctx, owner)
			return &lateAccept{Conn: conn, onAccept: cancel, written: make(chan struct{}, 2), closed: isServed}, err
		}
		return uses
	}})

	if _, err := client.New(client.Config{Socket: socket}).Dial(ctx, "garage-zwave", client.PortOptions{}); !errors.Is(err, context.Canceled) {
		t.Fatalf("Dial returned %v, want context.Canceled", err)
	}
	wait.Receive(t, "the server to end", isServed)
	wait.Until(t, "the device is free", func() bool { return len(agent.PortSessions()) == 0 })
}

// lateAccept is a stream to an owner. It withholds the owner's first frame until the agent has reacted to the
// program's departure, by writing a second frame or by closing the stream.
type lateAccept struct {
	net.Conn
	onAccept        func()
	written, closed chan struct{}
	once, closing   sync.Once
}

func (c *lateAccept) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.once.Do(func() {
		<-c.written // the OPEN
		c.onAccept()
		select {
		case <-c.written:
		case <-c.closed:
		}
	})
	return n, err
}

func (c *lateAccept) Write(b []byte) (int, error) {
	c.written <- struct{}{}
	return c.Conn.Write(b)
}

func (c *lateAccept) Close() error {
	c.closing.Do(func() { close(c.closed) })
	return c.Conn.Close()
}
