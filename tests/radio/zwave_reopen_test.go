package radio

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/internal/zwavetest"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestZWaveReopen lets Z-Wave JS send commands during a 60 s outage, to sticks with "hold: 2m". It gets no
// response, so it reopens its port and sends more. When the network returns, no frame may reach a stick later than
// docs/locks.md allows: 1.5 s after the write, or 40 s with the assist, plus the time in flight.
func TestZWaveReopen(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm")
	modules := nodejs.Modules(t)
	ways := append(zwaveWays(true), zwaveWays(false)...)
	for _, way := range ways {
		way.hold = "2m"
	}
	network := openZWaveWaysBy(t, releases.ProgramUnderTest(t), modules, ways)
	driveZWaveWays(t, modules, ways, zwavetest.WritesWhenAsked)
	for _, way := range ways {
		way.driver.Ask(t, "off")
		way.driver.Await(t, 1)
	}

	mend := network.Cut(t, network.Host("edge"), lab.Drop)
	cutAt := time.Now()
	const commands = 3
	for range commands {
		for _, way := range ways {
			way.driver.Ask(t, "on")
		}
		lab.Pass(t, time.Minute/commands)
	}
	seen := make([]int, len(ways))
	for i, way := range ways {
		seen[i] = len(way.stick.Output.String())
	}
	mendedAt := time.Now()
	mend()

	for i, way := range ways {
		t.Run(way.String(), func(t *testing.T) {
			// The new command arrives after all older frames.
			awaitNewCommand(t, way.driver, 1+commands)
			received := framesAtStick(way.stick.Output.String()[seen[i]:])
			way.driver.AwaitLogged(t, received[len(received)-1], mendedAt)

			bound := 1500*time.Millisecond + traffic.InFlight
			if way.assist {
				bound = 40*time.Second + traffic.InFlight
			}
			checkFrameAges(t, way.driver.WrittenFrames(t, cutAt), received, mendedAt, bound)
		})
	}
}

// awaitNewCommand waits until the driver has finished the commands that it was asked for, and then asks for more
// until one succeeds.
func awaitNewCommand(t *testing.T, d *zwavetest.Driver, asked int) {
	t.Helper()
	earlier := asked
	wait.For(t, "a successful command after the outage", func() error {
		output := d.Output.String()
		hasSucceeded := strings.Contains(output, fmt.Sprintf("write %d\n", asked-1))
		if hasSucceeded && asked > earlier {
			return nil
		}
		if hasSucceeded || strings.Contains(output, fmt.Sprintf("failed %d:", asked-1)) {
			d.Ask(t, "off")
			asked++
		}
		return fmt.Errorf("%w; it has printed:\n%s", d.Alive(), output)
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
