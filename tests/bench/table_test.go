package bench

import (
	"fmt"
	"io"
	"math"
	"strings"
	"testing"
	"text/tabwriter"
	"time"
)

// show formats a value and its unit in human-readable form.
func show(value float64, unit string) string {
	switch unit {
	case "s":
		return time.Duration(value * 1e9).Round(roundTo(value)).String()
	case "B":
		return fmt.Sprintf("%.1f MB", value/1e6)
	case "bytes":
		return fmt.Sprintf("%.0f bytes", value)
	case "cores":
		return fmt.Sprintf("%.2f %% of a core", value*100)
	case "B/s":
		return fmt.Sprintf("%.1f MB/s", value/1e6)
	}
	return fmt.Sprintf("%.3g %s", value, unit)
}

// roundTo returns the precision that rounds a time in seconds to three significant digits.
func roundTo(seconds float64) time.Duration {
	to := time.Nanosecond
	for ; math.Abs(seconds)*1e9 >= 1000*float64(to); to *= 10 {
	}
	return to
}

// column describes a column of the chain table. It shows the median of each of its measures.
type column struct {
	title    string
	measures []string
}

var columns = []column{
	{"1 B p50/p90/p99", []string{"rt1_p50", "rt1_p90", "rt1_p99"}},
	{"16 B p50/p90/p99", []string{"rt16_p50", "rt16_p90", "rt16_p99"}},
	{"256 B p50/p90/p99", []string{"rt256_p50", "rt256_p90", "rt256_p99"}},
	{"Modbus read p50/p90/p99", []string{"rtmodbus_p50", "rtmodbus_p90", "rtmodbus_p99"}},
	{"echo", []string{"echo"}},
	{"one way", []string{"stream"}},
	{"CPU/MB one way", []string{"cpu_per_MB_stream"}},
	{"CPU/1000 of 16 B", []string{"cpu_per_1000_rt_16"}},
	{"RssAnon idle all/largest", []string{"anon_idle", "anon_idle_largest"}},
	{"RssAnon after all/largest", []string{"anon_after", "anon_after_largest"}},
	{"largest RSS idle/after", []string{"rss_idle_largest", "rss_after_largest"}},
}

// chainTable writes one row per chain with the medians over all rounds. The last column compares the chain's
// round-trip time with each ser2net chain, as the median of the per-round ratios.
func chainTable(w io.Writer, s *samples, kinds []chainKind, missing map[string]string) {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprint(table, "chain")
	for _, c := range columns {
		fmt.Fprint(table, "\t"+c.title)
	}
	fmt.Fprintln(table, "\t16 B p50 × installed, plain, tls, wireguard")

	for _, kind := range kinds {
		fmt.Fprint(table, kind.title)
		if reason := missing[kind.name]; reason != "" {
			fmt.Fprintln(table, "\t"+reason)
			continue
		}

		for _, c := range columns {
			fmt.Fprint(table, "\t"+cell(s, kind.name, c))
		}

		var times []string
		for _, to := range []string{chainInstalled, chainPlain, chainTLS, chainWireGuard} {
			text := "–"
			if r, ok := s.ratio(kind.name, to, "rt16_p50"); ok {
				text = fmt.Sprintf("%.2f", r)
			}
			times = append(times, text)
		}
		fmt.Fprintln(table, "\t"+strings.Join(times, ", "))
	}

	_ = table.Flush()
}

func cell(s *samples, chain string, c column) string {
	var parts []string
	for _, m := range c.measures {
		text := "–"
		if v, ok := s.median(chain, m); ok {
			text = show(v, s.unit(m))
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, " ")
}

// listTable writes a line for each measure of each chain.
func listTable(w io.Writer, s *samples) {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "chain\tmeasure\tmedian\tlowest\thighest")
	for _, chain := range s.chains() {
		for _, m := range s.measures() {
			if values := s.of(chain, m); len(values) > 0 {
				unit := s.unit(m)
				fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", chain, m, show(median(values), unit), show(quantile(values, 0), unit), show(quantile(values, 1), unit))
			}
		}
	}
	_ = table.Flush()
}

// target is a performance budget. It limits the median per-round ratio between two chains or, if the field to is
// empty, the median value of one chain.
type target struct {
	what      string
	chain, to string
	measure   string
	bound     float64
	atLeast   bool
}

// programMB is the budget for the size of the stripped program.
const programMB = 32

// targets are budgets that README.md lists.
var targets = []target{
	{what: "16 B median, own tunnel × ser2net with TLS", chain: chainTunnel, to: chainTLS, measure: "rt16_p50", bound: 1.5},
	{what: "16 B median, run × an attachment's PTY", chain: chainRun, to: chainTunnel, measure: "rt16_p50", bound: 1.3},
	{what: "paced p99, own tunnel, 5 % lost each way", chain: chainTunnel, measure: "paced_lost5_p99", bound: 0.005},
	{what: "paced p99, own tunnel, 10 % lost each way", chain: chainTunnel, measure: "paced_lost10_p99", bound: 0.01},
	{what: "echo, own tunnel × plain ser2net", chain: chainTunnel, to: chainPlain, measure: "echo", bound: 2.5, atLeast: true},
	{what: "RssAnon of the larger agent, idle", chain: chainTunnel, measure: "anon_idle_largest", bound: 10e6},
	{what: "RssAnon of the larger agent, after the load", chain: chainTunnel, measure: "anon_after_largest", bound: 20e6},
	{what: "CPU of the busiest of 3 idle agents", chain: chainEvents, measure: "idle_cpu", bound: 0.003},
	{what: "start of the consumer to the first echo", chain: chainEvents, measure: "start_consumer", bound: 1},
	{what: "start of the edge to a device usable elsewhere", chain: chainEvents, measure: "start_edge", bound: 1},
	{what: "resume after the path is back", chain: chainEvents, measure: "resume", bound: 0.2},
	{what: "direct path lost to data by relay", chain: chainEvents, measure: "direct_to_relay", bound: 1},
	{what: "a poll", chain: chainTunnel, measure: "poll_median", bound: 700},
	{what: "a poll at 1 % loss", chain: chainTunnel, measure: "poll_lost1_median", bound: 1600},
	{what: "a poll, metered", chain: chainMetered, measure: "poll_median", bound: 700},
	{what: "a poll at 1 % loss, metered", chain: chainMetered, measure: "poll_lost1_median", bound: 700},
	{what: "a relayed poll", chain: chainTunnel, measure: "poll_relayed_median", bound: 1100},
	{what: "a relayed poll, metered", chain: chainMetered, measure: "poll_relayed_median", bound: 1100},
	{what: "a Modbus read", chain: chainTunnel, measure: "modbus_median", bound: 900},
	{what: "a Modbus read, metered", chain: chainMetered, measure: "modbus_median", bound: 900},
	{what: "open and poll at 300 ms, PTY", chain: chainReopenPTY, measure: "reopen300_time", bound: 0.39},
	{what: "open and poll at 300 ms, TCP", chain: chainReopenTCP, measure: "reopen300_time", bound: 0.39},
	{what: "open and poll at 300 ms, Go with Eager", chain: chainReopenEager, measure: "reopen300_time", bound: 0.39},
	{what: "open, poll and close on a PTY", chain: chainReopenPTY, measure: "reopen300_bytes", bound: 1800},
	{what: "a stream × WireGuard", chain: chainTunnel, to: chainWireGuard, measure: "stream_traffic", bound: 1},
	{what: "a stream, metered × WireGuard", chain: chainMetered, to: chainWireGuard, measure: "stream_traffic", bound: 0.33},
	{what: "a relayed stream", chain: chainTunnel, measure: "stream_relayed_traffic", bound: 175},
	{what: "a relayed stream, metered", chain: chainMetered, measure: "stream_relayed_traffic", bound: 60},
	{what: "a key's echo, terminal of 80×24 minus console", chain: chainTerminal, measure: "key_added_p50", bound: 0.02},
	{what: "a key's echo, terminal of 200×60 minus console", chain: chainLargeTerminal, measure: "key_added_p50", bound: 0.02},
	{what: "p99 of another device beside flooded terminals", chain: chainWorstFlood, measure: "other_p99", bound: 0.02},
	{what: "peak RssAnon with flooded terminals", chain: chainWorstFlood, measure: "anon_peak", bound: 64e6},
}

// targetTable writes one row for each target that was measured, and shows whether it was met.
func targetTable(w io.Writer, s *samples) {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "\ntarget\tis\twanted\t\trounds, lowest to highest")

	lines := 0
	for _, t := range targets {
		values, format := s.of(t.chain, t.measure), "%.3f"
		if t.to != "" {
			values = ratios(values, s.of(t.to, t.measure))
		}
		if len(values) == 0 {
			continue
		}

		lines++
		text := func(v float64) string {
			if t.to != "" {
				return fmt.Sprintf(format, v)
			}
			return show(v, s.unit(t.measure))
		}

		is, sign, verdict := median(values), "≤", "reached"
		if t.atLeast {
			sign = "≥"
		}
		if t.atLeast == (is < t.bound) && is != t.bound {
			verdict = "NOT reached"
		}
		fmt.Fprintf(table, "%s\t%s\t%s %s\t%s\t%s … %s\n", t.what, text(is), sign, text(t.bound), verdict, text(quantile(values, 0)), text(quantile(values, 1)))
	}

	if lines > 0 {
		_ = table.Flush()
	}
}

func TestTargetTable(t *testing.T) {
	s := &samples{}
	for round, v := range []float64{1.4, 1.6, 1.5} { // the median is exactly at the limit
		s.add(chainTunnel, "rt16_p50", round, v, "s")
		s.add(chainTLS, "rt16_p50", round, 1, "s")
		s.add(chainTunnel, "echo", round, 2, "B/s")
		s.add(chainPlain, "echo", round, 1, "B/s")
	}
	s.add(chainTunnel, "anon_idle_largest", 0, 11e6, "B")

	var text strings.Builder
	targetTable(&text, s)
	got := strings.Join(strings.Fields(text.String()), " ")

	for _, want := range []string{
		"with TLS 1.500 ≤ 1.500 reached 1.400 … 1.600",
		"plain ser2net 2.000 ≥ 2.500 NOT reached 2.000 … 2.000",
		"idle 11.0 MB ≤ 10.0 MB NOT reached",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the table does not contain %q:\n%s", want, text.String())
		}
	}
	if lines := strings.Count(text.String(), "\n"); lines != 2+3 {
		t.Errorf("the table has %d lines, want 5:\n%s", lines, text.String())
	}
}

func TestShow(t *testing.T) {
	for want, is := range map[string]struct {
		value float64
		unit  string
	}{
		"314µs": {0.00031449, "s"}, "3.29ms": {0.0032912, "s"}, "1.23s": {1.2349, "s"}, "850ns": {8.5e-7, "s"}, "-4.7ms": {-0.004697181, "s"},
		"14.2 MB": {14.23e6, "B"}, "6.1 MB/s": {6.12e6, "B/s"}, "0.25 % of a core": {0.0025, "cores"},
		"1556 bytes": {1556, "bytes"},
	} {
		if got := show(is.value, is.unit); got != want {
			t.Errorf("%v %s is shown as %s, want %s", is.value, is.unit, got, want)
		}
	}
}
