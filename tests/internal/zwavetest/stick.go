package zwavetest

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/internal/usbip"
	"github.com/serialspan/serialspan/tests/wait"
)

// Stick is a running zwave_stick.cjs, with its tty and its output.
type Stick struct {
	*lab.TTY
	Output *lab.Buffer
}

// StartStick starts zwave_stick.cjs on a TCP port of the host, and connects it to a new tty.
func StartStick(t *testing.T, host *lab.Host, modules string, port int) *Stick {
	t.Helper()
	tty := lab.NewTTY(t)
	return &Stick{TTY: tty, Output: RunStick(t, host, modules, port, tty)}
}

// RunStick is like StartStick, but connects the stick to the given end. It returns the script's output.
func RunStick(t *testing.T, host *lab.Host, modules string, port int, to lab.End) *lab.Buffer {
	t.Helper()
	address := fmt.Sprint("127.0.0.1:", port)
	cmd := nodejs.Command(t.Context(), t, host, modules, "zwave_stick.cjs", "127.0.0.1", fmt.Sprint(port))
	cmd.Cancel = func() error { return cmd.Process.Signal(unix.SIGTERM) }
	cmd.WaitDelay = 5 * time.Second
	output := &lab.Buffer{}
	cmd.Stdout, cmd.Stderr = output, output
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Wait() // canceling the test's context has sent SIGTERM
		if t.Failed() {
			text := output.String()
			t.Logf("the end of what zwave_stick.cjs said:\n%s", text[max(0, len(text)-8<<10):])
		}
	})

	var conn net.Conn
	wait.For(t, "the stick at "+address, func() error {
		if !strings.Contains(output.String(), "stick ready") {
			return errors.New("zwave_stick.cjs is not ready yet")
		}
		return host.Do(func() (err error) {
			conn, err = net.DialTimeout("tcp", address, time.Second)
			return err
		})
	})
	pump(t, to, conn)
	return output
}

// pump carries bytes between the port and the stick until the test ends.
func pump(t *testing.T, port lab.End, conn net.Conn) {
	var both sync.WaitGroup
	both.Go(func() { _, _ = io.Copy(conn, port) })
	both.Go(func() { _, _ = io.Copy(port, conn) })
	t.Cleanup(func() {
		_ = conn.Close()
		_ = port.SetDeadline(time.Unix(1, 0))
		both.Wait()
	})
}

// SoftReset is the request frame for FUNC_ID_SERIAL_API_SOFT_RESET, in hex.
const SoftReset = "01030008f4"

// DiscardWhileUnplugged wraps a device so that writes are discarded, instead of failing, while it is unplugged.
type DiscardWhileUnplugged struct{ *usbip.Device }

// Write writes to the device, and reports success if it is unplugged.
func (d DiscardWhileUnplugged) Write(p []byte) (int, error) {
	if n, err := d.Device.Write(p); !errors.Is(err, usbip.ErrUnplugged) {
		return n, err
	}
	return len(p), nil
}
