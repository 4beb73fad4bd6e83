package programs

import (
	"io"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestModbusOutOfStep lets a program time out in an outage, on a device without the protocol. status must report it
// until the program closes its port, and after a second outage, until the user follows the advice.
func TestModbusOutOfStep(t *testing.T) {
	t.Parallel()
	for _, way := range []string{"pty", "go", "unix"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			testOutOfStep(t, way)
		})
	}
}

func testOutOfStep(t *testing.T, way string) {
	request, response := []byte{1, 3, 0, 0, 0, 1, 0x84, 0x0a}, []byte{1, 3, 2, 0, 0, 0xb8, 0x44}
	network, secret, unit := lab.NewNetwork(t, "edge", "server"), lab.NewSecret(t), lab.NewTTY(t)
	edge := lab.StartAgent(t, network.Host("edge"), "edge", secret, nil)
	edge.MustRun("publish", unit.Path, "--name", "meter", "--line", "9600n81", "--hold", "2m")
	server := lab.StartAgent(t, network.Host("server"), "server", secret, lab.Settings{
		"cluster": lab.Settings{"join": []string{edge.Host().Addr.String()}},
	})
	server.WaitDevice("meter")
	link := filepath.Join(server.Dir, "meter")
	if way == "unix" {
		server.MustRun("attach", "meter", "--unix", link)
	} else {
		server.MustRun("attach", "meter", "--pty", link)
	}
	go func() { // returns when the test closes the unit
		for {
			if _, err := io.ReadFull(unit, make([]byte, len(request))); err != nil {
				return
			}
			_, _ = unit.Write(response)
		}
	}()

	open := func() io.ReadWriteCloser {
		if way == "pty" {
			return lab.OpenTTY(t, link)
		}

		var port io.ReadWriteCloser
		var err error
		if way == "unix" {
			port, err = net.Dial("unix", link)
		} else {
			port, err = server.Client().OpenPort(t.Context(), "meter", client.PortOptions{})
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = port.Close() })
		return port
	}
	fallBehind := func(port io.ReadWriter) {
		for range 3 {
			_, _ = port.Write(request)
			if _, err := io.ReadFull(port, make([]byte, len(response))); err != nil {
				t.Fatal(err)
			}
		}

		restore := network.Cut(t, edge.Host(), lab.Drop)
		for range 3 {
			_, _ = port.Write(request)
			time.Sleep(500 * time.Millisecond) // the program's timeout
		}
		restore()
		observe.WaitProblemCode(t, server, problem.ModbusOutOfStep, "meter")
	}
	awaitEnd := func() {
		began := time.Now()
		wait.Until(t, "the problem to end", func() bool {
			status, err := server.Client().StatusAnswer(t.Context())
			return err == nil && !slices.ContainsFunc(status.ProblemDetails, func(p client.Problem) bool { return p.Code == problem.ModbusOutOfStep })
		})
		if took := time.Since(began); took > 30*time.Second { // a Go program's report would expire by itself after a minute
			t.Errorf("the problem ended after %v, want it to end at once", took)
		}
	}

	port := open()
	fallBehind(port)
	status, isInputHidden := server.MustRun("status", "--json"), way == "unix"
	if strings.Contains(status, "long timeout may be unaffected") != isInputHidden {
		t.Errorf("the status is %s, want a remark about long timeouts: %v", status, isInputHidden)
	}
	if way == "pty" {
		// Linux keeps a PTY's input across a close. If the agent misses that close, the program is still behind.
		wait.Until(t, "three late responses", func() bool { return unreadBytes(t, port) == 3*len(response) })
		resume := server.Stall()
		_ = port.Close()
		port = open()
		resume()
		observe.WaitProblemCode(t, server, problem.ModbusOutOfStep, "meter")
		if got := unreadBytes(t, port); got != 3*len(response) {
			t.Errorf("status reports the problem with %d unread bytes, want the three responses", got)
		}
	}

	_ = port.Close()
	awaitEnd()
	port = open()
	if way == "pty" && unreadBytes(t, port) > 0 {
		t.Error("the problem has ended, but the next program gets old responses")
	}

	fallBehind(port)
	advice := regexp.MustCompile(`run: serialspan (publish [\w -]+)`).FindStringSubmatch(server.MustRun("status", "--json"))
	if advice == nil {
		t.Fatal("status advises no publish command")
	}
	edge.MustRun(strings.Fields(advice[1])...)
	awaitEnd()
}

// unreadBytes returns the size of a tty's input.
func unreadBytes(t *testing.T, tty io.Reader) int {
	t.Helper()
	raw, err := tty.(syscall.Conn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}

	var n uint32
	closed := raw.Control(func(fd uintptr) { n, err = unix.IoctlGetUint32(int(fd), unix.TIOCINQ) })
	if closed != nil || err != nil {
		t.Fatal(closed, err)
	}
	return int(n)
}
