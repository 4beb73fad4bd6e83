package radio

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/clusters"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/zwavetest"
	"github.com/serialspan/serialspan/tests/seeds"
)

// TestZWaveCuts cuts off the stick's host while Z-Wave JS writes continuously, and counts the frames that the
// stick receives.
//
// The driver waits 1.6 s for an ACK and sends a command up to three times. After 4.8 s it resets the stick, and if
// that fails too, it reopens the port. The Z-Wave profile drops commands older than 1.5 s, because by then the driver
// is about to retransmit.
//
// The driver must therefore not notice a cut if the session resumes within 1.5 s. A 1.4 s cut is borderline,
// because the next path probe can be up to 125 ms away. If the driver notices it, a gap must have been reported.
//
// One effect depends on the timing of the cut and is only logged: a read fails if its report is over 1 s late.
func TestZWaveCuts(t *testing.T) {
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm")
	modules := nodejs.Modules(t)
	c := &clusters.ThreeHosts{
		Network: lab.NewNetwork(t, "edge", "consumer", "third"), Secret: lab.NewSecret(t),
		Rule: lab.Settings{"profile": "zwave-500"},
	}
	stick := zwavetest.StartStick(t, c.Network.Host("edge"), modules, 5555)
	c.Start(t, "garage-zwave", stick.Path)
	link := c.AttachPTY(t, "garage-zwave")
	pts, err := os.Readlink(link)
	if err != nil {
		t.Fatal(err)
	}

	driver := zwavetest.StartDriver(t, c.Network.Host("consumer"), modules, link, zwavetest.WritesAlways)
	if driver.Patience != 4800*time.Millisecond {
		t.Errorf("the driver's total ACK timeout = %v, but this test assumes 4.8s", driver.Patience)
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
				driver.Await(t, 2)
				// A write takes about 250 ms, so this starts the cut at a random point in one.
				lab.Pass(t, time.Duration(random.IntN(250))*time.Millisecond)
				missed, gaps := driver.CallbacksMissed(), gapsAt(t, c.Consumer, link)
				got := cutZWave(t, c.Network, driver, stick, row.length)
				gaps = gapsAt(t, c.Consumer, link) - gaps
				t.Logf("%v; %d gaps", got, gaps)

				if row.unseen && (got.repeated != 0 || gaps != 0) {
					t.Errorf("the cut caused %d retransmissions and %d gaps, want none", got.repeated, gaps)
				}
				if row.edge && got.repeated != 0 && gaps == 0 {
					t.Errorf("the driver retransmitted %d frames, but no gap was reported", got.repeated)
				}
				if lost := driver.CallbacksMissed(); !row.resets && got.resets > lost-missed {
					t.Errorf("the stick was reset %d times, want at most %d, one per lost callback", got.resets, lost-missed)
				}
			}
		})
	}

	observe.WantLink(t, link, pts)
	if log := c.Consumer.Log(); strings.Contains(log, "application was hung up") {
		t.Error("the agent has hung the driver up")
	}
	c.Consumer.WaitAttachment(link, client.AttachmentConnected)
	driver.Stop(t)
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
func cutZWave(t *testing.T, network *lab.Network, driver *zwavetest.Driver, stick *zwavetest.Stick, length time.Duration) zwaveCut {
	t.Helper()
	seen, said := len(stick.Output.String()), driver.Output.String()
	mending := network.CutOff(t, network.Host("edge"), lab.Drop, length)
	// Wait for two writes, because the first response may already have been in flight.
	driver.Await(t, 2)

	got := zwaveCut{length: length, back: time.Since(mending)}
	got.failed = strings.Count(driver.Output.String(), "failed ") - strings.Count(said, "failed ")
	last := ""
	for line := range strings.Lines(stick.Output.String()[seen:]) {
		switch kind, frame, _ := strings.Cut(strings.TrimSpace(line), " "); kind {
		case "again":
			got.again++
		case "host":
			got.commands++
			if frame == last { // new commands always differ in their callback ID
				got.repeated++
			}
			if frame == zwavetest.SoftReset {
				got.resets++
			}
			last = frame
		}
	}
	return got
}
