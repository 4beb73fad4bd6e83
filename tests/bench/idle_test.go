package bench

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// settleTime is how long BenchmarkIdle waits before it measures. Members keep updating their records for a minute
// after startup.
const settleTime = 90 * time.Second

// idleKind describes an idle cluster with an edge, a consumer and a third member. The edge and the consumer are
// behind NAT.
type idleKind struct {
	name            string
	nat             lab.NAT
	metered, closed bool // metered sets mesh.metered on the edge; closed leaves the device unopened
	hasMaxStale     bool
	four, watched   bool // four adds a fourth member; watched opens its web UI and runs "devices --watch" on it
}

var idleKinds = []idleKind{
	{name: "idle_direct", nat: lab.Cone},
	{name: "idle_max_stale", nat: lab.Cone, hasMaxStale: true},
	{name: "idle_relayed", nat: lab.Symmetric},
	{name: "idle_closed", nat: lab.Cone, closed: true},
	{name: "idle_metered", nat: lab.Cone, metered: true},
	{name: "idle_metered_relayed", nat: lab.Symmetric, metered: true},
	{name: "idle_metered_closed", nat: lab.Cone, metered: true, closed: true},
	{name: "idle_metered_four", nat: lab.Symmetric, metered: true, four: true},
	{name: "idle_metered_watched", nat: lab.Symmetric, metered: true, four: true, watched: true},
}

// idleWireGuard is ser2net and socat through wireguard-go, with a keepalive of 25 s.
const idleWireGuard = "idle_wireguard"

// idleChain is a chain that carries no application data.
type idleChain struct {
	name  string
	pids  []int
	bytes func() int // returns the edge's total traffic
}

func (k idleKind) open(tb testing.TB, suffix, program string) idleChain {
	tb.Helper()
	n := lab.NewNetwork(tb, "third")
	edge := n.AddSite(tb, "edge", k.nat)
	n.AddSite(tb, "consumer", k.nat)

	var more lab.Settings
	if k.metered {
		more = meteredEdge()
	}
	c := newClusterWith(tb, program, n, true, more)
	if k.hasMaxStale {
		c.setMaxStale()
	}
	if !k.closed {
		c.chain(tb)
		c.wantPath(tb, map[lab.NAT]string{lab.Cone: "direct", lab.Symmetric: "via third"}[k.nat])
	}

	if k.four {
		settings := lab.Settings{"cluster": joining(n.Host("third")), "http": lab.Settings{"listen": webAddress}}
		fourth := lab.StartAgentBy(tb, program, n.AddSite(tb, "fourth", k.nat), "fourth", c.secret, quietly(settings))
		wait.For(tb, "the fourth member to know the device", func() error {
			_, err := fourth.Client().Resolve(tb.Context(), deviceName) // the device is in use, so do not wait for it to become available
			return err
		})
		if k.watched {
			watchDevice(tb, program, fourth)
		}
	}

	return idleChain{k.name + suffix, []int{c.edge.PID, c.consumer.PID}, n.Count(tb, edge)}
}

// webAddress is where the fourth member serves its web UI.
const webAddress = "127.0.0.1:9646"

// watchDevice runs "devices --watch" against an agent, and keeps the device's page open in its web UI.
func watchDevice(tb testing.TB, program string, a *lab.Agent) {
	tb.Helper()
	lab.Run(tb, a.Host(), program, "devices", "--watch", "--socket", a.Socket())

	var page net.Conn
	wait.For(tb, "the web UI", func() error {
		return a.Host().Do(func() (err error) {
			page, err = net.Dial("tcp", webAddress)
			return err
		})
	})

	var reading sync.WaitGroup
	tb.Cleanup(func() {
		_ = page.Close()
		reading.Wait()
	})

	fmt.Fprintf(page, "GET /live?device=%s HTTP/1.1\r\nHost: %s\r\n\r\n", deviceName, webAddress)
	answer, err := http.ReadResponse(bufio.NewReader(page), nil)
	if err != nil || answer.StatusCode != http.StatusOK {
		tb.Fatalf("open the device's page: got response %v and error %v, want status 200", answer, err)
	}
	reading.Go(func() { _, _ = io.Copy(io.Discard, answer.Body) })
}

func meteredEdge() lab.Settings {
	return lab.Settings{"mesh": lab.Settings{"listen": ":51821", "lan": false, "metered": true}}
}

// baseHasKey reports whether the revision -base has a configuration key, given without its section.
func baseHasKey(key string) bool {
	return exec.Command("git", "grep", "--quiet", `mapstructure:"`+key+`"`, *baseFlag, "--", ":/configs").Run() == nil
}

func openIdleWireGuard(tb testing.TB) idleChain {
	tb.Helper()
	n := hosts(tb)
	edge, tunnel := connectByWireGuard(tb, n, keepalive)
	c := ser2net(tb, n, edge, ser2netOptions{})
	return idleChain{idleWireGuard, slices.Concat(tunnel, c.pids()), n.Count(tb, n.Host("edge"))}
}

// measureIdleChains measures all chains concurrently for the duration in -idle, split into the given number of rounds. It
// returns a function that prints the means.
func measureIdleChains(tb testing.TB, chains []idleChain, rounds int, s *samples) (means func(io.Writer)) {
	tb.Helper()
	progress("idle: %v to settle, %v to watch", settleTime, *idleFlag)
	pause(tb, settleTime)

	type reading struct {
		at    time.Time
		bytes int
		cpu   time.Duration
	}
	read := func(c idleChain) reading { return reading{time.Now(), c.bytes(), cpuTime(tb, c.pids)} }
	rates := func(from, to reading) (perDay, cores float64) {
		took := to.at.Sub(from.at)
		return float64(to.bytes-from.bytes) * 24 / took.Hours(), (to.cpu - from.cpu).Seconds() / took.Seconds()
	}

	var first []reading
	for _, c := range chains {
		first = append(first, read(c))
	}
	last := slices.Clone(first)
	for round := range rounds {
		pause(tb, *idleFlag/time.Duration(rounds))
		for i, c := range chains {
			now := read(c)
			perDay, cores := rates(last[i], now)
			s.add(c.name, "bytes_a_day", round, perDay, "B")
			s.add(c.name, "idle_cpu", round, cores, "cores")
			last[i] = now
		}
	}

	return func(w io.Writer) {
		fmt.Fprintf(w, "\nmeans over %v: bytes a day of the edge, processor time of edge and consumer\n", *idleFlag)
		for i, c := range chains {
			perDay, cores := rates(first[i], last[i])
			fmt.Fprintf(w, "%-28s %9s  %.3f %% of a core\n", c.name, show(perDay, "B"), 100*cores)
		}
	}
}

// openIdleChains opens the idle chains with the head binary. If base is set, it also opens each chain with that
// binary, unless it lacks a required configuration key.
func openIdleChains(tb testing.TB, base, head string) []idleChain {
	tb.Helper()
	chains := []idleChain{openIdleWireGuard(tb)}
	for _, k := range idleKinds {
		progress("open %s", k.name)
		switch {
		case base == "":
			chains = append(chains, k.open(tb, "", head))
		case k.metered && !baseHasKey("metered"):
			chains = append(chains, k.open(tb, atHead, head))
		default:
			chains = append(chains, k.open(tb, atBase, base), k.open(tb, atHead, head))
		}
	}
	return chains
}

// BenchmarkIdle measures the traffic and CPU usage of idle agents.
func BenchmarkIdle(b *testing.B) {
	lab.NeedRoot(b)
	tb, s := interruptible(b), newSamples(b)
	finish(b, s, measureIdleChains(tb, openIdleChains(tb, "", lab.Program(b)), *roundsFlag, s))
}
