package control_test

import (
	"bufio"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
)

var _ = main // marks main as used; it never returns, so the test calls poll instead

// The manual shows the program in manual_program_test.go. That program prints a meter's reading, polls again, and
// returns an error when it loses access to the meter.
func TestManualProgram(t *testing.T) {
	_, program, _ := strings.Cut(fileText(t, "manual_program_test.go"), "package control_test\n")
	if !strings.Contains(fileText(t, "../../../../docs/go-packages.md"), "```go\npackage main\n"+program+"```") {
		t.Error("the program in docs/go-packages.md differs from manual_program_test.go")
	}

	port, meter := net.Pipe()
	agent := newAgent()
	agent.Open = func() io.ReadWriteCloser { return port }
	t.Setenv(client.SocketVariable, serve(t, agent))
	go func() {
		requests := bufio.NewScanner(meter)
		if requests.Scan() && requests.Text() == "POWER?" {
			io.WriteString(meter, "424 W\n")
		}
		if requests.Scan() {
			agent.EndSessions(session.CloseError{Code: session.CodeRemoved})
		}
	}()

	output, err := os.CreateTemp(t.TempDir(), "stdout")
	if err != nil {
		t.Fatal(err)
	}
	defer output.Close()
	stdout := os.Stdout
	os.Stdout = output
	err = poll("shed-meter")
	os.Stdout = stdout

	hasLostMeter := errors.Is(err, client.Refused) || errors.Is(err, client.ErrGap)
	if got := fileText(t, output.Name()); got != "424 W\n" || !hasLostMeter {
		t.Errorf("the program printed %q and returned %v, want one reading, and Refused or ErrGap", got, err)
	}
}

func fileText(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}
