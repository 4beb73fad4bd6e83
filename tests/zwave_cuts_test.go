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

// TestZWaveCuts cuts the stick's host off while the driver of TestZWave writes
// without a pause. What is counted is what the stick got.
//
// The driver waits 1.6 s for an ACK and sends a command three times. After
// 4.8 s it takes the stick for hung and resets it, and if there is no answer to
// that either, it opens the port again. The device has the profile of a Z-Wave
// stick: bytes older than 1.5 s are not sent any more, since by then the driver
// is about to repeat them, and so is the stick.
//
// So the driver sees nothing of a cut that is over, with its resume, in 1.5 s.
// One of 1.4 s ends on either side of that, because the next probe of the path
// can be 125 ms away. If the driver notices it, a gap must have been reported.
//
// Two things are logged only, because they hang on the moment of the cut. A
// read fails if its report is late by more than 1 s, the driver's patience with
// nodes; and the callback of a command is lost for good if all that the stick
// sends of it is too old, upon which the driver waits 30 s for it and resets
// the stick.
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
		t.Errorf("the driver waits %v for an answer; what is expected below rests on 4.8 s", driver.patience)
	}
	seed := seeds.One(t)
	random := rand.New(rand.NewPCG(seed, 0))
	for _, row := range []struct {
		length time.Duration
		times  int
		unseen bool // the driver must not notice
		edge   bool // the driver may notice, but only a gap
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
				// A write takes about as long: the cut comes at any point of one.
				lab.Pass(t, time.Duration(random.IntN(250))*time.Millisecond)
				missed, gaps := driver.callbacksMissed(), gapsAt(t, c.consumer, link)
				got := cutZWave(t, c.network, driver, stick, row.length)
				gaps = gapsAt(t, c.consumer, link) - gaps
				t.Logf("%v; %d gaps", got, gaps)
				if row.unseen && (got.repeated != 0 || gaps != 0) {
					t.Error("the cut was not bridged")
				}
				if row.edge && got.repeated != 0 && gaps == 0 {
					t.Error("the driver noticed a cut in which nothing was lost")
				}
				if lost := driver.callbacksMissed(); !row.resets && got.resets > lost-missed {
					t.Errorf("the stick was reset %d times, %d for a lost callback", got.resets, lost-missed)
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

// zwaveCut is what was seen of one cut.
type zwaveCut struct {
	length   time.Duration
	back     time.Duration // from its end until two further writes of the driver were answered
	commands int           // frames that the stick got, from the cut's beginning to then
	repeated int           // of them retransmissions: the same as the one before
	resets   int           // of them soft resets
	again    int           // frames that the stick sent once more, for want of an ACK
	failed   int           // writes that the driver gave up
	late     int           // reads that the driver gave up; those of TestZWaveAssist
}

// String writes it in one line.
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
	// What is answered now may have been on its way back already, the second is
	// not.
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
			if frame == last { // each command has a callback ID of its own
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

// softReset is the command FUNC_ID_SERIAL_API_SOFT_RESET: length 3, request.
const softReset = "01030008f4"

// What zwave_driver.cjs takes instead of a number of writes.
const (
	writesAlways    = 0  // without a pause, until it is stopped
	writesWhenAsked = -1 // what ask says, until it is stopped
)

// zwaveDriver is a running zwave_driver.cjs.
type zwaveDriver struct {
	patience time.Duration // after which it takes the stick for hung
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

// ask has a driver that writes when asked turn the switch "on" or "off".
func (d *zwaveDriver) ask(t *testing.T, value string) {
	t.Helper()
	if _, err := io.WriteString(d.stdin, value+"\n"); err != nil {
		t.Fatal(err)
	}
}

// alive returns why the driver has ended, and that it is not ready otherwise.
func (d *zwaveDriver) alive() error {
	select {
	case err := <-d.done:
		d.done <- err
		return fmt.Errorf("it has ended: %w", err)
	default:
		return errors.New("it has not said so")
	}
}

// callbacksMissed returns how often the driver has reset the stick because the callback of a
// command had not come for 30 s. It has other words for it from the second time on.
func (d *zwaveDriver) callbacksMissed() (n int) {
	files, _ := filepath.Glob(filepath.Join(d.dir, "driver_*-*.log"))
	for _, file := range files {
		log, _ := os.ReadFile(file)
		n += strings.Count(string(log), "Controller missed Send Data callback") + strings.Count(string(log), "Attempting to recover controller again")
	}
	return n
}

// await waits until so many further writes were answered.
func (d *zwaveDriver) await(t *testing.T, writes int) {
	t.Helper()
	d.awaitWithin(t, writes, wait.Limit)
}

// awaitWithin is await with a limit that the test asserts.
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

// stop ends the driver, who must still be well.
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
