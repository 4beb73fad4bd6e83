package tests

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestZWave runs the real Z-Wave JS driver against a stick on another host. The stick is Z-Wave JS's mock
// controller.
//
//	zwave_driver.cjs ─ PTY or TCP ─ agent consumer ═══ agent edge ─ PTY ─ pump ─ TCP ─ zwave_stick.cjs
//
// As a control, the driver first uses the stick directly, without SerialSpan.
func TestZWave(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm")
	modules := nodeModules(t)
	c := &threeHosts{network: lab.NewNetwork(t, "edge", "consumer", "third"), secret: lab.NewSecret(t)}
	edge, consumer := c.network.Host("edge"), c.network.Host("consumer")
	stick := startStick(t, edge, modules, 5555)

	if !t.Run("without us", func(t *testing.T) { driveStick(t, edge, modules, stick.Path, 5) }) {
		return
	}

	c.start(t, "garage-zwave", stick.Path)
	t.Run("PTY", func(t *testing.T) {
		link := c.attachPTY(t, "garage-zwave")
		driveStick(t, consumer, modules, link, 50)
		c.consumer.MustRun("detach", link)
		c.consumer.WaitDevice("garage-zwave")
	})
	t.Run("TCP", func(t *testing.T) {
		address := c.attachTCP(t, "garage-zwave")
		driveStick(t, consumer, modules, "tcp://"+address, 50)
	})
}

// driven is the summary that zwave_driver.cjs prints when it exits.
type driven struct {
	Errors         []string `json:"errors"`
	DriverReadyMs  int      `json:"driverReadyMs"`
	InterviewMs    int      `json:"interviewMs"`
	InterviewStage string   `json:"interviewStage"`
	Writes         int      `json:"writes"`
	TotalMs        int      `json:"totalMs"`
	// Statistics holds the driver's counters. NAK counts checksum errors, which mean lost or corrupted bytes. The
	// others can also rise if the test host stalls for 1.6 s.
	Statistics map[string]int `json:"statistics"`
}

// driveStick runs zwave_driver.cjs on the host against the stick at path and fails
// the test unless every write was answered.
func driveStick(t *testing.T, host *lab.Host, modules, path string, writes int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	dir := t.TempDir()
	cmd := node(ctx, host, modules, "zwave_driver.cjs", path, dir, fmt.Sprint(writes))
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("zwave_driver.cjs %s: %v\n%s\n%s", path, err, stderr.Bytes(), driverLog(dir))
	}

	got := driverResult(t, string(out))
	if got.Writes != writes || got.InterviewStage != "Complete" || len(got.Errors) > 0 {
		t.Errorf("zwave_driver.cjs %s: %+v; want %d writes, interview Complete, no errors\n%s", path, got, writes, driverLog(dir))
	}
	if naks, known := got.Statistics["NAK"]; naks != 0 || !known {
		t.Errorf("zwave_driver.cjs %s: NAK count = %d (reported: %t), want 0\n%s", path, naks, known, driverLog(dir))
	}
	t.Logf("driver ready after %d ms, interview completed after %d ms, %d writes in %d ms; %v",
		got.DriverReadyMs, got.InterviewMs, got.Writes, got.TotalMs-got.InterviewMs, got.Statistics)
}

// driverResult parses the summary in the last line of zwave_driver.cjs's output.
func driverResult(t *testing.T, printed string) (got driven) {
	t.Helper()
	lines := strings.Split(strings.TrimSpace(printed), "\n")
	if err := json.Unmarshal([]byte(lines[len(lines)-1]), &got); err != nil {
		t.Fatalf("zwave_driver.cjs printed %q: %v", lines[len(lines)-1], err)
	}
	return got
}

// driverLog returns the end of the driver's log in dir.
func driverLog(dir string) string {
	files, _ := filepath.Glob(filepath.Join(dir, "driver_*-*.log"))
	if len(files) == 0 {
		return "(no log of the driver)"
	}
	text, _ := os.ReadFile(files[0])
	return string(text[max(0, len(text)-8<<10):])
}

// zwaveStick is a running zwave_stick.cjs, with its tty and its output.
type zwaveStick struct {
	*lab.TTY
	output *lab.Buffer
}

// startStick starts zwave_stick.cjs on a TCP port of the host, and connects it to a new tty.
func startStick(t *testing.T, host *lab.Host, modules string, port int) *zwaveStick {
	t.Helper()
	tty := lab.NewTTY(t)
	return &zwaveStick{TTY: tty, output: runStick(t, host, modules, port, tty)}
}

// runStick is like startStick, but connects the stick to the given end. It returns the script's output.
func runStick(t *testing.T, host *lab.Host, modules string, port int, to lab.End) *lab.Buffer {
	t.Helper()
	address := fmt.Sprint("127.0.0.1:", port)
	cmd := node(t.Context(), host, modules, "zwave_stick.cjs", "127.0.0.1", fmt.Sprint(port))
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
