package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// chainEvents is the chain name for the samples of BenchmarkEvents.
const chainEvents = "events"

// namedProgram is a binary to measure, together with the name under which its samples are recorded.
type namedProgram struct{ name, program string }

// events measures idle CPU usage, and then triggers each event n times, alternating between the revisions.
func events(tb testing.TB, revisions []namedProgram, n int, s *samples) {
	tb.Helper()
	type fixture struct {
		*namedProgram
		pair *pair
		trio *trio
	}
	var fixtures []fixture
	for i := range revisions {
		progress("open %s", revisions[i].name)
		fixtures = append(fixtures, fixture{&revisions[i], newPair(tb, revisions[i].program), newTrio(tb, revisions[i].program)})
	}

	for i := range idleRounds {
		progress("idle, %d of %d", i+1, idleRounds)
		for _, f := range fixtures {
			s.add(f.name, "idle_cpu", i, f.trio.idle(tb), "cores")
		}
	}

	for i := range n {
		progress("events, %d of %d", i+1, n)
		for _, f := range fixtures {
			for _, event := range []struct {
				measure string
				happen  func(testing.TB) time.Duration
			}{
				{"resume", f.pair.resume}, {"replug", f.pair.replug}, {"direct_to_relay", f.trio.relay},
				{"start_edge", f.trio.startEdge}, {"start_consumer", f.trio.startConsumer},
			} {
				s.add(f.name, event.measure, i, event.happen(tb).Seconds(), "s")
			}
		}
	}
}

// pair is an edge and a consumer with a single path between them. The device is published through a symlink to a
// PTY, so that unplugging it can be simulated.
type pair struct {
	*cluster
	app   *os.File
	dir   string
	stick *scope // closed when the device is unplugged
}

func newPair(tb testing.TB, program string) *pair {
	tb.Helper()
	p := &pair{dir: tb.TempDir()}
	n := hosts(tb)
	secret := lab.NewSecretBy(tb, program)
	p.cluster = &cluster{network: n}
	p.plug(tb)
	p.edge = lab.StartAgentBy(tb, program, n.Host("edge"), "edge", secret, quietly(lab.Settings{"devices": lab.Device(deviceName, p.path())}))
	p.consumer = lab.StartAgentBy(tb, program, n.Host("consumer"), "consumer", secret, quietly(lab.Settings{"cluster": joining(n.Host("edge"))}))
	p.consumer.WaitDevice(deviceName)
	p.link = filepath.Join(p.consumer.Dir, "tty")
	p.consumer.MustRun("attach", deviceName, "--pty", p.link, "--hangup", "never") // by default, a replug hangs this program up
	p.app = lab.OpenTTY(tb, p.link)
	awaitEcho(tb, p.app)
	return p
}

func (p *pair) path() string { return filepath.Join(p.dir, "stick") }

func (p *pair) plug(tb testing.TB) {
	tb.Helper()
	p.stick = newScope(tb)
	p.device = newDevice(p.stick)
	if err := os.Symlink(p.device.Path, p.path()); err != nil {
		tb.Fatal(err)
	}
}

// resume blocks the path while a request is pending, and returns the time from the end of the outage to the
// response. The result is an upper bound, because it includes the command that unblocks the path.
func (p *pair) resume(tb testing.TB) time.Duration {
	tb.Helper()
	awaitEcho(tb, p.app)
	back := p.network.Block(tb, p.network.Host("edge").Addr, p.network.Host("consumer").Addr)
	sendRequest(tb, p.app)
	// Use a random duration, so that the outage does not align with the agents' timers. It is long enough to be
	// detected, but shorter than the hold time.
	pause(tb, 1500*time.Millisecond+time.Duration(lab.Random(tb).Int64N(int64(2*time.Second))))
	start := time.Now()
	back()
	awaitResponse(tb, p.app)
	return time.Since(start)
}

// replug unplugs the device, sends a request and plugs in a new PTY. It returns the time from plugging in to the
// response.
func (p *pair) replug(tb testing.TB) time.Duration {
	tb.Helper()
	awaitEcho(tb, p.app)
	if err := os.Remove(p.path()); err != nil {
		tb.Fatal(err)
	}
	p.stick.close()
	untilDevice(tb, p.edge, client.DeviceAway)
	sendRequest(tb, p.app)
	start := time.Now()
	p.plug(tb)
	awaitResponse(tb, p.app)
	return time.Since(start)
}

// trio is an edge and a consumer that join through a third member, which can also relay between them.
type trio struct {
	*cluster
	app *os.File
}

func newTrio(tb testing.TB, program string) *trio {
	tb.Helper()
	t := &trio{cluster: newCluster(tb, program, hosts(tb, "third"), true)}
	t.app = lab.OpenTTY(tb, t.link)
	awaitEcho(tb, t.app)
	return t
}

// Idle CPU usage is sampled idleRounds times, for idleTime each.
const (
	idleRounds = 3
	idleTime   = 10 * time.Second
)

// idle returns the CPU usage of the busiest of the three agents, as a fraction of a core, while the device is
// closed.
func (t *trio) idle(tb testing.TB) (share float64) {
	tb.Helper()
	_ = t.app.Close()
	untilDevice(tb, t.consumer, client.DeviceAvailable)
	before := make(map[int]time.Duration)
	for _, pid := range t.pids() {
		before[pid] = cpuTime(tb, []int{pid})
	}
	start := time.Now()
	pause(tb, idleTime)
	for pid, was := range before {
		share = max(share, (cpuTime(tb, []int{pid})-was).Seconds()/time.Since(start).Seconds())
	}
	t.app = lab.OpenTTY(tb, t.link)
	awaitEcho(tb, t.app)
	return share
}

// relay blocks the direct path during a session, and returns the time until a response arrives through the relay.
func (t *trio) relay(tb testing.TB) time.Duration {
	tb.Helper()
	awaitEcho(tb, t.app)
	t.wantPath(tb, "direct")
	start := time.Now()
	back := t.network.Block(tb, t.network.Host("edge").Addr, t.network.Host("consumer").Addr)
	sendRequest(tb, t.app)
	awaitResponse(tb, t.app)
	took := time.Since(start)
	t.wantPath(tb, "via third")
	back()
	return took
}

// startEdge restarts the edge's agent, and returns the time from its start until the consumer gets a response from
// the device.
func (t *trio) startEdge(tb testing.TB) time.Duration {
	tb.Helper()
	_ = t.app.Close()
	t.edge.Stop()
	untilDevice(tb, t.consumer, client.DeviceAway)
	start := time.Now()
	t.edge.Start()
	untilDevice(tb, t.consumer, client.DeviceAvailable)
	t.app = lab.OpenTTY(tb, t.link) // avoid bridge/client, because the base revision's control API may differ
	sendRequest(tb, t.app)
	awaitResponse(tb, t.app)
	took := time.Since(start)
	t.edge.WaitControl()
	return took
}

// startConsumer restarts the consumer's agent and opens its stored attachment as soon as the PTY appears. It
// returns the time from the agent's start to the first response.
func (t *trio) startConsumer(tb testing.TB) time.Duration {
	tb.Helper()
	_ = t.app.Close()
	t.consumer.Stop()

	start := time.Now()
	t.consumer.Start()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for {
		if _, err := os.Stat(t.link); err == nil {
			break
		} else if time.Since(start) > wait.Limit {
			tb.Fatalf("wait for the attachment after the consumer's start: %v", err)
		}
		<-tick.C
	}

	t.app = lab.OpenTTY(tb, t.link)
	sendRequest(tb, t.app)
	awaitResponse(tb, t.app)
	took := time.Since(start)

	t.consumer.WaitControl()
	return took
}

func sendRequest(tb testing.TB, app *os.File) {
	tb.Helper()
	_ = app.SetDeadline(time.Now().Add(wait.Limit))
	if _, err := app.Write([]byte{'!'}); err != nil {
		tb.Fatal(err)
	}
}

func awaitResponse(tb testing.TB, app *os.File) {
	tb.Helper()
	err := within(tb.Context(), []lab.End{app}, func() error {
		_ = app.SetDeadline(time.Now().Add(wait.Limit))
		_, err := io.ReadFull(app, make([]byte, 1))
		return err
	})
	if err != nil {
		tb.Fatalf("wait for the device's response: %v", err)
	}
}

// pause sleeps for d. It fails the benchmark if the run is interrupted.
func pause(tb testing.TB, d time.Duration) {
	tb.Helper()
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-tb.Context().Done():
		tb.Fatal(tb.Context().Err())
	}
}

// untilDevice waits until the agent reports the device in the given state.
func untilDevice(tb testing.TB, a *lab.Agent, want registry.State) {
	tb.Helper()
	ctx, cancel := context.WithTimeout(tb.Context(), wait.Limit)
	defer cancel()

	found, last := errors.New("found"), "none"
	err := a.Client().Watch(ctx, client.ListDevices, func(text []byte) error {
		var answer client.DevicesAnswer
		if err := json.Unmarshal(text, &answer); err != nil {
			return err
		}
		last = "none"
		for _, d := range answer.Devices {
			if d.Name == deviceName {
				last = d.State.String()
			}
		}
		if last == want.String() {
			return found
		}
		return nil
	})
	if !errors.Is(err, found) {
		tb.Fatal(fmt.Errorf("wait for the device to be %s on %s: it is %s: %w", want, a.Name, last, err))
	}
}

// BenchmarkEvents measures how long outages, replugging and restarts delay an application.
func BenchmarkEvents(b *testing.B) {
	lab.NeedRoot(b)
	lab.NeedTools(b, "nft")
	tb, s := interruptible(b), newSamples(b)
	events(tb, []namedProgram{{chainEvents, lab.Program(b)}}, *eventsFlag, s)
	finish(b, s, func(w io.Writer) { targetTable(w, s) })
}
