package bench

import (
	"fmt"
	"io"
	"os"
	"slices"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

const (
	wireRoundTrip = 50 * time.Millisecond
	wireSettle    = time.Minute
	wireStream    = 10 * time.Second // how long the device streams in a round
	wirePolls     = 40               // in a round
	pollEvery     = time.Second
	pollsPerMonth = float64(30 * 24 * time.Hour / pollEvery)
)

// chainMetered is the chain tunnel with mesh.metered on the edge.
const chainMetered = "metered"

// wireScene is a network and a device for BenchmarkWire.
type wireScene struct {
	poll, stream string // the prefixes of its measures; without stream, the device does not stream
	isLossy      bool   // 1 % of the packets are lost each way
	isRelayed    bool   // there is no such scene for WireGuard
	isModbus     bool   // the device is a Modbus unit instead of an echo
}

var wireScenes = []wireScene{
	{poll: "poll", stream: "stream"},
	{poll: "poll_lost1", isLossy: true},
	{poll: "poll_relayed", stream: "stream_relayed", isRelayed: true},
	{poll: "modbus", isModbus: true},
}

// wireChain is a chain in one scene. With Modbus, it has neither app nor device.
type wireChain struct {
	lineChain
	scene wireScene
	poll  func() error
	// offset delays its polls, so that the chains do not compete for the CPU.
	offset time.Duration
}

// newChain returns a chain that has only its network. The edge is behind NAT.
func (scene wireScene) newChain(tb testing.TB, name string) *wireChain {
	tb.Helper()
	progress("open %s for %s", name, scene.poll)
	var n *lab.Network
	if scene.isRelayed {
		n = lab.NewNetwork(tb, "third")
		n.AddSite(tb, "edge", lab.Symmetric)
		n.AddSite(tb, "consumer", lab.Symmetric)
	} else {
		n = lab.NewNetwork(tb, "consumer")
		n.AddSite(tb, "edge", lab.Cone)
	}

	line := n.Throttle(tb, n.Host("edge"), wireRoundTrip, lineQueue)
	return &wireChain{lineChain: lineChain{&chain{name: name, network: n}, line}, scene: scene}
}

func (scene wireScene) openWireGuard(tb testing.TB) *wireChain {
	tb.Helper()
	c := scene.newChain(tb, chainWireGuard)
	edge, tunnel := connectByWireGuard(tb, c.network, keepalive)

	var between []int
	if scene.isModbus {
		var app *os.File
		app, between = serveBySer2net(tb, c.network, edge, lab.NewModbusBus(tb, modbusBaud).Path, ser2netOptions{})
		c.useModbus(tb, app)
	} else {
		opened := ser2net(tb, c.network, edge, ser2netOptions{})
		between = opened.pids()
		c.useEcho(tb, opened)
	}
	c.pids = func() []int { return slices.Concat(tunnel, between) }
	return c
}

// openAgents opens a chain of SerialSpan. edge has more settings for the edge.
func (scene wireScene) openAgents(tb testing.TB, name, program string, edge lab.Settings) *wireChain {
	tb.Helper()
	c := scene.newChain(tb, name)
	if scene.isModbus {
		bus := lab.NewModbusBus(tb, modbusBaud)
		rule := lab.Settings{"match": lab.Settings{"path": bus.Path}, "name": deviceName, "line": fmt.Sprint(modbusBaud, "n81"), "protocol": "modbus"}
		edge["devices"] = lab.Settings{"rules": []lab.Settings{rule}}
	}

	agents := newClusterWith(tb, program, c.network, scene.isRelayed, edge)
	c.pids = agents.pids
	if scene.isModbus {
		c.useModbus(tb, lab.OpenTTY(tb, agents.link))
	} else {
		c.useEcho(tb, agents.chain(tb))
	}

	if scene.isRelayed {
		agents.wantPath(tb, "via third")
	} else {
		agents.wantPath(tb, "direct")
	}
	return c
}

func (c *wireChain) useEcho(tb testing.TB, opened *chain) {
	c.app, c.device = opened.app, opened.device
	c.poll = func() error {
		_, err := ping(tb.Context(), c.app, pieceSize, 1)
		return err
	}
}

func (c *wireChain) useModbus(tb testing.TB, app *os.File) {
	tb.Helper()
	master := &lab.ModbusMaster{Conn: app, Timeout: 5 * time.Second}
	c.poll = func() error { return master.Read(0, modbusRegisters) }
	wait.For(tb, "a Modbus response", c.poll)
}

// openWireChains opens every chain in every scene.
func openWireChains(tb testing.TB) (all []*wireChain) {
	tb.Helper()
	programs := measuredPrograms(tb)
	for _, scene := range wireScenes {
		if !scene.isRelayed {
			all = append(all, scene.openWireGuard(tb))
		}
		for _, p := range programs {
			all = append(all, scene.openAgents(tb, chainTunnel+p.name, p.program, lab.Settings{}))
			if p.name != atBase || baseHasKey("metered") {
				all = append(all, scene.openAgents(tb, chainMetered+p.name, p.program, meteredEdge()))
			}
		}
	}

	for i, c := range all {
		c.offset = pollEvery * time.Duration(i) / time.Duration(len(all))
		if c.scene.isLossy {
			c.network.Lose(tb, 200) // the router forwards each packet twice: into the Line and out of it
		}
	}
	return all
}

// traffic returns the IP bytes so far, in both directions.
func (c *wireChain) traffic() float64 {
	up, down := c.line.Bytes()
	return float64(up + down)
}

// countStream records the traffic while the device streams. In a scene without a stream, it polls for that time,
// because reports of loss expire on an idle link.
func (c *wireChain) countStream(tb testing.TB, round int, s *samples) error {
	if c.scene.stream == "" {
		_, err := c.pollFor(tb, int(wireStream/pollEvery))
		return err
	}

	before := c.traffic()
	_, err := c.talk(tb, wireStream, func() {
		s.add(c.name, c.scene.stream+"_traffic", round, 8*(c.traffic()-before)/1e3/wireStream.Seconds(), "kbit/s")
	})
	return err
}

// settle waits for wireSettle. On a lossy link it polls without a pause meanwhile, because the agents need about a
// thousand packets each way to detect 1 % loss reliably.
func (c *wireChain) settle(tb testing.TB) error {
	if !c.scene.isLossy {
		lab.Pass(tb, wireSettle)
		return nil
	}

	for began := time.Now(); time.Since(began) < wireSettle; {
		if err := c.poll(); err != nil {
			return err
		}
	}
	return nil
}

// pollFor sends n polls, and returns the traffic from each to the next.
func (c *wireChain) pollFor(tb testing.TB, n int) (each []float64, err error) {
	for range n {
		before, next := c.traffic(), time.Now().Add(pollEvery)
		if err := c.poll(); err != nil {
			return nil, err
		}
		lab.Pass(tb, time.Until(next))
		each = append(each, c.traffic()-before)
	}
	return each, nil
}

// countPolls records the median and the mean traffic of a poll.
func (c *wireChain) countPolls(tb testing.TB, round int, s *samples) error {
	lab.Pass(tb, pollEvery+c.offset) // also wait for the last acknowledgements of the stream
	each, err := c.pollFor(tb, wirePolls)
	if err != nil {
		return err
	}

	s.add(c.name, c.scene.poll+"_median", round, quantile(each, 0.5), "bytes")
	s.add(c.name, c.scene.poll+"_mean", round, mean(each), "bytes")
	return nil
}

// BenchmarkWire measures the bytes on the wire for streaming and polling, on a link without a rate limit.
func BenchmarkWire(b *testing.B) {
	lab.NeedRoot(b)
	tb, s := interruptible(b), newSamples(b)
	chains := openWireChains(tb)

	pids := []int{os.Getpid()}
	for _, c := range chains {
		pids = append(pids, c.pids()...)
	}
	defer raisePriority(tb, pids)() // a process that waits for the CPU sends a stream in fewer packets

	onAll := func(step func(*wireChain) error) {
		atOnce(chains, func(c *wireChain) {
			if err := step(c); err != nil {
				tb.Errorf("count the bytes of %s for %s: %v", c.name, c.scene.poll, err)
			}
		})
		if tb.Failed() {
			tb.FailNow()
		}
	}

	progress("wire: %v to settle", wireSettle)
	onAll(func(c *wireChain) error { return c.settle(tb) })
	for round := range *roundsFlag {
		progress("wire, round %d of %d", round+1, *roundsFlag)
		onAll(func(c *wireChain) error { return c.countStream(tb, round, s) })
		onAll(func(c *wireChain) error { return c.countPolls(tb, round, s) })
	}

	var names []string
	for _, c := range chains {
		if !slices.Contains(names, c.name) {
			names = append(names, c.name)
		}
	}
	finish(b, s, func(w io.Writer) {
		wireTable(w, s, names)
		targetTable(w, s)
	})
}

// wireTable writes the table of docs/performance.md, with one column per chain.
func wireTable(w io.Writer, s *samples, chains []string) {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	row := func(title, measure string, cell func(chain string, rounds []float64) string) {
		fmt.Fprint(table, title)
		for _, chain := range chains {
			text := "–"
			if rounds := s.of(chain, measure); len(rounds) > 0 {
				text = cell(chain, rounds)
			}
			fmt.Fprint(table, "\t", text)
		}
		fmt.Fprintln(table)
	}

	row("IP traffic in both directions", "poll_mean", func(chain string, _ []float64) string { return chain })
	for _, scene := range wireScenes {
		row(scene.poll+", median / mean bytes", scene.poll+"_median", func(chain string, rounds []float64) string {
			return fmt.Sprintf("%.0f / %.0f", median(rounds), mean(s.of(chain, scene.poll+"_mean")))
		})
	}
	row("poll, MB in 30 days", "poll_mean", func(_ string, rounds []float64) string {
		return fmt.Sprintf("%.0f", mean(rounds)*pollsPerMonth/1e6)
	})
	for _, scene := range wireScenes {
		if scene.stream != "" {
			row(scene.stream+", kbit/s", scene.stream+"_traffic", func(_ string, rounds []float64) string {
				return fmt.Sprintf("%.0f", median(rounds))
			})
		}
	}
	_ = table.Flush()
}
