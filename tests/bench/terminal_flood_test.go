package bench

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

const (
	// Each device floods at 1.2 MB/s, like a high-speed USB adapter at 12 Mbaud.
	floodChunk, floodInterval = 12_000, 10 * time.Millisecond

	floodRound    = 2500 * time.Millisecond
	probeInterval = 5 * time.Millisecond

	chainWorstFlood = "worst_flood"
)

// flood is output that the devices of all terminals repeat.
type flood struct {
	name  string
	first string             // sent once
	piece func(n int) string // pieces differ, so that the screen keeps changing; nil for no flood

	isTextView bool // the tabs only watch, without a terminal
}

// reachesTerminals is false for the two baselines.
func (f flood) reachesTerminals() bool { return f.piece != nil && !f.isTextView }

func floods() []flood {
	letter := func(n int) string { return string(rune('a' + n%26)) }
	line := func(n int) string { return strings.Repeat(letter(n), maxCols-1) + "\r\n" }
	return []flood{
		{name: "no_flood"},
		{name: "no_terminal", piece: line, isTextView: true},
		{name: "text", piece: line},
		{name: "repeat", piece: func(n int) string { return letter(n) + "\x1b[9999b" }},
		{name: "combining", piece: func(n int) string { // a row of cells with 8 marks each, then one with 2,000
			return strings.Repeat(letter(n)+strings.Repeat("\u0301", 8), maxCols) + "e" + strings.Repeat("\u0301", 2000)
		}},
		{name: "links", piece: func(n int) string {
			return fmt.Sprintf("\x1b]8;;https://example.com/%04000d\x1b\\%s\x1b]8;;\x1b\\", n, letter(n))
		}},
		{name: "alternate", first: "\x1b[?1049h", piece: func(n int) string { return letter(n) + "\r\n" }},
		{name: "colours", piece: func(n int) string {
			return fmt.Sprintf("\x1b[38;2;%d;%d;0;48;2;0;%[1]d;%[2]dm%s", n%256, n/256%256, letter(n))
		}},
	}
}

// floodCounts holds the totals of all terminals in the current round.
type floodCounts struct{ sent, shown, frames atomic.Int64 }

func (c *floodCounts) reset() {
	c.sent.Store(0)
	c.shown.Store(0)
	c.frames.Store(0)
}

// measure starts new agents, and floods their terminals without a pause through all rounds.
func (f flood) measure(tb testing.TB, s *samples) {
	tb.Helper()
	ttys := map[string]*lab.TTY{deviceName: newDevice(tb).TTY}
	for i := range maxTerminals {
		ttys[fmt.Sprint("flood", i)] = lab.NewTTY(tb)
	}
	consumer := startWebCluster(tb, ttys)
	delete(ttys, deviceName)

	link := filepath.Join(consumer.Dir, "tty")
	consumer.MustRun("attach", deviceName, "--pty", link)
	app := lab.OpenTTY(tb, link)
	consumer.WaitAttachment(link, client.AttachmentConnected)
	awaitEcho(tb, app)

	var counts floodCounts
	for name, tty := range ttys {
		t := openTab(tb, consumer, name)
		if !f.isTextView {
			t.openTerminal(tb, maxCols, maxRows)
		}
		keepRunning(tb, "watch "+name, func(ctx context.Context) error { return counts.watch(ctx, t) })
		if f.piece != nil {
			keepRunning(tb, "write to "+name, func(ctx context.Context) error { return f.send(ctx, tty, &counts) })
		}
	}

	for round := range *roundsFlag {
		pids := []int{consumer.PID}
		counts.reset()
		began, cpu := time.Now(), cpuTime(tb, pids)
		took, peak := probeRound(tb, app, pids)
		seconds := time.Since(began).Seconds()

		s.add(f.name, "other_p50", round, median(took), "s")
		s.add(f.name, "other_p99", round, quantile(took, 0.99), "s")
		s.add(f.name, "anon_peak", round, peak, "B")
		s.add(f.name, "cpu", round, (cpuTime(tb, pids)-cpu).Seconds()/seconds, "cores")
		if f.piece != nil {
			rate := func(count *atomic.Int64) float64 { return float64(count.Load()) / seconds / maxTerminals }
			s.add(f.name, "sent", round, rate(&counts.sent), "B/s")
			s.add(f.name, "shown", round, rate(&counts.shown)/1000, "kB/s")
			s.add(f.name, "frames", round, rate(&counts.frames), "/s")
		}
	}
	if f.reachesTerminals() && slices.Max(s.of(f.name, "frames")) == 0 {
		tb.Errorf("the terminals drew nothing during the flood %q", f.name)
	}
}

// keepRunning runs f until tb ends. It is an error if f returns earlier.
func keepRunning(tb testing.TB, what string, f func(context.Context) error) {
	ctx, cancel := context.WithCancel(tb.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := f(ctx); ctx.Err() == nil {
			tb.Errorf("%s: %v", what, err)
		}
	})
	tb.Cleanup(func() {
		cancel()
		running.Wait()
	})
}

func (f flood) send(ctx context.Context, tty *lab.TTY, counts *floodCounts) error {
	var cycle []byte
	for n := 0; len(cycle) < 100*floodChunk; n++ {
		cycle = append(cycle, f.piece(n)...)
	}

	return within(ctx, []lab.End{tty}, func() error {
		if _, err := io.WriteString(tty, f.first); err != nil {
			return err
		}
		for tick := time.Tick(floodInterval); ; {
			for chunk := range slices.Chunk(cycle, floodChunk) {
				<-tick
				if _, err := tty.Write(chunk); err != nil {
					return err
				}
				counts.sent.Add(int64(len(chunk)))
			}
		}
	})
}

func (c *floodCounts) watch(ctx context.Context, t *tab) error {
	for {
		m, err := t.read(ctx)
		if err != nil {
			return err
		}
		c.shown.Add(int64(base64.StdEncoding.DecodedLen(len(m.field("data")))))
		if m.field("type") == "frame" {
			c.frames.Add(1)
		}
	}
}

// probeRound returns the round trips through app in seconds, and the peak RssAnon of the processes. It sends without
// waiting for responses, so that a stall counts for every request that it delays.
func probeRound(tb testing.TB, app *os.File, pids []int) (took []float64, peak float64) {
	tb.Helper()
	const count = int64(floodRound / probeInterval)
	type probe struct {
		Number int64
		Sent   time.Duration
	}
	began := time.Now()

	receive := func() error {
		for n := range count {
			var p probe
			if err := binary.Read(app, binary.BigEndian, &p); err != nil {
				return err
			}
			if p.Number != n {
				return fmt.Errorf("got response %d, want %d", p.Number, n)
			}
			took = append(took, (time.Since(began) - p.Sent).Seconds())
		}
		return nil
	}

	err := within(tb.Context(), []lab.End{app}, func() error {
		var receiving errgroup.Group
		receiving.Go(receive)
		tick := time.Tick(probeInterval)
		for n := range count {
			<-tick
			anon, _ := rssAnon(tb, pids)
			peak = max(peak, anon)
			if err := binary.Write(app, binary.BigEndian, probe{n, time.Since(began)}); err != nil {
				return err
			}
		}
		return receiving.Wait()
	})
	if err != nil {
		tb.Fatalf("make round trips to the other device: %v", err)
	}
	return took, peak
}

// addWorstFlood records the figures for the budgets: the highest of the floods' median p99, and the highest RssAnon.
func addWorstFlood(s *samples) {
	var p99, peak float64
	for _, f := range floods() {
		if f.reachesTerminals() && slices.Contains(s.chains(), f.name) {
			p99 = max(p99, median(s.of(f.name, "other_p99")))
			peak = max(peak, slices.Max(s.of(f.name, "anon_peak")))
		}
	}
	if peak > 0 {
		s.add(chainWorstFlood, "other_p99", 0, p99, "s")
		s.add(chainWorstFlood, "anon_peak", 0, peak, "B")
	}
}
