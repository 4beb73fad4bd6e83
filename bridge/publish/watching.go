package publish

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/chans"
)

// errNoWatch is returned by watches that can't report changes.
var errNoWatch = errors.New("changes are not reported")

// watchAgain is how long after a failure a watch is started again.
const watchAgain = time.Minute

// watching runs a watch, and starts it again if it fails.
type watching struct {
	rescan         chan struct{} // signalled at each change
	failureMessage string        // logged when the watch fails
	log            *slog.Logger
	isActive       atomic.Bool // the watch is running and reports changes
}

// active reports whether changes are being reported.
func (w *watching) active() bool { return w.isActive.Load() }

func (w *watching) run(ctx context.Context, watch func(context.Context, func()) error) {
	for ctx.Err() == nil {
		err := watch(ctx, func() {
			w.isActive.Store(true)
			chans.Signal(w.rescan)
		})
		w.isActive.Store(false)
		if ctx.Err() != nil || errors.Is(err, errNoWatch) {
			return
		}
		chans.Signal(w.rescan) // changes may have been missed
		w.log.Warn(w.failureMessage, "err", err)
		chans.Sleep(ctx, watchAgain)
	}
}

// pathWatching watches the paths of rules.
type pathWatching struct {
	watch   func(ctx context.Context, paths []string, changed func()) error
	rescan  chan struct{}
	log     *slog.Logger
	paths   []string
	current *watching
	stop    context.CancelFunc
}

// active reports whether changes of all paths are being reported.
func (w *pathWatching) active() bool { return len(w.paths) == 0 || w.current.active() }

// setPaths replaces the set of watched paths. The new watch runs until ctx is done.
func (w *pathWatching) setPaths(ctx context.Context, running *sync.WaitGroup, paths []string) {
	if slices.Equal(paths, w.paths) {
		return
	}
	if w.stop != nil {
		w.stop()
	}
	w.paths = paths
	if len(paths) == 0 {
		return
	}
	ctx, w.stop = context.WithCancel(ctx)
	current := &watching{rescan: w.rescan, failureMessage: "cannot watch the paths in rules, polling them every second", log: w.log}
	w.current = current
	running.Go(func() {
		current.run(ctx, func(ctx context.Context, changed func()) error { return w.watch(ctx, paths, changed) })
	})
}
