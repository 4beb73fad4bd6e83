package controltest_test

import (
	"errors"
	"io"
	"testing"
	"time"

	"go.bug.st/serial"
	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control/controltest"
	"github.com/serialspan/serialspan/tests/wait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// The fake agent's port supports reads, writes and line settings, and returns the configured error for Break.
func TestPort(t *testing.T) {
	agent := &controltest.Agent{NoBreak: errors.New("it has none")}
	defer agent.Close()
	uses := agent.Uses()
	port, err := client.New(client.Config{Sessions: &uses}).OpenPort(t.Context(), "stick", client.PortOptions{})
	if err != nil {
		t.Fatal(err)
	}
	wait.CloseIfHung(t, "the port", port)
	defer port.Close()

	if _, err := port.Write([]byte("x")); err != nil {
		t.Error(err)
	}
	if _, err := io.ReadFull(port, make([]byte, 1)); err != nil {
		t.Error(err)
	}

	if err := errors.Join(port.SetMode(&serial.Mode{BaudRate: 300}), port.SetDTR(false)); err != nil || port.Line().Baud != 300 {
		t.Errorf("SetMode and SetDTR returned %v with the settings %v, want nil and 300 baud", err, port.Line())
	}
	if err := port.Break(time.Millisecond); !errors.Is(err, client.Failed) {
		t.Errorf("Break returned %v, want Failed", err)
	}
}
