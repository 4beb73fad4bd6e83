package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/serialspan/serialspan/tests/scope"
)

const module = "github.com/serialspan/serialspan"

// event is one line of `go test -json`; see `go doc test2json` and, for the
// build-… actions, `go help buildjson`.
type event struct {
	Action  string
	Package string
	Test    string
	Output  string
	Elapsed float64 // seconds
}

// isEndToEnd reports whether the event comes from a package of end-to-end tests.
func (e event) isEndToEnd() bool { return isEndToEnd(strings.TrimPrefix(e.Package, module+"/")) }

// report prints a line for each package and for each end-to-end test, and the output of failed
// tests. Jobs may call read, pass, broken, print and phaseEnded concurrently.
type report struct {
	mu      sync.Mutex
	out     io.Writer
	phases  []timedPhase
	tests   []timed
	skipped []string
	said    []string // names of failed tests, and the first line of each of their messages
	passed  int
	failed  int // tests, packages and jobs
}

func newReport(out io.Writer) *report { return &report{out: out} }

// stream is the state of one job's events.
type stream struct {
	*report
	variant string
	pending map[string]string // output of tests and packages that have not ended, by package and test
	last    string            // the top-level end-to-end test that ended last
}

// read processes a job's events until EOF or until ctx is done, and reports whether any was a failure.
func (r *report) read(ctx context.Context, in io.Reader, variant string) (failed bool) {
	s := stream{report: r, variant: variant, pending: map[string]string{}}
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, 16<<20)
	for lines.Scan() && ctx.Err() == nil {
		var e event
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			r.broken("go", lines.Text()) // errors from the go command itself are not JSON
			failed = true
			continue
		}
		failed = failed || strings.HasSuffix(e.Action, "fail")
		s.handle(e)
	}
	if err := lines.Err(); err != nil {
		r.broken("read test output", err.Error())
		return true
	}
	return failed
}

func (r *report) print(text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprint(r.out, text)
}

// countPassed returns the number of tests that have passed so far.
func (r *report) countPassed() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.passed
}

// pass records a passing test that produced no JSON events.
func (r *report) pass(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.passed++
	fmt.Fprintf(r.out, "ok  \t%s\n", name)
}

// broken records a failure outside a test, such as a build error.
func (r *report) broken(what, text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failed++
	r.said = append(r.said, what)
	fmt.Fprintf(r.out, "FAIL\t%s: %s\n", what, strings.TrimSpace(text))
}

func (s *stream) handle(e event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := e.Package + "\x00" + e.Test
	switch e.Action {
	case "output":
		s.pending[key] += e.Output
	case "build-output":
		fmt.Fprint(s.out, e.Output)
	case "build-fail":
		s.failed++
	case "pass", "fail", "skip":
		if e.Test == "" {
			s.packageEnded(e)
		} else {
			s.testEnded(e, s.pending[key])
		}
		delete(s.pending, key)
	}
}

// name formats a package or test for the report, for example "mesh TestRelay (race)".
func (s *stream) name(pkg, test string) string {
	return withVariant(strings.TrimSpace(strings.TrimPrefix(pkg, module+"/")+" "+test), s.variant)
}

func withVariant(name, variant string) string {
	if variant == "" {
		return name
	}
	return name + " (" + variant + ")"
}

func (s *stream) testEnded(e event, text string) {
	name := s.name(e.Package, e.Test)
	if !strings.Contains(e.Test, "/") {
		s.tests = append(s.tests, timed{name: name, took: time.Duration(e.Elapsed * float64(time.Second))})
		if e.isEndToEnd() {
			s.last = e.Test
		}
	}

	switch e.Action {
	case "pass":
		s.passed++
	case "fail":
		s.failed++
		fmt.Fprint(s.out, text)
		s.said = append(s.said, name)
		for line := range strings.Lines(text) {
			if message.MatchString(line) {
				s.said = append(s.said, line[:min(len(line), maxSaid)])
			}
		}
	case "skip":
		s.skipped = append(s.skipped, name+": "+reason(text))
	}
}

func (s *stream) packageEnded(e event) {
	name := s.name(e.Package, "")
	if e.isEndToEnd() && !regexp.MustCompile(scope.Plain).MatchString(s.last) {
		name = s.name(e.Package, s.last) // each of these tests runs as a separate job
	}

	switch e.Action {
	case "pass":
		took := fmt.Sprintf("%.1fs", e.Elapsed)
		if strings.Contains(s.pending[e.Package+"\x00"], "(cached)") {
			took = "(cached)"
		}
		fmt.Fprintf(s.out, "ok  \t%s\t%s\n", name, took)
	case "fail":
		// Print the remaining output. It includes the -shuffle seed, and tests that were killed or called os.Exit.
		for _, key := range slices.Sorted(maps.Keys(s.pending)) {
			if strings.HasPrefix(key, e.Package+"\x00") {
				fmt.Fprint(s.out, s.pending[key])
				delete(s.pending, key)
			}
		}
		s.failed++
		s.said = append(s.said, "FAIL "+name)
		fmt.Fprintf(s.out, "FAIL\t%s\t%.1fs\n", name, e.Elapsed)
	}
}

// message matches the first line of a message from t.Log, t.Error and similar calls.
var message = regexp.MustCompile(`^\s+\w+\.go:\d+: `)

// maxSaid is the maximum length in bytes of a line that conclude repeats.
const maxSaid = 300

// conclude repeats the messages of failed tests, which are otherwise buried in logs. It then prints the totals,
// and reports whether the run passed.
func (r *report) conclude(require bool) bool {
	if len(r.said) > 0 {
		fmt.Fprintln(r.out, "\nFailed tests, and what they said:")
	}
	for _, line := range r.said {
		fmt.Fprintln(r.out, strings.TrimRight(line, "\n"))
	}
	fmt.Fprintf(r.out, "\n%d passed, %d failed, %d skipped\n", r.passed, r.failed, len(r.skipped))
	return r.failed == 0 && r.passed > 0 && (!require || len(r.skipped) == 0)
}

// reason extracts the skip message from a test's output, without the file:line prefix.
func reason(text string) string {
	var said []string
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "=== ") || strings.HasPrefix(strings.TrimSpace(line), "--- ") {
			continue
		}
		if _, after, found := strings.Cut(strings.TrimSpace(line), ".go:"); found {
			if _, message, found := strings.Cut(after, ": "); found {
				line = message
			}
		}
		said = append(said, strings.TrimSpace(line))
	}
	return strings.Join(said, " ")
}

func (r *report) printSkipped(require bool) {
	if len(r.skipped) == 0 {
		return
	}
	fmt.Fprintf(r.out, "\nSkipped here (%d):\n", len(r.skipped))
	for _, s := range r.skipped {
		fmt.Fprintln(r.out, "  "+s)
	}
	if require {
		fmt.Fprintln(r.out, "FAIL: SERIALSPAN_TEST_REQUIRE=1 allows no skip")
	}
}
