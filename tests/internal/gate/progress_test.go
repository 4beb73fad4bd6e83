package main

import (
	"crypto/rand"
	"io"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// make test counts compiled packages until the first test has passed, and then tests. It prints nothing after stop.
func TestProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		p := &progress{report: newReport(&out)}

		stop := p.start()
		p.compiled.Add(40)
		time.Sleep(20 * time.Second)
		p.report.pass("a")
		p.report.pass("b")
		time.Sleep(20 * time.Second)
		stop()
		time.Sleep(time.Minute)

		const want = "...\t15s: compiling, 40 packages so far\nok  \ta\nok  \tb\n...\t30s: 2 tests have passed so far\n"
		if out.String() != want {
			t.Errorf("it printed %q, want %q", &out, want)
		}
	})
}

// With the real go command, a new package counts as compiled, and one from the build cache does not.
func TestCompiledPackagesAreCounted(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{"go.mod": "module example\n", "a.go": "package a // " + rand.Text()} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	g := &gate{report: newReport(io.Discard)}
	for run, want := range []int64{1, 0} {
		var p progress
		g.compile(t.Context(), &p)
		if got := p.compiled.Load(); got != want {
			t.Errorf("run %d counts %d packages, want %d", run+1, got, want)
		}
	}
}
