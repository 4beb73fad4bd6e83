package tests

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

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/zigbeestick"
	"github.com/serialspan/serialspan/tests/wait"
)

// zigbeeWay describes one route from zigbee-herdsman to a dedicated stick.
type zigbeeWay struct {
	chip   zigbeestick.Chip
	rate   int    // reports per second
	via    string // "ser2net", "pty" or "tcp"
	assist bool
}

func (w zigbeeWay) String() string {
	traffic, via := "reports", w.via
	if w.rate == 0 {
		traffic = "quiet"
	}
	if w.assist {
		via += " with assist"
	}
	return fmt.Sprintf("%s, %s, %s", w.chip, traffic, via)
}

// profile returns the name of the stick's profile, and the maximum command age that it allows.
func (w zigbeeWay) profile() (name string, limit time.Duration) {
	if w.chip == zigbeestick.TI {
		return "sonoff-dongle-p", 6 * time.Second
	}
	return "sonoff-dongle-e", 9 * time.Second
}

// The events that zigbee/host.cjs prints, plus hostAsked, which the test records.
const (
	hostAsked    zigbeestick.What = "asked"
	hostWritten  zigbeestick.What = "written"
	hostAnswered zigbeestick.What = "answered"
	hostFailed   zigbeestick.What = "failed"
	hostReport   zigbeestick.What = "report"
	hostExited   zigbeestick.What = "exited"
)

// zigbeeFixture runs simulated sticks on the host "edge", and zigbee-herdsman on the host "server". It sends one
// command per second on each route.
//
//	host.cjs ─ PTY or TCP ─ agent server ═══ agent edge ─ PTY ─ zigbeestick
//	host.cjs ───────────────── TCP ───────── ser2net ──── PTY ─ zigbeestick
type zigbeeFixture struct {
	network         *lab.Network
	owner, consumer *lab.Agent
	ways            []zigbeeWay
	sticks          []*zigbeestick.Stick

	mu       sync.Mutex
	host     [][]zigbeestick.Event // indexed like ways
	troubles []string              // log lines about herdsman exiting or failing to start
	input    io.Writer
	commands int
	paused   bool // suspends commands on routes without the assist
}

// newZigbeeFixture starts the sticks, the agents and zigbee-herdsman, and waits until a command has succeeded on each
// route. owner and consumer are the agents' binaries, and rules are extra device rules for the owner.
func newZigbeeFixture(t *testing.T, owner, consumer string, ways []zigbeeWay, rules ...lab.Settings) *zigbeeFixture {
	t.Helper()
	b := &zigbeeFixture{network: lab.NewNetwork(t, "edge", "server"), ways: ways, host: make([][]zigbeestick.Event, len(ways))}
	edge, server, links := b.network.Host("edge"), b.network.Host("server"), t.TempDir()

	var attachments []lab.Settings
	var ports []string
	for i, way := range ways {
		name, tty := fmt.Sprint("stick-", i), b.plug(t, way)
		where := fmt.Sprint("127.0.0.1:", 6638+i)
		port := "tcp://" + where
		switch way.via {
		case "ser2net":
			startGateway(t, edge, fmt.Sprint("tcp(nodelay),", 6638+i), tty, 0, "kickolduser: true")
			port = fmt.Sprintf("tcp://%s:%d", edge.Addr, 6638+i)
		case "pty":
			where = filepath.Join(links, name)
			port = where
		}
		ports = append(ports, map[zigbeestick.Chip]string{zigbeestick.SiliconLabs: "ember=", zigbeestick.TI: "zstack="}[way.chip]+port)
		if way.via == "ser2net" {
			continue
		}

		profile, _ := way.profile()
		rules = append(rules, lab.Settings{"match": lab.Settings{"path": tty}, "name": name, "kind": "zigbee", "profile": profile})
		attachment := lab.Settings{"device": name, way.via: where}
		if way.assist {
			attachment["assist"] = "zigbee"
		}
		attachments = append(attachments, attachment)
	}

	secret, log := lab.NewSecret(t), lab.Settings{"level": "info"}
	b.owner = lab.NewManager(t).StartAgentBy(t, owner, edge, "edge", secret, lab.Settings{"devices": lab.Settings{"rules": rules}, "log": log})
	b.consumer = lab.NewManager(t).StartAgentBy(t, consumer, server, "server", secret, lab.Settings{
		"cluster": lab.Settings{"join": []string{edge.Addr.String()}}, "attachments": attachments, "log": log,
	})
	for _, rule := range rules {
		b.consumer.WaitDevice(rule["name"].(string))
	}

	b.startHost(t, ports)
	b.settle(t)
	return b
}

// plug starts a route's stick, and returns the path of its tty.
func (b *zigbeeFixture) plug(t *testing.T, way zigbeeWay) string {
	stick, tty := zigbeestick.New(way.chip), lab.NewTTY(t)
	stick.SetRate(way.rate)
	b.sticks = append(b.sticks, stick)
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

func (b *zigbeeFixture) startHost(t *testing.T, ports []string) {
	t.Helper()
	cmd := node(t.Context(), b.network.Host("server"), zigbeeModules(t), "zigbee/host.cjs", ports...)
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
			b.ask()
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
func (b *zigbeeFixture) recordLine(t *testing.T, line string) {
	var i int
	var e zigbeestick.Event
	if _, err := fmt.Sscan(line, &i, &e.What, &e.N, &e.At); err != nil {
		t.Errorf("host.cjs wrote %q: %v", line, err)
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.host[i] = append(b.host[i], e)
	if e.What == hostExited || e.What == "unready" {
		b.troubles = append(b.troubles, fmt.Sprintf("%v: %s", b.ways[i], line))
	}
}

// ask sends the next command on each route.
func (b *zigbeeFixture) ask() {
	b.mu.Lock()
	b.commands++
	var lines []byte
	for i, way := range b.ways {
		if way.assist || !b.paused {
			b.host[i] = append(b.host[i], zigbeestick.Event{What: hostAsked, N: b.commands, At: zigbeestick.Now()})
			lines = fmt.Appendln(lines, i, b.commands)
		}
	}
	b.mu.Unlock()
	_, _ = b.input.Write(lines) // startHost reports it if host.cjs has exited
}

func (b *zigbeeFixture) setPaused(paused bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.paused = paused
}

// timeline returns the events recorded on route i.
func (b *zigbeeFixture) timeline(i int) zigbeeTimeline {
	b.mu.Lock()
	defer b.mu.Unlock()
	return newZigbeeTimeline(slices.Concat(b.host[i], b.sticks[i].Events()))
}

// await waits until a condition holds on each route.
func (b *zigbeeFixture) await(t *testing.T, what string, holds func(i int, s zigbeeTimeline) bool) {
	t.Helper()
	next := 0
	wait.For(t, what, wait.Every(250*time.Millisecond, func() error {
		for ; next < len(b.ways); next++ {
			if !holds(next, b.timeline(next)) {
				return fmt.Errorf("still waiting on route %q", b.ways[next])
			}
		}
		return nil
	}))
}

// settle waits until each route has carried a new command and a new report, and returns that time. It then waits
// another round, so that the outcome of all earlier traffic is known.
func (b *zigbeeFixture) settle(t *testing.T) time.Duration {
	t.Helper()
	var since time.Duration
	for range 2 {
		since = zigbeestick.Now()
		b.await(t, "a new command and a new report", func(i int, s zigbeeTimeline) bool {
			return s.hasSince(hostAsked, hostAnswered, since) && !s.hasOpenCommand(since) &&
				(b.ways[i].rate == 0 || s.hasSince(zigbeestick.Reported, hostReport, since))
		})
	}
	return since
}

// cut breaks the network and immediately sends a command. It first waits until the quiet routes without the assist
// are idle, because a frame in flight would make the stick time out, and the result would depend on chance.
func (b *zigbeeFixture) cut(t *testing.T, length time.Duration) {
	t.Helper()
	b.setPaused(true)
	b.await(t, "the quiet ways to rest", func(i int, s zigbeeTimeline) bool {
		return b.ways[i].assist || b.ways[i].rate > 0 || !s.hasOpenCommand(zigbeestick.Now()) && b.sticks[i].IsIdle()
	})
	mend := b.network.Cut(t, b.network.Host("edge"), lab.Drop)
	b.setPaused(false)
	b.ask()
	lab.Pass(t, length)
	mend()
}

// zigbeeModules is nodeModules for the lock file in clients/zigbee.
func zigbeeModules(t testing.TB) string {
	t.Helper()
	return lockedModules(t, "clients/zigbee", "")
}
