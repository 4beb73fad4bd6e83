package homeassistant

import (
	"bufio"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// marlin simulates a 3D printer with Marlin's line numbers, checksums and keep-alive messages. Its receive buffer
// never overflows.
type marlin struct {
	tty      *lab.TTY
	lastLine int

	mu        sync.Mutex
	positions []int // the X coordinate of each move so far
}

func newMarlin(t *testing.T) *marlin {
	m := &marlin{tty: lab.NewTTY(t)}
	var running sync.WaitGroup
	running.Go(func() {
		for lines := bufio.NewScanner(m.tty); lines.Scan(); {
			if line := strings.TrimSpace(lines.Text()); line != "" {
				_, _ = io.WriteString(m.tty, m.receive(line)) // fails only when the test ends
			}
		}
	})
	t.Cleanup(func() {
		m.tty.Unplug()
		running.Wait()
	})
	return m
}

var numberedLine = regexp.MustCompile(`^(N(\d+) (.*))\*(\d+)$`)

// receive checks the number and the checksum of a line, if it has them, and returns the response.
func (m *marlin) receive(line string) string {
	match := numberedLine.FindStringSubmatch(line)
	if match == nil {
		return m.execute(line)
	}

	var checksum byte
	for _, b := range []byte(match[1]) {
		checksum ^= b
	}
	number, _ := strconv.Atoi(match[2]) // the pattern allows only digits
	command := match[3]
	const resend = "Error:%s, Last Line: %d\nResend: %d\nok\n"
	switch {
	case match[4] != fmt.Sprint(checksum):
		return fmt.Sprintf(resend, "checksum mismatch", m.lastLine, m.lastLine+1)
	case number != m.lastLine+1 && !strings.HasPrefix(command, "M110"):
		return fmt.Sprintf(resend, "Line Number is not Last Line Number+1", m.lastLine, m.lastLine+1)
	}
	m.lastLine = number
	return m.execute(command)
}

func (m *marlin) execute(command string) string {
	const moveTime = 10 * time.Millisecond
	switch code, argument, _ := strings.Cut(command, " "); code {
	case "M105":
		return "ok T:200.00 /200.00 B:60.00 /60.00 @:0 B@:0\n"
	case "M115":
		return "FIRMWARE_NAME:Marlin 2.1.2 PROTOCOL_VERSION:1.0 MACHINE_TYPE:Lab EXTRUDER_COUNT:1\nok\n"
	case "G28": // homing takes long enough for a keep-alive message
		return "echo:busy: processing\nok\n"
	case "G1":
		time.Sleep(moveTime)
		x, _ := strconv.Atoi(strings.TrimPrefix(argument, "X")) // a garbled move shows as 0
		m.mu.Lock()
		defer m.mu.Unlock()
		m.positions = append(m.positions, x)
	}
	return "ok\n"
}

// moves returns the X coordinate of each move so far.
func (m *marlin) moves() []int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.positions)
}

// awaitMoves waits until the printer has made at least n moves.
func (m *marlin) awaitMoves(t *testing.T, n int) {
	t.Helper()
	wait.For(t, fmt.Sprint(n, " moves"), func() error {
		if moves := m.moves(); len(moves) < n {
			return fmt.Errorf("the printer has moved only to %v", moves)
		}
		return nil
	})
}
