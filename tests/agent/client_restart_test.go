package agent

import (
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestTCPClientsAcrossExits ends an agent in various ways. It has two TCP clients: one only listens, and one has written.
// Each must stay connected (nil), or get a certain error. A listener must never see an ordinary end of its stream.
func TestTCPClientsAcrossExits(t *testing.T) {
	stop := func(a *lab.Agent, m *lab.Manager) {
		a.Stop()
		m.StopService()
	}
	downgrade := func(a *lab.Agent, _ *lab.Manager) {
		a.Program = lab.ProgramOf(t, releases.Newest().Revision)
		a.Restart()
	}
	downgradeAndUpgrade := func(a *lab.Agent, m *lab.Manager) {
		current := a.Program
		downgrade(a, m)
		a.Program = current
		a.Restart()
	}

	for name, test := range map[string]struct {
		isManaged        bool
		exit             func(*lab.Agent, *lab.Manager)
		listener, writer error
	}{
		"restart":                 {true, func(a *lab.Agent, _ *lab.Manager) { a.Restart() }, nil, nil},
		"crash":                   {true, func(a *lab.Agent, _ *lab.Manager) { a.KillAndRestart() }, nil, io.EOF},
		"stop":                    {true, stop, syscall.ECONNRESET, io.EOF},
		"downgrade and upgrade":   {true, downgradeAndUpgrade, nil, nil},
		"downgrade":               {true, downgrade, nil, nil},
		"stop without a manager":  {false, func(a *lab.Agent, _ *lab.Manager) { a.Stop() }, syscall.ECONNRESET, io.EOF},
		"crash without a manager": {false, func(a *lab.Agent, _ *lab.Manager) { a.Kill() }, syscall.ECONNRESET, io.EOF},
	} {
		t.Run(name, func(t *testing.T) {
			scale, printer := lab.NewTTY(t), lab.NewTTY(t)
			scalePort, printerPort := lab.FreeTCP(t), lab.FreeTCP(t)
			settings := lab.Settings{
				"mesh": lab.Settings{"listen": lab.FreeUDP(t)},
				"devices": lab.Settings{"publish": "listed", "rules": []lab.Settings{
					{"match": lab.Settings{"path": scale.Path}, "name": "scale"},
					{"match": lab.Settings{"path": printer.Path}, "name": "printer"},
				}},
				"attachments": []lab.Settings{{"device": "scale", "tcp": scalePort}, {"device": "printer", "tcp": printerPort}},
			}

			var a *lab.Agent
			m := lab.NewManager(t)
			if test.isManaged {
				a = lab.StartManagedAgent(t, m, "nas", lab.NewSecret(t), settings)
			} else {
				a = lab.StartAgent(t, nil, "nas", lab.NewSecret(t), settings)
			}
			a.WaitDevice("scale")
			a.WaitDevice("printer")

			listener, writer := dialPort(t, scalePort), dialPort(t, printerPort)
			passes(t, writer, printer)
			passes(t, printer, writer)
			wait.Within(t, "the listener to get the device", wait.Limit, a.CheckAttachment(scalePort, client.AttachmentConnected))
			if test.isManaged {
				wait.Until(t, "the manager to have the listener", func() bool { return len(m.Kept()) > 0 })
			}

			test.exit(a, m)

			if test.listener == nil {
				wait.Within(t, "the listener to get the device again", wait.Limit, a.CheckAttachment(scalePort, client.AttachmentConnected))
				passes(t, scale, listener)
			} else if _, err := listener.Read(make([]byte, 1)); !errors.Is(err, test.listener) {
				t.Errorf("the listener's read failed with %v, want %v", err, test.listener)
			}
			if test.writer == nil {
				passes(t, writer, printer)
			} else if _, err := writer.Read(make([]byte, 1)); !errors.Is(err, test.writer) {
				t.Errorf("the writer's read failed with %v, want %v", err, test.writer)
			}
		})
	}
}

func dialPort(t *testing.T, address string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(2 * wait.Limit))
	return conn
}

// passes checks that a line gets from one end to the other.
func passes(t *testing.T, from io.Writer, to io.Reader) {
	t.Helper()
	const line = "12.5 kg\n"
	if _, err := io.WriteString(from, line); err != nil {
		t.Fatal(err)
	}
	if got, err := wait.Read(to, len(line)); err != nil || string(got) != line {
		t.Fatalf("read %q with the error %v, want %q", got, err, line)
	}
}
