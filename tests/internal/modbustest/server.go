package modbustest

import (
	"fmt"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// StartServer runs pymodbus as a Modbus TCP server on a host. socat in front of it, at this
// port, serves one connection at a time.
func StartServer(t *testing.T, host *lab.Host, port int) (address string) {
	t.Helper()
	inner := fmt.Sprint(10_000 + port)
	lab.Run(t, host, lab.SystemPython, filepath.Join(lab.Root(t), "tests/clients/modbus_server.py"), "serve", inner)
	lab.Run(t, host, "socat", fmt.Sprintf("TCP-LISTEN:%d,reuseaddr,nodelay,fork,max-children=1", port), "TCP:127.0.0.1:"+inner+",nodelay")
	address = fmt.Sprintf("%v:%d", host.Addr, port)
	wait.For(t, "the Modbus TCP server", wait.Every(200*time.Millisecond, func() error {
		return host.Do(func() error {
			conn, err := net.Dial("tcp", address)
			if err != nil {
				return err
			}
			defer conn.Close()
			return (&lab.ModbusMaster{Conn: conn.(*net.TCPConn), TCP: true}).Read(0, 1)
		})
	}))
	return address
}
