package bench

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// virtualLimit is the wall-clock timeout for a fleet that runs in virtual time.
const virtualLimit = 20 * time.Minute

// fleetKind is a kind of fleet that CHAINS can select.
type fleetKind struct {
	name        string
	sizes       string // the default of MEMBERS
	least, most int    // allowed range for the number of sites
	measure     func(testing.TB, fleetRun)
}

var fleetKinds = []fleetKind{
	{"virtual", "30,100,300", 5, 1000, func(tb testing.TB, r fleetRun) { measureVirtual(tb, r) }},
	{"met", "30,100", 5, 1000, func(tb testing.TB, r fleetRun) { measureVirtual(tb, r, "-fleet-met") }},
	{"nohub", "30", 5, 1000, func(tb testing.TB, r fleetRun) { measureVirtual(tb, r, "-fleet-hub=false") }},
	{"real", "30,100", 1, mostRealSites, func(tb testing.TB, r fleetRun) {
		newAgentFleet(tb, r, lab.Program(tb), lab.Settings{"lan": true, "hub": true}, lab.Settings{"lan": true}).measure()
	}},
	{"leaves", "200", 1, mostRealSites, func(tb testing.TB, r fleetRun) {
		newAgentFleet(tb, r, lab.Program(tb), lab.Settings{"lan": true, "hub": true}, lab.Settings{"lan": true, "leaf": true}).measure()
	}},
	{"worker", "100", 1, mostRealSites, func(tb testing.TB, r fleetRun) { newWorkerFleet(tb, r).measure() }},
	{"base", "30", 1, mostRealSites, func(tb testing.TB, r fleetRun) {
		mesh := lab.Settings{"lan": true}
		if baseHasKey("hub") {
			mesh["hub"] = true
		}
		newAgentFleet(tb, r, lab.ProgramOf(tb, *baseFlag), mesh, lab.Settings{"lan": true}).measure()
	}},
	{"nebula", "30", 1, mostRealSites, func(tb testing.TB, r fleetRun) { newNebulaFleet(tb, r).measure() }},
}

// fleetRun is a benchmark run for one kind of fleet with a given number of sites.
type fleetRun struct {
	kind    fleetKind
	size    int
	samples *samples
}

func (r fleetRun) name() string { return fmt.Sprint(r.kind.name, r.size) }

func (r fleetRun) report(measure string, value float64, unit string) {
	progress("%s: %s %s", r.name(), measure, showFleet(value, unit))
	r.samples.add(r.name(), measure, 0, value, unit)
}

// chooseFleets returns the runs that the flags select.
func chooseFleets(s *samples) (runs []fleetRun, err error) {
	names := "virtual,met,real,nebula"
	if *baseFlag != "" {
		names = "base,real"
	}

	for name := range strings.SplitSeq(cmp.Or(*chainsFlag, names), ",") {
		i := slices.IndexFunc(fleetKinds, func(k fleetKind) bool { return k.name == name })
		if i < 0 {
			return nil, fmt.Errorf("CHAINS contains %q; for Fleet, use virtual, met, nohub, real, leaves, worker, base or nebula", name)
		}
		if name == "base" && *baseFlag == "" {
			return nil, errors.New("the fleet base needs a revision; use make bench-compare BASE=REVISION")
		}

		kind := fleetKinds[i]
		for text := range strings.SplitSeq(cmp.Or(*membersFlag, kind.sizes), ",") {
			size, err := strconv.Atoi(text)
			if err != nil || size < kind.least || size > kind.most {
				return nil, fmt.Errorf("MEMBERS contains %q; for the fleet %s, use numbers from %d to %d", text, name, kind.least, kind.most)
			}
			runs = append(runs, fleetRun{kind, size, s})
		}
	}
	return runs, nil
}

// measureVirtual runs the agent's TestFleetFigures, and collects the figures that it prints.
func measureVirtual(tb testing.TB, r fleetRun, flags ...string) {
	program := lab.Built(tb, "fleet.test", func(path string) *exec.Cmd {
		return lab.Go(tb, "test", "-c", "-o", path, "./cmd/serialspan/internal/agent")
	})

	ctx, cancel := context.WithTimeout(tb.Context(), virtualLimit)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, append(flags, "-test.run=^TestFleetFigures$", fmt.Sprint("-fleet-sites=", r.size))...)
	cmd.Env = append(os.Environ(), "TMPDIR="+tb.TempDir()) // a killed test leaves its files behind
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		tb.Fatal(err)
	}

	for lines := bufio.NewScanner(out); lines.Scan(); {
		var one sample
		if json.Unmarshal(lines.Bytes(), &one) == nil {
			r.report(one.Measure, one.Value, one.Unit)
		} else {
			progress("%s: %s", r.name(), lines.Text())
		}
	}

	switch err := cmd.Wait(); {
	case tb.Context().Err() != nil:
		tb.Fatal(tb.Context().Err())
	case ctx.Err() != nil:
		reason := fmt.Sprintf("not finished after %v", virtualLimit)
		progress("%s: %s", r.name(), reason)
		r.samples.write(note{Kind: "unavailable", Chain: r.name(), Reason: reason})
	case err != nil:
		tb.Errorf("run TestFleetFigures for %s: %v", r.name(), err)
	}
}

// showFleet is like show, but uses B/s for rates and kB for small sizes.
func showFleet(value float64, unit string) string {
	switch {
	case unit == "B/s":
		return fmt.Sprintf("%.0f B/s", value)
	case unit == "B" && value < 2e6:
		return fmt.Sprintf("%.0f kB", value/1e3)
	}
	return show(value, unit)
}

// fleetTable writes a row for each measure, and a column for each run.
func fleetTable(w io.Writer, s *samples) {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "measure\t"+strings.Join(s.chains(), "\t"))
	for _, measure := range s.measures() {
		row := []string{measure}
		for _, chain := range s.chains() {
			cell := "-"
			if value, ok := s.median(chain, measure); ok {
				cell = showFleet(value, s.unit(measure))
			}
			row = append(row, cell)
		}
		fmt.Fprintln(table, strings.Join(row, "\t"))
	}
	_ = table.Flush()
}

// BenchmarkFleet measures traffic and recovery times with one server and many sites.
func BenchmarkFleet(b *testing.B) {
	tb, s := interruptible(b), newSamples(b)
	runs, err := chooseFleets(s)
	if err != nil {
		b.Fatal(err)
	}
	defer finish(b, s, func(w io.Writer) { fleetTable(w, s) }) // print the results so far even if a run fails
	for _, r := range runs {
		progress("start %s", r.name())
		own := newScope(tb)
		r.kind.measure(own, r)
		own.close()
	}
}
