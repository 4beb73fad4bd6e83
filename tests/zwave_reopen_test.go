package tests

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestZWaveReopen lets Z-Wave JS send commands during a 60 s outage, to sticks with "hold: 2m". It gets no
// response, so it reopens its port and sends more. When the network returns, no frame may reach a stick later than
// docs/outages.md allows: 1.5 s after the write, or 40 s with the assist, plus the time in flight.
func TestZWaveReopen(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm")
	modules := nodeModules(t)
	ways := append(zwaveWays(true), zwaveWays(false)...)
	for _, way := range ways {
		way.hold = "2m"
	}
	network := openZWaveWaysBy(t, programUnderTest(t), modules, ways)
	driveZWaveWays(t, modules, ways, writesWhenAsked)
	for _, way := range ways {
		way.driver.ask(t, "off")
		way.driver.await(t, 1)
	}

	mend := network.Cut(t, network.Host("edge"), lab.Drop)
	cutAt := time.Now()
	const commands = 3
	for range commands {
		for _, way := range ways {
			way.driver.ask(t, "on")
		}
		lab.Pass(t, time.Minute/commands)
	}
	seen := make([]int, len(ways))
	for i, way := range ways {
		seen[i] = len(way.stick.output.String())
	}
	mendedAt := time.Now()
	mend()

	for i, way := range ways {
		t.Run(way.String(), func(t *testing.T) {
			// The new command arrives after all older frames.
			awaitNewCommand(t, way.driver, 1+commands)
			received := framesAtStick(way.stick.output.String()[seen[i]:])
			way.driver.awaitLogged(t, received[len(received)-1], mendedAt)

			bound := 1500*time.Millisecond + inFlight
			if way.assist {
				bound = 40*time.Second + inFlight
			}
			checkFrameAges(t, way.driver.writtenFrames(t, cutAt), received, mendedAt, bound)
		})
	}
}

// awaitNewCommand waits until the driver has finished the commands that it was asked for, and then asks for more
// until one succeeds.
func awaitNewCommand(t *testing.T, d *zwaveDriver, asked int) {
	t.Helper()
	earlier := asked
	wait.For(t, "a successful command after the outage", func() error {
		output := d.output.String()
		hasSucceeded := strings.Contains(output, fmt.Sprintf("write %d\n", asked-1))
		if hasSucceeded && asked > earlier {
			return nil
		}
		if hasSucceeded || strings.Contains(output, fmt.Sprintf("failed %d:", asked-1)) {
			d.ask(t, "off")
			asked++
		}
		return fmt.Errorf("%w; it has printed:\n%s", d.alive(), output)
	})
}

// framesAtStick returns the frames that zwave_stick.cjs has received, in hexadecimal, given its output.
func framesAtStick(output string) (frames []string) {
	for line := range strings.Lines(output) {
		if frame, ok := strings.CutPrefix(strings.TrimSpace(line), "host "); ok {
			frames = append(frames, frame)
		}
	}
	return frames
}

var loggedFrame = regexp.MustCompile(`(?m)^(\S+ \S+) SERIAL » 0x([0-9a-f]+)`)

// writtenFrames returns when the driver has written each frame since a time, according to its log. A retry has
// the same bytes, so a frame can have several times.
func (d *zwaveDriver) writtenFrames(t *testing.T, since time.Time) map[string][]time.Time {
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

// awaitLogged waits until the driver's log, which lags behind, has a frame that was written after a time.
func (d *zwaveDriver) awaitLogged(t *testing.T, frame string, since time.Time) {
	t.Helper()
	wait.Until(t, "frame "+frame+" in the log of Z-Wave JS", func() bool { return len(d.writtenFrames(t, since)[frame]) > 0 })
}

// checkFrameAges checks that each frame received after an outage matches a distinct write, which was no older than
// bound when the outage ended. If a frame was written several times, it assumes that the latest copies arrived.
func checkFrameAges(t *testing.T, written map[string][]time.Time, received []string, mendedAt time.Time, bound time.Duration) {
	t.Helper()
	var oldest time.Duration
	for _, frame := range slices.Backward(received) {
		times := written[frame]
		if len(times) == 0 {
			t.Errorf("the stick received frame %s more often than Z-Wave JS wrote it after the outage began", frame)
			continue
		}
		written[frame] = times[:len(times)-1]

		age := mendedAt.Sub(times[len(times)-1]).Round(time.Millisecond)
		oldest = max(oldest, age)
		if age > bound {
			t.Errorf("frame %s (\"on\": %v) reached the stick %v late, want at most %v", frame, strings.Contains(frame, switchOn), age, bound)
		}
	}
	t.Logf("%d frames arrived after the outage; the oldest had waited %v", len(received), oldest)
}
