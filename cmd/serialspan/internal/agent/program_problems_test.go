package agent_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/wait"
)

// A Go program sends Modbus TCP to an RTU bus. Only its own process sees that, but the agent's status must report it.
func TestStatusShowsModbusProblemOfProgram(t *testing.T) {
	host := newLoopbackFixture(t, base+fmt.Sprintf(stickRule, stickPath, ", protocol: modbus"))
	host.open = newEcho
	host.exists = func(string) bool { return true }
	host.start()
	wait.Until(t, "the bus to be published", func() bool { return len(host.Devices()) == 1 })

	port, err := host.ctl.OpenPort(t.Context(), "stick", client.PortOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer port.Close()
	if _, err := port.Write([]byte{0, 1, 0, 0, 0, 6, 1, 3, 0, 7, 0, 1}); err != nil {
		t.Fatal(err)
	}

	wait.For(t, "the program's problem in status", func() error {
		if got := fmt.Sprint(host.Status().Problems); !strings.Contains(got, "on stick: its program has sent Modbus TCP") {
			return fmt.Errorf("the problems are %s", got)
		}
		return nil
	})
}
