package modbustest

import (
	"net"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// NewMaster attaches a device as kind, and connects a master to it.
func NewMaster(t *testing.T, a *lab.Agent, device, kind string, port int) lab.ModbusMaster {
	t.Helper()
	if kind == "pty" {
		link := filepath.Join(a.Dir, device)
		a.MustRun("attach", device, "--pty", link)
		return lab.ModbusMaster{Conn: lab.OpenTTY(t, link)}
	}
	address := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port}
	a.MustRun("attach", device, "--"+kind, address.String())
	var conn *net.TCPConn
	if err := a.Host().Do(func() (err error) { conn, err = net.DialTCP("tcp", nil, address); return err }); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return lab.ModbusMaster{Conn: conn, TCP: kind == "modbus"}
}

// PollCount counts the reads of modbus_poll.py from units whose registers hold their own address.
type PollCount struct{ Right, Wrong, Failed int }

// CountPolls counts the results in the output of modbus_poll.py.
func CountPolls(printed string) (c PollCount) {
	for _, m := range regexp.MustCompile(`(?m)^\d+ (\d+) (\S+)\n`).FindAllStringSubmatch(printed, -1) {
		switch m[2] {
		case m[1]:
			c.Right++
		case "-":
			c.Failed++
		default:
			c.Wrong++
		}
	}
	return c
}
