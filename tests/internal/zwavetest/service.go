package zwavetest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
)

// Service is a running zwave_service.cjs.
type Service struct {
	// Kill ends the process without a clean shutdown. It may be called again.
	Kill   func()
	output *lab.Buffer
}

// StartService starts a driver on each path. It does not wait for them.
func StartService(t *testing.T, host *lab.Host, modules string, paths []string) *Service {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	s := &Service{output: &lab.Buffer{}}
	cmd := nodejs.Command(ctx, t, host, modules, "zwave_service.cjs", append([]string{t.TempDir()}, paths...)...)
	cmd.Stdout, cmd.Stderr = s.output, s.output
	if err := cmd.Start(); err != nil {
		cancel()
		t.Fatal(err)
	}

	s.Kill = sync.OnceFunc(func() {
		cancel()
		_ = cmd.Wait() // reports the signal
	})
	t.Cleanup(s.Kill)
	return s
}

// Events returns what has happened to the drivers of a path so far.
func (s *Service) Events(path string) (events []string) {
	for line := range strings.Lines(s.output.String()) {
		if event, ok := strings.CutPrefix(strings.TrimSpace(line), path+" "); ok {
			events = append(events, event)
		}
	}
	return events
}

// steadyReads is how many reads in a row show that a driver keeps its stick. They take ten seconds.
const steadyReads = 6

// CheckSteady returns an error unless the latest events of a path are successful reads. It ignores the first skip events.
func (s *Service) CheckSteady(path string, skip int) error {
	events := s.Events(path)[skip:]
	latest := events[max(0, len(events)-steadyReads):]
	if len(latest) < steadyReads || slices.ContainsFunc(latest, func(event string) bool { return event != "read" }) {
		return fmt.Errorf("the latest events of %s are %q, want only reads", path, latest)
	}
	return nil
}
