package zwavetest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/wait"
)

// Special values for zwave_driver.cjs's write count.
const (
	WritesAlways    = 0  // write continuously until stopped
	WritesWhenAsked = -1 // write only when ask is called
)

// Driver is a running zwave_driver.cjs.
type Driver struct {
	Patience time.Duration // how long the driver waits before it considers the stick unresponsive
	Output   *lab.Buffer
	stdin    io.WriteCloser
	Done     chan error
	dir      string
}

// StartDriver starts the driver and waits until it is ready to write.
func StartDriver(t *testing.T, host *lab.Host, modules, path string, writes int) *Driver {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	d := &Driver{Output: &lab.Buffer{}, Done: make(chan error, 1), dir: t.TempDir()}
	cmd := nodejs.Command(ctx, t, host, modules, "zwave_driver.cjs", path, d.dir, fmt.Sprint(writes))
	var stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = d.Output, &stderr
	stdin, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		cancel()
		t.Fatal(err)
	}
	d.stdin = stdin

	ended := make(chan struct{})
	go func() {
		defer close(ended)
		d.Done <- cmd.Wait()
	}()
	t.Cleanup(func() {
		cancel()
		<-ended
		if t.Failed() {
			t.Logf("zwave_driver.cjs: %s\n%s", stderr.Bytes(), DriverLog(d.dir))
		}
	})

	var timeout, attempts int
	wait.For(t, "the Z-Wave driver", func() error {
		for line := range strings.Lines(d.Output.String()) {
			if n, _ := fmt.Sscanf(line, "ready %d %d", &timeout, &attempts); n == 2 {
				return nil
			}
		}
		return d.Alive()
	})
	d.Patience = time.Duration(timeout*attempts) * time.Millisecond
	return d
}

// Ask tells a driver started with WritesWhenAsked to turn the switch "on" or "off".
func (d *Driver) Ask(t *testing.T, value string) {
	t.Helper()
	if _, err := io.WriteString(d.stdin, value+"\n"); err != nil {
		t.Fatal(err)
	}
}

// Alive returns an error for use in wait conditions, which says whether the driver has exited. It never returns
// nil.
func (d *Driver) Alive() error {
	select {
	case err := <-d.Done:
		d.Done <- err
		return fmt.Errorf("the driver has exited: %w", err)
	default:
		return errors.New("the driver is running, but has not printed the expected output")
	}
}

// CallbacksMissed returns how often the driver has reset the stick after waiting 30 s for a callback. The driver
// logs a different message after the first time.
func (d *Driver) CallbacksMissed() (n int) {
	files, _ := filepath.Glob(filepath.Join(d.dir, "driver_*-*.log"))
	for _, file := range files {
		log, _ := os.ReadFile(file)
		n += strings.Count(string(log), "Controller missed Send Data callback") + strings.Count(string(log), "Attempting to recover controller again")
	}
	return n
}

// Await waits until the given number of additional writes have succeeded.
func (d *Driver) Await(t *testing.T, writes int) {
	t.Helper()
	d.AwaitWithin(t, writes, wait.Limit)
}

// AwaitWithin is like Await, but with a custom timeout.
func (d *Driver) AwaitWithin(t *testing.T, writes int, limit time.Duration) {
	t.Helper()
	count := func() int { return strings.Count(d.Output.String(), "write ") }
	want := count() + writes
	wait.Within(t, "an answer to the driver", limit, func() error {
		if count() >= want {
			return nil
		}
		return d.Alive()
	})
}

// Stop stops the driver, and checks that it exits cleanly without having seen errors.
func (d *Driver) Stop(t *testing.T) {
	t.Helper()
	_ = d.stdin.Close()
	if err := <-d.Done; err != nil {
		t.Errorf("the driver ended with %v", err)
	}
	got := DriverResult(t, d.Output.String())
	if len(got.Errors) > 0 || got.Statistics["NAK"] != 0 {
		t.Errorf("the driver had errors: %+v", got)
	}
	t.Logf("%d writes; %v", got.Writes, got.Statistics)
}

// Result is the summary that zwave_driver.cjs prints when it exits.
type Result struct {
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

// DriverResult parses the summary in the last line of zwave_driver.cjs's output.
func DriverResult(t *testing.T, printed string) (got Result) {
	t.Helper()
	lines := strings.Split(strings.TrimSpace(printed), "\n")
	if err := json.Unmarshal([]byte(lines[len(lines)-1]), &got); err != nil {
		t.Fatalf("zwave_driver.cjs printed %q: %v", lines[len(lines)-1], err)
	}
	return got
}

// DriverLog returns the end of the driver's log in dir.
func DriverLog(dir string) string {
	files, _ := filepath.Glob(filepath.Join(dir, "driver_*-*.log"))
	if len(files) == 0 {
		return "(no log of the driver)"
	}
	text, _ := os.ReadFile(files[0])
	return string(text[max(0, len(text)-8<<10):])
}

var loggedFrame = regexp.MustCompile(`(?m)^(\S+ \S+) SERIAL » 0x([0-9a-f]+)`)

// WrittenFrames returns when the driver has written each frame since a time, according to its log. A retry has
// the same bytes, so a frame can have several times.
func (d *Driver) WrittenFrames(t *testing.T, since time.Time) map[string][]time.Time {
	t.Helper()
	written := map[string][]time.Time{}
	files, _ := filepath.Glob(filepath.Join(d.dir, "driver_*-*.log"))
	for _, file := range files {
		log, err := os.ReadFile(file)
		if err != nil {
			t.Fatalf("read the log of Z-Wave JS: %v", err)
		}
		for _, match := range loggedFrame.FindAllStringSubmatch(string(log), -1) {
			at, err := time.ParseInLocation(time.DateTime, match[1], time.Local)
			if err != nil {
				t.Fatalf("parse a time in the log of Z-Wave JS: %v", err)
			}
			if at.After(since) {
				written[match[2]] = append(written[match[2]], at)
			}
		}
	}
	return written
}

// AwaitLogged waits until the driver's log, which lags behind, has a frame that was written after a time.
func (d *Driver) AwaitLogged(t *testing.T, frame string, since time.Time) {
	t.Helper()
	wait.Until(t, "frame "+frame+" in the log of Z-Wave JS", func() bool { return len(d.WrittenFrames(t, since)[frame]) > 0 })
}
