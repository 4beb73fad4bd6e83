package control_test

import (
	"io"
	"net"
	"path/filepath"
	"sync/atomic"
	"testing"

	"golang.org/x/net/nettest"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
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
type cable struct{ hasDeviceClosed atomic.Bool }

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
	e.hasDeviceClosed.Store(true)
	return e.program.Close()
}
