package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/wait"
)

func TestStress(t *testing.T) {
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	t.Chdir(t.TempDir())
	const source = `package tests
import ("os"; "os/signal"; "syscall"; "testing"; "time")
func TestSound(t *testing.T) {}
func TestSkipped(t *testing.T) { t.Skip() }
func TestEndless(t *testing.T) { time.Sleep(time.Hour) }
func TestUnpaused(t *testing.T) {
	continued := make(chan os.Signal, 1)
	signal.Notify(continued, syscall.SIGCONT)
	<-continued
	t.Error("the test was paused")
}
func TestFlaky(t *testing.T) {
	if os.Mkdir("first", 0o700) != nil && os.Mkdir("second", 0o700) != nil { t.Error("the third run fails") }
}
`
	if err := os.Mkdir("tests", 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"go.mod": "module example\n", "tests/a_test.go": source} {
		if err := os.WriteFile(filepath.FromSlash(name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	for _, test := range []struct {
		run    string
		length time.Duration
		counts string
		says   string // expected failure message; "" if the run must pass
	}{
		{"TestSound", wait.Limit, "  10 runs passed: tests TestSound", ""},
		{"TestSound,TestFlaky", wait.Limit, "   3 runs passed: tests TestSound\n   2 runs passed: tests TestFlaky", "the third run fails"},
		{"TestUnpaused", wait.Limit, "   0 runs passed: tests TestUnpaused", "the test was paused"},
		{"TestEndless", 100 * time.Millisecond, "   0 runs passed: tests TestEndless", "it hangs or is too slow"},
		{"TestSkipped", wait.Limit, "   0 runs passed: tests TestSkipped", "it has not passed once"},
	} {
		tests, err := findStressed(".", test.run)
		if err != nil {
			t.Fatal(err)
		}

		var out strings.Builder
		g := &gate{report: newReport(&out), dir: t.TempDir(), pause: time.Millisecond, program: program}
		counts := g.stress(t.Context(), tests, test.length)
		if well := g.report.conclude(true); counts != test.counts || well != (test.says == "") || !strings.Contains(out.String(), test.says) {
			t.Errorf("RUN=%s: got counts %q and success %t, want counts %q and the failure %q; output:\n%s", test.run, counts, well, test.counts, test.says, &out)
		}
	}

	for run, want := range map[string]string{"": "RUN=", "TestSound,TestSoun": `"TestSoun"`} {
		if _, err := findStressed(".", run); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("RUN=%s gives %v, want an error with %s", run, err, want)
		}
	}
}

// Copies of an end-to-end test would disturb each other, and without pauses one copy is never idle.
func TestOnlyPausedUnitTestsOverlap(t *testing.T) {
	for _, test := range []struct {
		dir    string
		pause  time.Duration
		copies int
	}{{"bridge/attach", time.Second, pausedCopies}, {"bridge/attach", 0, 1}, {"tests/network", time.Second, 1}} {
		g := &gate{pause: test.pause}
		if _, copies := g.stressCounts(testFunction{dir: test.dir}); copies != test.copies {
			t.Errorf("%s with pauses of %v runs in %d copies, want %d", test.dir, test.pause, copies, test.copies)
		}
	}
}
