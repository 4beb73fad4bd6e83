package cable

import (
	"testing"

	"go.bug.st/serial"

	"github.com/serialspan/serialspan/tests/internal/cable"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestCableGoLibrary opens a PTY with go.bug.st/serial, which locks it with TIOCEXCL. The PTY must survive
// restarts of an agent that has only the privileges of the systemd unit.
func TestCableGoLibrary(t *testing.T) {
	t.Parallel()
	cfg := newCableConfig(t)
	cfg.device = func(e lab.UARTEvent) []byte { return []byte(e.Bytes) }
	l, host := newCableLab(t, cfg, cable.PTY, nil)

	port, err := serial.Open(host.link(), &serial.Mode{BaudRate: 115200})
	if err != nil {
		t.Fatal(err)
	}
	defer port.Close()
	_ = port.SetReadTimeout(wait.Limit) // fails only for an invalid timeout

	echo := func(when string) {
		t.Helper()
		got := make([]byte, 1)
		_, err := port.Write([]byte(when[:1]))
		if err == nil {
			_, err = port.Read(got)
		}
		if err != nil || got[0] != when[0] {
			t.Fatalf("echo after %s = %q, %v; want %q", when, got, err, when[:1])
		}
	}

	echo("start")
	for _, verb := range []string{"restart", "kill"} {
		l.restart(cable.Step{Verb: verb, Argument: "consumer"})
		echo(verb)
	}
}
