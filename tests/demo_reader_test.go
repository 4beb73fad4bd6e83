package tests

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestDemoKeepsReading: the meter stays in use after the network faults. At Ctrl-C, the demo prints totals that
// include the later readings.
func TestDemoKeepsReading(t *testing.T) {
	t.Parallel()
	demo := startDemo(t, "--outage")
	demo.waitForReadings(t)
	demo.interrupt(t)
	rest, _ := io.ReadAll(demo.output)
	if err := demo.cmd.Wait(); err != nil || demo.stderr.String() != "" {
		t.Errorf("after Ctrl-C: %v, and on standard error %q; want neither", err, demo.stderr)
	}
	demo.wantNoFiles(t)

	duringFaults := 0
	for _, step := range regexp.MustCompile(`(\d+) readings received`).FindAllStringSubmatch(demo.printed, -1) {
		received, _ := strconv.Atoi(step[1])
		duringFaults += received
	}
	var total int
	_, err := fmt.Sscanf(string(rest), "\nIn total: %d readings received, 0 lost, 0 duplicated\n", &total)
	if err != nil || total <= duringFaults {
		t.Errorf("the demo ended with %q; want more than %d readings, and none lost or duplicated", rest, duringFaults)
	}
}

// TestDemoIntoClosedPipe: in a pipeline, Ctrl-C also ends the program that reads the demo's output. The demo
// must still remove its files.
func TestDemoIntoClosedPipe(t *testing.T) {
	t.Parallel()
	demo := startDemo(t)
	demo.waitForReadings(t)
	if err := demo.output.Close(); err != nil {
		t.Fatal(err)
	}
	demo.interrupt(t)
	_ = demo.cmd.Wait() // SIGPIPE ends it when it prints the totals
	demo.wantNoFiles(t)
}

// runningDemo is a demo that is serving its web UI.
type runningDemo struct {
	cmd     *exec.Cmd
	dir     string        // its TMPDIR
	printed string        // its standard output so far
	output  io.ReadCloser // the rest of its standard output
	stderr  *lab.Buffer
}

// startDemo starts the demo, and returns when the demo waits for Ctrl-C.
func startDemo(t *testing.T, flags ...string) *runningDemo {
	t.Helper()
	d := &runningDemo{dir: nobodysDir(t, os.Getuid()), stderr: &lab.Buffer{}} // a short path, since it holds sockets
	d.cmd = exec.CommandContext(t.Context(), lab.Program(t), append([]string{"demo"}, flags...)...)
	d.cmd.Env = append(os.Environ(), "TMPDIR="+d.dir)
	d.cmd.Stderr = d.stderr
	var err error
	if d.output, err = d.cmd.StdoutPipe(); err != nil {
		t.Fatal(err)
	}
	wait.CloseIfHung(t, "the demo's output", d.output)

	if err := d.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	for lines := bufio.NewScanner(d.output); !strings.Contains(d.printed, "Press Ctrl-C"); {
		if !lines.Scan() {
			t.Fatalf("the demo ended early: %v\n%s%s", d.cmd.Wait(), d.printed, d.stderr)
		}
		d.printed += lines.Text() + "\n"
	}
	return d
}

// waitForReadings waits until the meter is in use, and its attachment has received about 20 more readings.
func (d *runningDemo) waitForReadings(t *testing.T) {
	t.Helper()
	sockets, _ := filepath.Glob(filepath.Join(d.dir, "*", "consumer", "agent.sock"))
	if len(sockets) != 1 {
		t.Fatalf("the consumer's sockets are %q, want one", sockets)
	}

	consumer := client.New(client.Config{Socket: sockets[0]})
	received := func() (bytes uint64) {
		attachments, err := consumer.Attachments(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, attachment := range attachments {
			bytes += attachment.Received // only the meter sends unsolicited data
		}
		return bytes
	}

	want := received() + 20*uint64(len("reading 10: 400 W\r\n"))
	wait.For(t, "more readings", func() error {
		if have := received(); have < want {
			return fmt.Errorf("%d of %d bytes have arrived", have, want)
		}
		return nil
	})
	observe.WaitDeviceState(t, consumer, "demo-meter", client.DeviceInUse)
}

func (d *runningDemo) interrupt(t *testing.T) {
	t.Helper()
	if err := d.cmd.Process.Signal(unix.SIGINT); err != nil {
		t.Fatal(err)
	}
}

func (d *runningDemo) wantNoFiles(t *testing.T) {
	t.Helper()
	if left, _ := os.ReadDir(d.dir); len(left) > 0 {
		t.Errorf("the demo left files behind: %v", left)
	}
}
