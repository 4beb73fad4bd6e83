package logqueue_test

import (
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/cmd/internal/logqueue"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestStalledReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		q := logqueue.New(w)
		q.ReportTo(slog.New(slog.NewTextHandler(q, nil)))

		began := time.Now()
		for i := range 600 {
			fmt.Fprintf(q, "%1023d\n", i)
		}
		q.Flush()
		if took := time.Since(began); took != 2*time.Second || q.Dropped() != 88 {
			t.Errorf("writing and flushing took %v and dropped %d lines, want 2s and 88", took, q.Dropped())
		}

		go func() {
			q.Flush()
			w.Close()
		}()
		text, _ := io.ReadAll(r)

		lines := strings.SplitN(string(text), "\n", 513)
		for i, line := range lines[:512] {
			if strings.TrimSpace(line) != fmt.Sprint(i) {
				t.Fatalf("line %d is %q, want its own number", i, line)
			}
		}
		if !strings.HasSuffix(lines[512], " omitted=88\n") || q.Dropped() != 0 {
			t.Errorf("the log ends with %q, and %d lines are unreported; want omitted=88 and 0", lines[512], q.Dropped())
		}
	})
}

func TestClosedReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		r.Close()
		q := logqueue.New(w)
		q.ReportTo(slog.New(slog.NewTextHandler(q, nil)))
		began := time.Now()
		for range 3 {
			fmt.Fprintln(q, "line")
			q.Flush()
		}
		if took := time.Since(began); took != 0 || q.Dropped() != 3 {
			t.Errorf("took %v and dropped %d lines, want 0s and 3", took, q.Dropped())
		}
	})
}
