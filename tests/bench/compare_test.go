package bench

import (
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// significant is the p-value of the signed-rank test below which a difference is marked. About one in a hundred
// unchanged measures is marked by chance.
const significant = 0.01

// Suffixes that identify the revision in a chain's name, as in tunnel@base.
const (
	atBase = "@base"
	atHead = "@head"
)

// revision returns the short hash of a Git revision, or "" if it does not exist.
func revision(name string) string {
	out, err := exec.Command("git", "rev-parse", "--short=10", "--verify", "--quiet", name+"^{commit}").Output()
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(out))
}

// describeTree returns the output of git describe for the working tree, with "-dirty" if there are uncommitted
// changes.
func describeTree() string {
	out, err := exec.Command("git", "describe", "--always", "--dirty", "--abbrev=10").Output()
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(out))
}

// candidates returns one candidate for each kind, using the given binary and name suffix.
func candidates(tb testing.TB, kinds []chainKind, program, suffix string) (all []candidate) {
	tb.Helper()
	for i := range kinds {
		all = append(all, candidate{kind: &kinds[i], name: kinds[i].name + suffix, program: buildForLink(tb, program, kinds[i].link)})
	}
	return all
}

// buildForLink rebuilds the binary from its source tree so that it accepts the given interface type as WireGuard, if
// that revision supports it. This is the only way to simulate KubeSpan on a kernel without WireGuard.
func buildForLink(tb testing.TB, program, link string) string {
	tb.Helper()
	if link == "" {
		return program
	}
	variant := program + "-" + link
	tree := sourceOf(tb, program)
	flags := "-s -w -X github.com/serialspan/serialspan/mesh/kubespan.wireGuardKind=" + link
	build := lab.Go(tb, "-C", tree, "build", lab.ProfileFlag(tree), "-o", variant, "-ldflags", flags, "./cmd/serialspan")
	if out, err := build.CombinedOutput(); err != nil {
		tb.Fatalf("build %s: %v: %s", variant, err, out)
	}
	return variant
}

// sourceOf returns the root of the source tree that contains program.
func sourceOf(tb testing.TB, program string) string {
	tb.Helper()
	goMod, err := exec.Command("go", "-C", filepath.Dir(program), "env", "GOMOD").Output()
	if err != nil {
		tb.Fatalf("find the source of %s: %v", program, err)
	}
	return filepath.Dir(string(goMod))
}

// BenchmarkCompare measures the SerialSpan chains alternately with the working tree and with the revision in
// -base. The harness of the working tree drives both. The chains are reopened in each round.
func BenchmarkCompare(b *testing.B) {
	lab.NeedRoot(b)
	if *baseFlag == "" {
		b.Fatal("compare: no base revision; use make bench-compare BASE=REVISION")
	}

	if *chainsFlag == "" {
		*chainsFlag = strings.Join([]string{chainTunnel, chainRelay, chainKubeSpan, chainTrusted}, ",")
	}
	kinds, err := chooseChains(*chainsFlag)
	if err != nil {
		b.Fatal(err)
	}

	tb, s := interruptible(b), newSamples(b)
	base, head := lab.ProgramOf(tb, *baseFlag), lab.Program(b)
	var names []string
	for _, kind := range kinds {
		if !kind.ours {
			b.Fatalf("compare: %s is the same in every revision", kind.name)
		}
		names = append(names, kind.name)
	}

	var all []candidate
	were, are := candidates(tb, kinds, base, atBase), candidates(tb, kinds, head, atHead)
	for i := range kinds { // interleave base and head, so that background load affects both equally
		all = append(all, were[i], are[i])
	}

	var missing map[string]string
	if *pingsFlag > 0 {
		missing = measure(tb, all, loadOf(*pingsFlag, *echoFlag, *streamFlag), *roundsFlag, true, s)
	}
	if *pacedFlag > 0 {
		pacedRounds(tb, all, s)
	}
	if *devicesFlag > 0 {
		measureDevices(tb, []namedProgram{{chainMany + atBase, base}, {chainMany + atHead, head}}, *devicesFlag, *roundsFlag, *talkFlag, s)
	}
	if *eventsFlag > 0 {
		events(tb, []namedProgram{{chainEvents + atBase, base}, {chainEvents + atHead, head}}, *eventsFlag, s)
	}
	idleMeans := func(io.Writer) {}
	if *idleFlag > 0 {
		idleMeans = measureIdleChains(tb, openIdleChains(tb, base, head), *roundsFlag, s)
	}

	names = append(names, chainMany, chainEvents)
	for _, k := range idleKinds {
		names = append(names, k.name)
	}
	finish(b, s, func(w io.Writer) {
		for name, reason := range missing {
			fmt.Fprintf(w, "%s: %s\n", name, reason)
		}
		fmt.Fprintf(w, "base is %s, head is %s\n", revision(*baseFlag), describeTree())
		if worse := compareTable(w, s, names); worse > 0 {
			fmt.Fprintf(w, "%d figures are worse by more than the noise\n", worse)
		}
		idleMeans(w)
	})
}

// compareTable writes one row per chain and measure. It shows both medians, the median of the per-round ratios
// head/base, and a mark if the difference is significant. It returns the number of regressions.
func compareTable(w io.Writer, s *samples, chains []string) (worse int) {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "chain\tmeasure\tbase\thead\thead/base\tp\t")

	for _, chain := range chains {
		for _, m := range s.measures() {
			were, are := s.of(chain+atBase, m), s.of(chain+atHead, m)
			if len(were) == 0 || len(were) != len(are) || min(slices.Min(were), slices.Min(are)) <= 0 {
				continue // a ratio needs positive values from both revisions
			}

			quotients := ratios(are, were)
			r, p := median(quotients), signedRank(quotients)
			mark := ""
			if p < significant {
				mark = "better"
				if moreIsBetter := s.unit(m) == "B/s"; moreIsBetter != (r > 1) {
					mark = "WORSE"
					worse++
				}
			}

			unit := s.unit(m)
			fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%.3f\t%.3f\t%s\n", chain, m, show(median(were), unit), show(median(are), unit), r, p, mark)
		}
	}

	_ = table.Flush()
	return worse
}

func TestCompareTable(t *testing.T) {
	s := &samples{}
	for round := range 8 {
		noise := 1 + float64(round%3)/100
		for name, change := range map[string]float64{atBase: 1, atHead: 1.05 + float64(round)/1000} {
			s.add(chainTunnel+name, "rt16_p50", round, noise*change, "s") // always slower
			s.add(chainTunnel+name, "echo", round, noise*change, "B/s")   // always faster
		}
		s.add(chainTunnel+atBase, "rt16_p99", round, 1, "s")
		s.add(chainTunnel+atHead, "rt16_p99", round, []float64{0.9, 1.2}[round%2], "s") // alternately faster and slower
	}

	var text strings.Builder
	if worse := compareTable(&text, s, []string{chainTunnel, "none"}); worse != 1 {
		t.Errorf("compareTable reported %d regressions, want 1", worse)
	}

	for line := range strings.Lines(text.String()) {
		fields := strings.Fields(line)
		var err error
		switch fields[1] {
		case "rt16_p50":
			if fields[len(fields)-1] != "WORSE" {
				err = errors.New("not marked as worse")
			}
		case "echo":
			if fields[len(fields)-1] != "better" {
				err = errors.New("not marked as better")
			}
		case "rt16_p99":
			if len(fields) != 6 {
				err = errors.New("marked")
			}
		}
		if err != nil {
			t.Errorf("row %q is unexpectedly %v", line, err)
		}
	}
}
