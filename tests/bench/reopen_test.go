package bench

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

const (
	reopenSettle = 15 * time.Second
	reopenPolls  = 7 // in a round
	// reopenEvery leaves time for the last packets of a poll before the next one.
	reopenEvery = 3 * time.Second
)

var reopenRoundTrips = []time.Duration{0, 60 * time.Millisecond, 300 * time.Millisecond, 600 * time.Millisecond}

// The chains of BenchmarkReopen, apart from chainWireGuard and chainRun.
const (
	chainReopenPTY   = "tunnel_pty"
	chainReopenTCP   = "tunnel_tcp"
	chainReopenEager = "go_eager"
	chainReopenGo    = "go"
)

// opener opens a program's port to a device that echoes.
type opener func() (io.ReadWriteCloser, error)

// reopenWay is one way in which a program gets its port. prepare starts what it needs, and returns how to open it.
type reopenWay struct {
	name    string
	prepare func(tb testing.TB, l *reopenLink) opener
}

var reopenWays = []reopenWay{
	{chainWireGuard, prepareSer2net},
	{chainReopenPTY, func(_ testing.TB, l *reopenLink) opener { return openTTYAt(l.agents.link) }},
	{chainReopenTCP, prepareTCP},
	{chainReopenEager, prepareGo(client.PortOptions{Eager: true})},
	{chainReopenGo, prepareGo(client.PortOptions{})},
	{chainRun, prepareRun}, // last, because it keeps the device
}

// reopenLink is an edge behind NAT, with both ser2net and an agent. Only one way polls at a time.
type reopenLink struct {
	roundTrip time.Duration
	network   *lab.Network
	line      *lab.Line
	agents    *cluster
}

func newReopenLink(tb testing.TB, roundTrip time.Duration) *reopenLink {
	tb.Helper()
	n := lab.NewNetwork(tb, "consumer")
	n.AddSite(tb, "edge", lab.Cone)
	l := &reopenLink{roundTrip: roundTrip, network: n, line: n.Throttle(tb, n.Host("edge"), roundTrip, lineQueue)}
	l.agents = newCluster(tb, lab.Program(tb), n, false)
	return l
}

func openTTYAt(path string) opener {
	return func() (io.ReadWriteCloser, error) { return lab.TryTTY(path) }
}

func (l *reopenLink) dial(address string) opener {
	return func() (conn io.ReadWriteCloser, err error) {
		err = l.network.Host("consumer").Do(func() (err error) {
			conn, err = net.DialTimeout("tcp", address, wait.Limit)
			return err
		})
		return conn, err
	}
}

func prepareSer2net(tb testing.TB, l *reopenLink) opener {
	lab.NeedTools(tb, "ser2net")
	edge, _ := connectByWireGuard(tb, l.network, keepalive)
	config := fmt.Sprintf("connection: &stick\n  accepter: tcp(nodelay),%s,%s\n  connector: serialdev,%s,115200n81,local\n"+
		"  options: {chardelay: false, kickolduser: true}\n", edge, serialPort, newDevice(tb).Path)
	file := filepath.Join(tb.TempDir(), "ser2net.yaml")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		tb.Fatal(err)
	}

	lab.Run(tb, l.network.Host("edge"), "ser2net", "-n", "-c", file)
	return l.dial(net.JoinHostPort(edge.String(), serialPort))
}

func prepareTCP(_ testing.TB, l *reopenLink) opener {
	const address = "127.0.0.1:" + serialPort
	l.agents.consumer.MustRun("attach", deviceName, "--tcp", address)
	return l.dial(address)
}

// prepareGo uses a new Client for each poll, like a program that exits in between.
func prepareGo(o client.PortOptions) func(testing.TB, *reopenLink) opener {
	return func(tb testing.TB, l *reopenLink) opener {
		return func() (io.ReadWriteCloser, error) {
			return client.New(client.Config{Socket: l.agents.consumer.Socket()}).OpenPort(tb.Context(), deviceName, o)
		}
	}
}

func prepareRun(tb testing.TB, l *reopenLink) opener {
	link := filepath.Join(l.agents.consumer.Dir, "run")
	lab.Run(tb, nil, lab.Program(tb), "--socket", l.agents.consumer.Socket(), "run", deviceName, "--link", link, "--", "sleep", "infinity")
	return openTTYAt(link)
}

// poll opens the port, exchanges pieceSize bytes, and closes it. It returns the time until the end of the response.
func (open opener) poll() (time.Duration, error) {
	began := time.Now()
	port, err := open()
	if err != nil {
		return 0, err
	}
	defer port.Close()
	defer time.AfterFunc(wait.Limit, func() { _ = port.Close() }).Stop()

	sent, got := payload(pieceSize), make([]byte, pieceSize)
	if _, err := port.Write(sent); err != nil {
		return 0, err
	}
	if _, err := io.ReadFull(port, got); err != nil {
		return 0, err
	}
	if !bytes.Equal(got, sent) {
		return 0, fmt.Errorf("the echo of % x is % x", sent, got)
	}
	return time.Since(began), nil
}

func (l *reopenLink) measure(kind string) string {
	return fmt.Sprintf("reopen%d_%s", l.roundTrip.Milliseconds(), kind)
}

// record adds the median time and traffic of a round of polls.
func (l *reopenLink) record(tb testing.TB, name string, open opener, round int, s *samples) error {
	var seconds, traffic []float64
	for range reopenPolls {
		next := time.Now().Add(reopenEvery)
		upBefore, downBefore := l.line.Bytes()
		took, err := open.poll()
		if err != nil {
			return err
		}

		lab.Pass(tb, time.Until(next))
		up, down := l.line.Bytes()
		seconds = append(seconds, took.Seconds())
		traffic = append(traffic, float64(up+down-upBefore-downBefore))
	}

	s.add(name, l.measure("time"), round, median(seconds), "s")
	s.add(name, l.measure("bytes"), round, quantile(traffic, 0.25), "bytes") // the others include the agents' idle traffic
	return nil
}

// BenchmarkReopen measures programs that open their port for each poll.
func BenchmarkReopen(b *testing.B) {
	lab.NeedRoot(b)
	tb, s := interruptible(b), newSamples(b)
	var links []*reopenLink
	for _, roundTrip := range reopenRoundTrips {
		progress("open the link of %v", roundTrip)
		links = append(links, newReopenLink(tb, roundTrip))
	}
	pause(tb, reopenSettle)

	for _, way := range reopenWays {
		progress("reopen, %s", way.name)
		openers := map[*reopenLink]opener{}
		for _, l := range links {
			openers[l] = way.prepare(tb, l)
			wait.For(tb, "a first response", func() error { _, err := openers[l].poll(); return err })
		}
		pause(tb, reopenEvery)

		for round := range *roundsFlag {
			atOnce(links, func(l *reopenLink) {
				if err := l.record(tb, way.name, openers[l], round, s); err != nil {
					tb.Errorf("poll through %s at %v: %v", way.name, l.roundTrip, err)
				}
			})
		}
	}

	finish(b, s, func(w io.Writer) {
		reopenTable(w, s, links)
		targetTable(w, s)
	})
}

func reopenTable(w io.Writer, s *samples, links []*reopenLink) {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprint(table, "ms from open to response / IP bytes of the poll")
	for _, l := range links {
		fmt.Fprint(table, "\t", l.roundTrip)
	}

	for _, name := range s.chains() {
		fmt.Fprint(table, "\n", name)
		for _, l := range links {
			fmt.Fprintf(table, "\t%.0f / %.0f", 1000*median(s.of(name, l.measure("time"))), median(s.of(name, l.measure("bytes"))))
		}
	}
	fmt.Fprintln(table)
	_ = table.Flush()
}
