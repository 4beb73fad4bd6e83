package contact

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/chans"
	"github.com/serialspan/serialspan/mesh/internal/topology"
)

const (
	// While a session is waiting for a path, silent seeds are tried every seedRetryFast during the first
	// seedRetryPeriod, and every seedRetrySlow after that. While no session is waiting, their names are
	// resolved every seedRetrySlow, until seedRetryPeriod has passed.
	seedRetryFast   = time.Second
	seedRetrySlow   = 5 * time.Second
	seedRetryPeriod = time.Minute
)

// SeedWatcher tries to reach seeds that have stopped responding, long before gossip declares their members
// dead. It resolves their names again, because a seed may have a new address. Create it with NewSeedWatcher.
type SeedWatcher struct {
	contact *Contact
	wake    chan struct{}
}

// NewSeedWatcher returns a SeedWatcher for the seeds of c.
func NewSeedWatcher(c *Contact) *SeedWatcher {
	return &SeedWatcher{contact: c, wake: make(chan struct{}, 1)}
}

// Wake starts a check of the seeds. Call it when a path is lost, or when a session needs a path. It does not
// block.
func (w *SeedWatcher) Wake() {
	chans.Signal(w.wake)
}

// Run checks for silent seeds after each Wake, until ctx ends.
func (w *SeedWatcher) Run(ctx context.Context) error {
	var due <-chan time.Time // nil while no retry is scheduled
	var began time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-w.wake:
		case <-due:
		}

		if due == nil {
			began = time.Now()
		}
		waiting, late := w.contact.cfg.Paths.IsWaiting(), time.Since(began) >= seedRetryPeriod
		due = nil
		if late && !waiting {
			continue
		}

		isSilent, roundTrip := w.trySilent(ctx, waiting)
		if !isSilent {
			continue
		}

		least, most := seedRetryFast, seedRetrySlow
		if late {
			least = seedRetrySlow
		} else if waiting {
			most = seedRetryFast
		}
		due = time.After(most + roundTrip)
		chans.Sleep(ctx, least+roundTrip)
	}
}

// trySilent resolves the seeds whose members have no path, in parallel, and begins handshakes with their new
// addresses. It also tries the known addresses if a session is waiting, or if the seed is a hub and no hub
// responds.
//
// It reports whether any seed is silent, and returns the longest round trip that such a seed had. The caller
// waits that much longer, because the link may only be congested.
func (w *SeedWatcher) trySilent(ctx context.Context, waiting bool) (silent bool, roundTrip time.Duration) {
	c := w.contact
	c.mu.Lock()
	seeds := slices.Clone(c.seeds)
	c.mu.Unlock()

	view := c.cfg.Paths.Hubs.View()
	var trying sync.WaitGroup
	defer trying.Wait()
	for _, s := range seeds {
		if s.Node.IsZero() || c.cfg.Trust.IsRemoved(s.Node) || !c.cfg.Paths.Status(s.Node).Route.IsZero() {
			continue
		}

		silent = true
		roundTrip = max(roundTrip, c.cfg.Paths.Quality.RoundTrip(s.Node))
		isOnlyHub := view.Follows(s.Node) && view.Uplink != topology.Connected
		trying.Go(func() {
			c.try(slices.DeleteFunc(slices.Clone(c.resolveSeed(ctx, s.Address)), func(addr netip.AddrPort) bool {
				return !waiting && !isOnlyHub && c.cfg.Paths.IsAt(addr, []identity.NodeID{s.Node})
			}))
		})
	}
	return silent, roundTrip
}
