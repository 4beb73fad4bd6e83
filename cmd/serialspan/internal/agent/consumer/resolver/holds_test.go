package resolver

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/registry"
)

func openTestHolds(t *testing.T, dir string) *Holds {
	h := openHolds(dir, slog.New(slog.DiscardHandler))
	t.Cleanup(h.file.Close)
	return h
}

func TestLastHoldSurvivesRestart(t *testing.T) {
	dir := t.TempDir()
	for _, step := range []struct{ sent, want time.Duration }{
		{time.Hour, time.Hour},
		{time.Minute, time.Minute},
		{session.DefaultHold, 0},
		{time.Second, 0},
	} {
		before := openTestHolds(t, dir)
		before.Apply("logger", use.Config{}).OnHold(step.sent)
		before.file.Close()

		after := openTestHolds(t, dir)
		if got := after.Apply("logger", use.Config{}).LastHold; got != step.want {
			t.Errorf("after a hold of %v, the last hold is %v, want %v", step.sent, got, step.want)
		}
		if got := after.Apply("lock", use.Config{}).LastHold; got != 0 {
			t.Errorf("the last hold of another device is %v, want 0", got)
		}
	}
}

func TestHoldIsStoredOnlyOnChange(t *testing.T) {
	dir := t.TempDir()
	path, h := filepath.Join(dir, holdsFile), openTestHolds(t, dir)
	for _, step := range []struct {
		hold      time.Duration
		isWritten bool
	}{{session.DefaultHold, false}, {time.Hour, true}, {time.Hour, false}} {
		h.store("logger", step.hold)
		h.file.Flush()

		if isWritten := os.Remove(path) == nil; isWritten != step.isWritten {
			t.Errorf("with a hold of %v, the file was written = %v, want %v", step.hold, isWritten, step.isWritten)
		}
	}
}

// After the agent's start, a listener's client waits for a missing device until its last hold time has passed.
func TestClientsWaitForLastHoldAfterStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := openTestHolds(t, t.TempDir())
		h.store("logger", time.Minute)
		want := func(query string, cause error, isAwaited bool) {
			t.Helper()
			resolve := func(context.Context, string) (use.Target, error) { return use.Target{}, cause }
			_, err := h.Apply(query, use.Config{Resolve: resolve}).Resolve(t.Context(), query)
			if _, got := errors.AsType[awaitedError](err); got != isAwaited || !errors.Is(err, cause) {
				t.Errorf("%s with %v: got %v, awaited = %v, want %v", query, cause, err, got, isAwaited)
			}
		}

		want("logger", registry.ErrNotFound, true)
		want("logger", errors.New("a different stick"), false)
		want("lock", registry.ErrNotFound, false)
		time.Sleep(time.Minute)
		want("logger", registry.ErrNotFound, false)
	})
}
