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
	// While a session waits for a path, silent seeds are tried every recallFast during the first
	// recallFor, and then every recallSlow. While none waits, their names are looked up every
	// recallSlow, for recallFor.
	seedRetryFast   = time.Second
	seedRetrySlow   = 5 * time.Second
	seedRetryPeriod = time.Minute
)

// SeedWatcher looks for seeds that have fallen silent, long before gossip takes their members for dead.
// A seed's name may have a new address. Make one with NewRecall.
type SeedWatcher struct {
	contact *Contact
	wake    chan struct{}
}

// NewSeedWatcher returns a Recall for the seeds of c.
func NewSeedWatcher(c *Contact) *SeedWatcher {
	return &SeedWatcher{contact: c, wake: make(chan struct{}, 1)}
}

// Wake says that a path is lost, or that a session needs one. It does not block.
func (w *SeedWatcher) Wake() {
	chans.Signal(w.wake)
}

// Run looks for silent seeds after each Wake, until ctx ends.
func (w *SeedWatcher) Run(ctx context.Context) error {
	var due <-chan time.Time // nil: no seed is silent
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

// trySilent looks up the seeds whose members have no path, all at once, and begins handshakes with
// their new addresses. While a session waits or no hub responds, it tries their known addresses too. It reports
// whether a seed is silent, and the longest round trip that such a seed had: its line may only be full.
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
