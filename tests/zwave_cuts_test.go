package tests

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/seeds"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestZWaveCuts cuts off the stick's host while Z-Wave JS writes continuously, and counts the frames that the
// stick receives.
//
// The driver waits 1.6 s for an ACK and sends a command up to three times. After 4.8 s it resets the stick, and if
// that fails too, it reopens the port. The Z-Wave profile drops data older than 1.5 s, because by then both ends
// are about to retransmit.
//
// The driver must therefore not notice a cut if the session resumes within 1.5 s. A 1.4 s cut is borderline,
// because the next path probe can be up to 125 ms away. If the driver notices it, a gap must have been reported.
//
// Two effects depend on the timing of the cut and are only logged. A read fails if its report is over 1 s late. If
// every copy of a command's callback is dropped as stale, the driver waits 30 s and then resets the stick.
func TestZWaveCuts(t *testing.T) {
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm")
	modules := nodeModules(t)
	c := &threeHosts{
		network: lab.NewNetwork(t, "edge", "consumer", "third"), secret: lab.NewSecret(t),
		rule: lab.Settings{"profile": "zwave-500"},
	}
	stick := startStick(t, c.network.Host("edge"), modules, 5555)
	c.start(t, "garage-zwave", stick.Path)
	link := c.attachPTY(t, "garage-zwave")
	pts, err := os.Readlink(link)
	if err != nil {
		t.Fatal(err)
	}

	driver := startZWaveDriver(t, c.network.Host("consumer"), modules, link, writesAlways)
	if driver.patience != 4800*time.Millisecond {
		t.Errorf("the driver's total ACK timeout = %v, but this test assumes 4.8s", driver.patience)
	}

	seed := seeds.One(t)
	random := rand.New(rand.NewPCG(seed, 0))
	for _, row := range []struct {
		length time.Duration
		times  int
		unseen bool // the driver must not notice
		edge   bool // the driver may notice, but only if a gap is reported
		resets bool // the driver may reset the stick
	}{
		{length: 500 * time.Millisecond, times: 6, unseen: true},
		{length: 1100 * time.Millisecond, times: 6, unseen: true},
		{length: 1400 * time.Millisecond, times: 6, edge: true},
		{length: 4 * time.Second, times: 3},
		{length: 12 * time.Second, times: 1, resets: true},
	} {
		t.Run(row.length.String(), func(t *testing.T) {
			for range row.times {
				driver.await(t, 2)
				// A write takes about 250 ms, so this starts the cut at a random point in one.
				lab.Pass(t, time.Duration(random.IntN(250))*time.Millisecond)
				missed, gaps := driver.callbacksMissed(), gapsAt(t, c.consumer, link)
				got := cutZWave(t, c.network, driver, stick, row.length)
				gaps = gapsAt(t, c.consumer, link) - gaps
				t.Logf("%v; %d gaps", got, gaps)

				if row.unseen && (got.repeated != 0 || gaps != 0) {
					t.Errorf("the cut caused %d retransmissions and %d gaps, want none", got.repeated, gaps)
				}
				if row.edge && got.repeated != 0 && gaps == 0 {
					t.Errorf("the driver retransmitted %d frames, but no gap was reported", got.repeated)
				}
				if lost := driver.callbacksMissed(); !row.resets && got.resets > lost-missed {
					t.Errorf("the stick was reset %d times, want at most %d, one per lost callback", got.resets, lost-missed)
				}
			}
		})
	}

	wantLink(t, link, pts)
	if log := c.consumer.Log(); strings.Contains(log, "application was hung up") {
		t.Error("the agent has hung the driver up")
	}
	c.consumer.WaitAttachment(link, client.AttachmentConnected)
	driver.stop(t)
}

// gapsAt returns how often the agent's attachment at link has lost bytes.
func gapsAt(t *testing.T, agent *lab.Agent, link string) int {
	t.Helper()
	all, err := agent.Client().Attachments(t.Context())
	if err != nil || len(all) != 1 || all[0].Where != link {
		t.Fatalf("attachments are %+v, want one at %s: %v", all, link, err)
	}
	return all[0].Gaps
}

// zwaveCut holds the observed effects of one network cut.
type zwaveCut struct {
	length   time.Duration
	back     time.Duration // time from the end of the cut until writes succeeded again
	commands int           // frames that the stick received during the cut and the recovery
	repeated int           // received frames that were retransmissions
	resets   int           // received frames that were soft resets
	again    int           // frames that the stick resent because it got no ACK
	failed   int           // writes that failed in the driver
	late     int           // reads that timed out; set only by TestZWaveAssist
}

// String returns a one-line summary.
func (z zwaveCut) String() string {
	return fmt.Sprintf("cut for %v: next answers %v after its end; the stick got %d frames, %d retransmissions, %d resets; it repeated %d; %d writes failed",
		z.length, z.back.Round(time.Millisecond), z.commands, z.repeated, z.resets, z.again, z.failed)
}

// cutZWave cuts the stick's host off under traffic and waits until the driver
// has written again.
func cutZWave(t *testing.T, network *lab.Network, driver *zwaveDriver, stick *zwaveStick, length time.Duration) zwaveCut {
	t.Helper()
	seen, said := len(stick.output.String()), driver.output.String()
	mending := network.CutOff(t, network.Host("edge"), lab.Drop, length)
	// Wait for two writes, because the first response may already have been in flight.
	driver.await(t, 2)

	got := zwaveCut{length: length, back: time.Since(mending)}
	got.failed = strings.Count(driver.output.String(), "failed ") - strings.Count(said, "failed ")
	last := ""
	for line := range strings.Lines(stick.output.String()[seen:]) {
		switch kind, frame, _ := strings.Cut(strings.TrimSpace(line), " "); kind {
		case "again":
			got.again++
		case "host":
			got.commands++
			if frame == last { // new commands always differ in their callback ID
				got.repeated++
			}
			if frame == softReset {
				got.resets++
			}
			last = frame
		}
	}
	return got
}

// softReset is the request frame for FUNC_ID_SERIAL_API_SOFT_RESET, in hex.
const softReset = "01030008f4"

// Special values for zwave_driver.cjs's write count.
const (
	writesAlways    = 0  // write continuously until stopped
	writesWhenAsked = -1 // write only when ask is called
)

// zwaveDriver is a running zwave_driver.cjs.
type zwaveDriver struct {
	patience time.Duration // how long the driver waits before it considers the stick unresponsive
	output   *lab.Buffer
	stdin    io.WriteCloser
	done     chan error
	dir      string
}

// startZWaveDriver starts the driver and waits until it is ready to write.
func startZWaveDriver(t *testing.T, host *lab.Host, modules, path string, writes int) *zwaveDriver {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	d := &zwaveDriver{output: &lab.Buffer{}, done: make(chan error, 1), dir: t.TempDir()}
	cmd := node(ctx, host, modules, "zwave_driver.cjs", path, d.dir, fmt.Sprint(writes))
	var stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = d.output, &stderr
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
		d.done <- cmd.Wait()
	}()
	t.Cleanup(func() {
		cancel()
		<-ended
		if t.Failed() {
			t.Logf("zwave_driver.cjs: %s\n%s", stderr.Bytes(), driverLog(d.dir))
		}
	})

	var timeout, attempts int
	wait.For(t, "the Z-Wave driver", func() error {
		for line := range strings.Lines(d.output.String()) {
			if n, _ := fmt.Sscanf(line, "ready %d %d", &timeout, &attempts); n == 2 {
				return nil
			}
		}
		return d.alive()
	})
	d.patience = time.Duration(timeout*attempts) * time.Millisecond
	return d
}

// ask tells a driver started with writesWhenAsked to turn the switch "on" or "off".
func (d *zwaveDriver) ask(t *testing.T, value string) {
	t.Helper()
	if _, err := io.WriteString(d.stdin, value+"\n"); err != nil {
		t.Fatal(err)
	}
}

// alive returns an error for use in wait conditions, which says whether the driver has exited. It never returns
// nil.
func (d *zwaveDriver) alive() error {
	select {
	case err := <-d.done:
		d.done <- err
		return fmt.Errorf("the driver has exited: %w", err)
	default:
		return errors.New("the driver is running, but has not printed the expected output")
	}
}

// callbacksMissed returns how often the driver has reset the stick after waiting 30 s for a callback. The driver
// logs a different message after the first time.
func (d *zwaveDriver) callbacksMissed() (n int) {
	files, _ := filepath.Glob(filepath.Join(d.dir, "driver_*-*.log"))
	for _, file := range files {
		log, _ := os.ReadFile(file)
		n += strings.Count(string(log), "Controller missed Send Data callback") + strings.Count(string(log), "Attempting to recover controller again")
	}
	return n
}

// await waits until the given number of additional writes have succeeded.
func (d *zwaveDriver) await(t *testing.T, writes int) {
	t.Helper()
	d.awaitWithin(t, writes, wait.Limit)
}

// awaitWithin is like await, but with a custom timeout.
func (d *zwaveDriver) awaitWithin(t *testing.T, writes int, limit time.Duration) {
	t.Helper()
	count := func() int { return strings.Count(d.output.String(), "write ") }
	want := count() + writes
	wait.Within(t, "an answer to the driver", limit, func() error {
		if count() >= want {
			return nil
		}
		return d.alive()
	})
}

// stop stops the driver, and checks that it exits cleanly without having seen errors.
func (d *zwaveDriver) stop(t *testing.T) {
	t.Helper()
	_ = d.stdin.Close()
	if err := <-d.done; err != nil {
		t.Errorf("the driver ended with %v", err)
	}
	got := driverResult(t, d.output.String())
	if len(got.Errors) > 0 || got.Statistics["NAK"] != 0 {
		t.Errorf("the driver had errors: %+v", got)
	}
	t.Logf("%d writes; %v", got.Writes, got.Statistics)
}
