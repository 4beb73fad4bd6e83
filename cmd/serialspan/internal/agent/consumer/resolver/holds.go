package resolver

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/registry"
)

// holdsFile stores the hold time of each device that an attachment has used, if that is longer than the default.
const holdsFile = "opened-holds.json"

// maxHold is the longest hold time that an owner can send. It limits the values from holdsFile.
const maxHold = 24 * time.Hour

// storedHold is an entry of holdsFile.
type storedHold struct {
	Hold time.Duration `json:"hold_ns"`
}

// Holds remembers the last hold time of each device, for an attachment whose program starts while the owner is
// unreachable. A hold time below the default is not remembered, because it may be too short to find a path to the
// owner. Holds is safe for concurrent use.
type Holds struct {
	file    *state.File[map[string]storedHold] // by query
	started time.Time
}

func openHolds(dir string, log *slog.Logger) *Holds {
	file := state.Open[map[string]storedHold](dir, holdsFile, "a program that starts in an outage may wait only 15 s", log)
	return &Holds{file: file, started: time.Now()}
}

// Apply returns config with the last hold time of a device, for one use of an attachment. That use then keeps the
// stored time up to date.
func (h *Holds) Apply(query string, config use.Config) use.Config {
	query = strings.TrimSpace(query)
	hold := min(h.file.Get()[query].Hold, maxHold)
	config.LastHold = hold
	config.OnHold = func(hold time.Duration) { h.store(query, hold) }

	// A listener's clients may wait for the hold time after a session. The agent's start has ended such a session.
	resolve := config.Resolve
	config.Resolve = func(ctx context.Context, query string) (use.Target, error) {
		target, err := resolve(ctx, query)
		if isAbsent(err) && time.Since(h.started) < hold {
			err = awaitedError{err}
		}
		return target, err
	}
	return config
}

// store records a hold time. It writes the file only if the time has changed, and never waits for the disk.
func (h *Holds) store(query string, hold time.Duration) {
	if hold <= session.DefaultHold {
		hold = 0
	}

	h.file.Set(func(all map[string]storedHold) (map[string]storedHold, bool) {
		before, isKnown := all[query]
		hasRoom := isKnown || (len(all) < maxOpened && len(query) <= maxQuery)
		if before.Hold == hold || !hasRoom {
			return all, false
		}

		next := map[string]storedHold{}
		maps.Copy(next, all)
		next[query] = storedHold{Hold: hold}
		if hold == 0 {
			delete(next, query)
		}
		return next, true
	})
}

// isAbsent reports whether a lookup has failed in a way that an outage can cause.
func isAbsent(err error) bool {
	away, isAway := errors.AsType[*registry.AwayError](err)
	return errors.Is(err, registry.ErrNotFound) || (isAway && !away.Device.OwnerAlive)
}

// awaitedError is the error of a lookup for which the client of a listener waits, instead of being disconnected.
type awaitedError struct{ error }

func (e awaitedError) Unwrap() error { return e.error }

// IsUndecided is described at use.Options.FailFast.
func (awaitedError) IsUndecided() bool { return true }
