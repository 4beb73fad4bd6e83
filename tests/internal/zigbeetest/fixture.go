package zigbeetest

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/daemons"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/internal/zigbeestick"
	"github.com/serialspan/serialspan/tests/wait"
)

// Way describes one route from zigbee-herdsman to a dedicated stick.
type Way struct {
	Chip   zigbeestick.Chip
	Rate   int    // reports per second
	Via    string // "ser2net", "pty" or "tcp"
	Assist bool
}

// String describes the route for test output.
func (w Way) String() string {
	traffic, via := "reports", w.Via
	if w.Rate == 0 {
		traffic = "quiet"
	}
	if w.Assist {
		via += " with assist"
	}
	return fmt.Sprintf("%s, %s, %s", w.Chip, traffic, via)
}

// Profile returns the name of the stick's profile, and the maximum command age that it allows.
func (w Way) Profile() (name string, limit time.Duration) {
	if w.Chip == zigbeestick.TI {
		return "sonoff-dongle-p", 6 * time.Second
	}
	return "sonoff-dongle-e", 9 * time.Second
}

// The events that zigbee/host.cjs prints, plus HostAsked, which the test records.
const (
	HostAsked    zigbeestick.What = "asked"
	HostWritten  zigbeestick.What = "written"
	hostAnswered zigbeestick.What = "answered"
	HostFailed   zigbeestick.What = "failed"
	HostReport   zigbeestick.What = "report"
	HostExited   zigbeestick.What = "exited"
)

// Fixture runs simulated sticks on the host "edge", and zigbee-herdsman on the host "server". It sends one
// command per second on each route.
//
//	host.cjs ─ PTY or TCP ─ agent server ═══ agent edge ─ PTY ─ zigbeestick
//	host.cjs ───────────────── TCP ───────── ser2net ──── PTY ─ zigbeestick
type Fixture struct {
	Network         *lab.Network
	Owner, Consumer *lab.Agent
	Ways            []Way
	Sticks          []*zigbeestick.Stick

	mu       sync.Mutex
	host     [][]zigbeestick.Event // indexed like ways
	troubles []string              // log lines about herdsman exiting or failing to start
	input    io.Writer
	commands int
	paused   bool // suspends commands on routes without the assist
	isManual bool // only Ask sends commands
}

// NewFixture starts the sticks, the agents and zigbee-herdsman, and waits until a command has succeeded on each
// route. owner and consumer are the agents' binaries, and rules are extra device rules for the owner.
func NewFixture(t *testing.T, owner, consumer string, ways []Way, rules ...lab.Settings) *Fixture {
	t.Helper()
	b := NewEmptyFixture(lab.NewNetwork(t, "edge", "server"), ways)
	edge, server, links := b.Network.Host("edge"), b.Network.Host("server"), t.TempDir()

	var attachments []lab.Settings
	var ports []string
	for i, way := range ways {
		name, tty := fmt.Sprint("stick-", i), b.Plug(t, way)
		where := fmt.Sprint("127.0.0.1:", 6638+i)
		port := "tcp://" + where
		switch way.Via {
		case "ser2net":
			daemons.StartGateway(t, edge, fmt.Sprint("tcp(nodelay),", 6638+i), tty, 0, "kickolduser: true")
			port = fmt.Sprintf("tcp://%s:%d", edge.Addr, 6638+i)
		case "pty":
			where = filepath.Join(links, name)
			port = where
		}
		ports = append(ports, map[zigbeestick.Chip]string{zigbeestick.SiliconLabs: "ember=", zigbeestick.TI: "zstack="}[way.Chip]+port)
		if way.Via == "ser2net" {
			continue
		}

		profile, _ := way.Profile()
		rules = append(rules, lab.Settings{"match": lab.Settings{"path": tty}, "name": name, "kind": "zigbee", "profile": profile})
		attachment := lab.Settings{"device": name, way.Via: where}
		if way.Assist {
			attachment["assist"] = "zigbee"
		}
		attachments = append(attachments, attachment)
	}

	secret, log := lab.NewSecret(t), lab.Settings{"level": "info"}
	b.Owner = lab.NewManager(t).StartAgentBy(t, owner, edge, "edge", secret, lab.Settings{"devices": lab.Settings{"rules": rules}, "log": log})
	b.Consumer = lab.NewManager(t).StartAgentBy(t, consumer, server, "server", secret, lab.Settings{
		"cluster": lab.Settings{"join": []string{edge.Addr.String()}}, "attachments": attachments, "log": log,
	})
	for _, rule := range rules {
		b.Consumer.WaitDevice(rule["name"].(string))
	}

	b.StartHost(t, ports)
	b.Settle(t)
	return b
}

// NewEmptyFixture returns a Fixture for a test that sets up the routes itself. Call Plug for each, and then StartHost.
func NewEmptyFixture(network *lab.Network, ways []Way) *Fixture {
	return &Fixture{Network: network, Ways: ways, host: make([][]zigbeestick.Event, len(ways))}
}

// Plug starts a route's stick, and returns the path of its tty.
func (b *Fixture) Plug(t *testing.T, way Way) string {
	stick, tty := zigbeestick.New(way.Chip), lab.NewTTY(t)
	stick.SetRate(way.Rate)
	b.Sticks = append(b.Sticks, stick)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := stick.Run(ctx, tty); err != nil && ctx.Err() == nil {
			t.Errorf("run the stick for %v: %v", way, err)
		}
	})
	t.Cleanup(func() {
		cancel()
		_ = tty.SetDeadline(time.Now())
		running.Wait()
	})
	return tty.Path
}

// StartHost starts zigbee-herdsman on the host "server". Each port is ADAPTER=PORT, as for zigbee/host.cjs.
func (b *Fixture) StartHost(t *testing.T, ports []string) {
	t.Helper()
	cmd := nodejs.Command(t.Context(), t, b.Network.Host("server"), nodejs.ZigbeeModules(t), "zigbee/host.cjs", ports...)
	var stderr lab.Buffer
	cmd.Stderr = &stderr
	input, inputErr := cmd.StdinPipe()
	output, outputErr := cmd.StdoutPipe()
	if err := errors.Join(inputErr, outputErr, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	b.input = input

	var running sync.WaitGroup
	running.Go(func() {
		for lines := bufio.NewScanner(output); lines.Scan(); {
			b.recordLine(t, lines.Text())
		}
		if err := cmd.Wait(); t.Context().Err() == nil {
			t.Errorf("host.cjs has ended: %v", err)
		}
	})

	running.Go(func() {
		for t.Context().Err() == nil {
			if b.isAsking() {
				b.Ask()
			}
			lab.Pass(t, time.Second)
		}
	})

	t.Cleanup(func() {
		running.Wait()
		if t.Failed() {
			t.Logf("host.cjs:\n%s\n%s", strings.Join(b.troubles, "\n"), stderr.String())
		}
	})
}

// recordLine parses and records a line of host.cjs's output.
func (b *Fixture) recordLine(t *testing.T, line string) {
	var i int
	var e zigbeestick.Event
	if _, err := fmt.Sscan(line, &i, &e.What, &e.N, &e.At); err != nil {
		t.Errorf("host.cjs wrote %q: %v", line, err)
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.host[i] = append(b.host[i], e)
	if e.What == HostExited || e.What == "unready" {
		b.troubles = append(b.troubles, fmt.Sprintf("%v: %s", b.Ways[i], line))
	}
}

// StopAsking ends the command that is sent each second.
func (b *Fixture) StopAsking() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.isManual = true
}

func (b *Fixture) isAsking() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return !b.isManual
}

// AwaitCommands waits until each command so far has succeeded or failed.
func (b *Fixture) AwaitCommands(t *testing.T) {
	t.Helper()
	now := zigbeestick.Now()
	b.await(t, "the outcome of the commands", func(_ int, s Timeline) bool { return !s.hasOpenCommand(now) })
}

// Ask sends the next command on each route.
func (b *Fixture) Ask() {
	b.mu.Lock()
	b.commands++
	var lines []byte
	for i, way := range b.Ways {
		if way.Assist || !b.paused {
			b.host[i] = append(b.host[i], zigbeestick.Event{What: HostAsked, N: b.commands, At: zigbeestick.Now()})
			lines = fmt.Appendln(lines, i, b.commands)
		}
	}
	b.mu.Unlock()
	_, _ = b.input.Write(lines) // StartHost reports it if host.cjs has exited
}

func (b *Fixture) setPaused(paused bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.paused = paused
}

// Timeline returns the events recorded on route i.
func (b *Fixture) Timeline(i int) Timeline {
	b.mu.Lock()
	defer b.mu.Unlock()
	return NewTimeline(slices.Concat(b.host[i], b.Sticks[i].Events()))
}

// await waits until a condition holds on each route.
func (b *Fixture) await(t *testing.T, what string, holds func(i int, s Timeline) bool) {
	t.Helper()
	next := 0
	wait.For(t, what, wait.Every(250*time.Millisecond, func() error {
		for ; next < len(b.Ways); next++ {
			if !holds(next, b.Timeline(next)) {
				return fmt.Errorf("still waiting on route %q", b.Ways[next])
			}
		}
		return nil
	}))
}

// Settle waits until each route has carried a new command and a new report, and returns that time. It then waits
// another round, so that the outcome of all earlier traffic is known.
func (b *Fixture) Settle(t *testing.T) time.Duration {
	t.Helper()
	var since time.Duration
	for range 2 {
		since = zigbeestick.Now()
		b.await(t, "a new command and a new report", func(i int, s Timeline) bool {
			return s.hasSince(HostAsked, hostAnswered, since) && !s.hasOpenCommand(since) &&
				(b.Ways[i].Rate == 0 || s.hasSince(zigbeestick.Reported, HostReport, since))
		})
	}
	return since
}

// Cut breaks the network and immediately sends a command. It first waits until the quiet routes without the assist
// are idle, because a frame in flight would make the stick time out, and the result would depend on chance.
func (b *Fixture) Cut(t *testing.T, length time.Duration) {
	t.Helper()
	b.setPaused(true)
	b.await(t, "the quiet ways to rest", func(i int, s Timeline) bool {
		return b.Ways[i].Assist || b.Ways[i].Rate > 0 || !s.hasOpenCommand(zigbeestick.Now()) && b.Sticks[i].IsIdle()
	})
	mend := b.Network.Cut(t, b.Network.Host("edge"), lab.Drop)
	b.setPaused(false)
	b.Ask()
	lab.Pass(t, length)
	mend()
}

// Ways returns one route per entry in vias: "ser2net", "pty" or "tcp". A "+" suffix enables the assist.
func Ways(chip zigbeestick.Chip, rate int, vias ...string) (ways []Way) {
	for _, via := range vias {
		via, assist := strings.CutSuffix(via, "+")
		ways = append(ways, Way{Chip: chip, Rate: rate, Via: via, Assist: assist})
	}
	return ways
}
