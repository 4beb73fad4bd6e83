package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/tests/scope"
)

func TestMain(m *testing.M) {
	if slices.Contains(os.Args, "exec") { // TestStress uses this binary as the gate
		main()
		return
	}

	scope.Omit("TestStress") // it keeps every processor busy
	goleak.VerifyTestMain(m)
}

func TestReport(t *testing.T) {
	const (
		pass = `{"Action":"run","Package":"p","Test":"A"}
{"Action":"output","Package":"p","Test":"A","Output":"quiet\n"}
{"Action":"pass","Package":"p","Test":"A"}
{"Action":"output","Package":"p","Output":"PASS\n"}
{"Action":"output","Package":"p","Output":"ok  \tp\t0.1s\n"}
{"Action":"pass","Package":"p","Elapsed":0.1}
`
		skip = `{"Action":"output","Package":"q","Test":"B","Output":"=== RUN   B\n"}
{"Action":"output","Package":"q","Test":"B","Output":"    b_test.go:7: needs root: run it with sudo\n"}
{"Action":"output","Package":"q","Test":"B","Output":"--- SKIP: B (0.00s)\n"}
{"Action":"skip","Package":"q","Test":"B"}
`
		fail = `{"Action":"output","Package":"q","Test":"C","Output":"    c_test.go:9: wrong\n"}
{"Action":"fail","Package":"q","Test":"C"}
{"Action":"output","Package":"q","Output":"FAIL\tq\t0.1s\n"}
{"Action":"fail","Package":"q"}
`
		broken = `{"ImportPath":"r","Action":"build-output","Output":"r.go:1: undefined: x\n"}
{"ImportPath":"r","Action":"build-fail"}
`
		scripts = `{"Action":"pass","Package":"` + module + `/tests","Test":"TestScripts"}
` + pass + `{"Action":"pass","Package":"` + module + `/tests","Elapsed":9}
`
		cuts = `{"Action":"pass","Package":"` + module + `/tests/network","Test":"TestCuts"}
{"Action":"pass","Package":"` + module + `/tests/network","Elapsed":9}
`
		skippedLine = "  q B: needs root: run it with sudo\n"
	)

	for _, test := range []struct {
		name    string
		in      string
		require bool
		well    bool
		has     string
		hasNot  string
	}{
		{name: "pass", in: pass, well: true, has: "ok  \tp\t0.1s\n", hasNot: "quiet"},
		{name: "pass, required", in: pass, require: true, well: true, has: "ok"},
		{name: "./tests beside another package", in: scripts, well: true, has: "ok  \ttests\t9.0s\n"},
		{name: "a subject folder", in: cuts, well: true, has: "ok  \ttests/network TestCuts\t9.0s\n"},
		{name: "skip", in: pass + skip, well: true, has: skippedLine, hasNot: "RUN"},
		{name: "skip, required", in: pass + skip, require: true, has: skippedLine},
		{name: "only skips", in: skip, has: skippedLine},
		{name: "fail", in: pass + fail, has: "c_test.go:9: wrong\n"},
		{name: "fail, repeated at the end", in: pass + fail, has: "\nFailed tests, and what they said:\nq C\n    c_test.go:9: wrong\n"},
		{name: "exits within a test", in: strings.Replace(pass+fail, `{"Action":"fail","Package":"q","Test":"C"}`, "", 1), has: "c_test.go:9: wrong\n"},
		{name: "does not build", in: pass + broken, has: "undefined: x"},
		{name: "go complains", in: "go: no packages\n" + pass, has: "go: no packages"},
		{name: "nothing", in: ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			var out strings.Builder
			r := newReport(&out)
			r.read(t.Context(), strings.NewReader(test.in), "")
			r.printSkipped(test.require)
			if well := r.conclude(test.require); well != test.well {
				t.Errorf("conclude = %v, want %v", well, test.well)
			}
			if !strings.Contains(out.String(), test.has) {
				t.Errorf("printed %q, want %q in it", out.String(), test.has)
			}
			if test.hasNot != "" && strings.Contains(out.String(), test.hasNot) {
				t.Errorf("printed %q, want no %q in it", out.String(), test.hasNot)
			}
		})
	}
}

func TestTimes(t *testing.T) {
	var in, out strings.Builder
	for i := range 25 {
		fmt.Fprintf(&in, `{"Action":"pass","Package":"p","Test":"T%d","Elapsed":%[1]d}`+"\n", i)
	}
	in.WriteString(`{"Action":"pass","Package":"p","Test":"T24/part","Elapsed":24}`)

	r := newReport(&out)
	r.read(t.Context(), strings.NewReader(in.String()), "race")
	r.phaseEnded("alone", 2*time.Minute, []timed{{"TestA", 70 * time.Second, 6 * time.Second}, {"TestB", 50 * time.Second, 24 * time.Second}})
	r.phaseEnded("builds", 3*time.Minute, []timed{{"TestC", 3 * time.Minute, time.Minute}})
	r.printJobs()
	r.printTimes("make lint=30s,", 3*time.Minute)

	const begins = `
Jobs, seconds of wall time and of processor time:
    50   24.0  alone: TestB
    70    6.0  alone: TestA
   180   60.0  builds: TestC

Phases, minutes of wall time and of processor time:
   0.5         make lint
   2.0    0.5  alone
   3.0    1.0  builds
   3.5         in all

Slowest tests, seconds:
    24  p T24 (race)
    23  p T23 (race)
`
	if got := out.String(); !strings.HasPrefix(got, begins) || !strings.HasSuffix(got, "     5  p T5 (race)\n") {
		t.Errorf("printed\n%s\nwant it to end with T5, and to start with\n%s", got, begins)
	}
}

func TestJobHasProcessorTime(t *testing.T) {
	g := &gate{report: newReport(io.Discard)}
	times := g.run(t.Context(), job{name: "count", variant: "sh", args: []string{"sh", "-c", `i=0; while [ $i -lt 20000 ]; do i=$((i+1)); done`}})
	if g.report.failed != 0 {
		t.Errorf("got %d failures, want 0", g.report.failed)
	}
	if want := "count (sh)"; times.name != want {
		t.Errorf("job name = %q, want %q", times.name, want)
	}
	if times.processor <= 0 || times.took <= 0 {
		t.Errorf("CPU time = %v, wall time = %v; want both positive", times.processor, times.took)
	}
}

// A job that exits with an error must count as failed even if no test failed, as happens with a compile error or a
// killed process.
func TestJobFails(t *testing.T) {
	for _, events := range []bool{false, true} {
		var out strings.Builder
		g := &gate{report: newReport(&out)}
		g.run(t.Context(), job{events: events, args: []string{"sh", "-c", "echo no room >&2; exit 3"}})
		if g.report.failed != 1 || !strings.Contains(out.String(), "exit status 3\nno room") {
			t.Errorf("got %d failures and the output %q, want 1 failure with the exit status and stderr", g.report.failed, out.String())
		}
	}
}

// A job that is interrupted at the end of a soak is reported as stopped, not as failed.
func TestJobIsStopped(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	var out strings.Builder
	g := &gate{report: newReport(&out)}
	g.run(ctx, job{events: true, args: []string{"sh", "-c", `trap 'echo interrupted; exit 1' INT; while :; do sleep 0.05; done`}})
	if g.report.failed != 0 || !strings.HasPrefix(out.String(), "stopped\t") {
		t.Errorf("got %d failures and the output %q, want no failures and a \"stopped\" line", g.report.failed, out.String())
	}
}
