package device

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// leaseSet holds the leases of a device. It also tracks the goroutines that must end before Device.Run returns.
type leaseSet struct {
	// gate is a lock that is held while an OPEN is decided, or a rule is applied to the leases. That can take as
	// long as opening the port, so the lock is a channel, and waiters can give up.
	gate    chan struct{}
	list    atomic.Pointer[[]*lease] // oldest first; replaced under mu, never changed in place
	workers sync.WaitGroup           // goroutines started by spawn
	// hadWriter is true once a lease with write access has been added. It stays true after that lease ends.
	hadWriter atomic.Bool
	hadReader atomic.Bool // the same for a read-only lease that is not a monitor's

	mu          sync.Mutex
	changed     chan struct{}       // closed and replaced when list changes
	closed      *session.CloseError // reason why the device has stopped; nil while it runs
	endedLosses Totals              // losses of ended sessions
}

func newLeaseSet() *leaseSet {
	s := &leaseSet{gate: make(chan struct{}, 1), changed: make(chan struct{})}
	s.list.Store(new([]*lease))
	return s
}

// all returns the leases, oldest first. It takes no lock, so it may be called on the data path.
func (s *leaseSet) all() []*lease { return *s.list.Load() }

// watch returns the leases, and a channel that is closed when they change.
func (s *leaseSet) watch() ([]*lease, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.all(), s.changed
}

// notify wakes the callers of watch without changing the leases.
func (s *leaseSet) notify() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.setLocked(s.all())
}

func (s *leaseSet) setLocked(leases []*lease) {
	s.list.Store(&leases)
	close(s.changed)
	s.changed = make(chan struct{})
}

// add adds l and returns nil. If the device has stopped, add returns the reason instead. The caller holds the gate.
func (s *leaseSet) add(l *lease) *session.CloseError {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed == nil {
		if !l.readOnly {
			s.hadWriter.Store(true)
		} else if l.kind != capture.SessionKind {
			s.hadReader.Store(true)
		}
		s.setLocked(append(slices.Clone(s.all()), l))
	}
	return s.closed
}

// remove removes l, and reports whether it was there.
func (s *leaseSet) remove(l *lease) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	at := slices.Index(s.all(), l)
	if at >= 0 {
		s.endedLosses.addLosses(l.losses())
		s.setLocked(slices.Delete(slices.Clone(s.all()), at, at+1))
	}
	return at >= 0
}

// hasOpenWriter reports whether a program with write access still has the device open.
func (s *leaseSet) hasOpenWriter() bool {
	return slices.ContainsFunc(s.all(), func(l *lease) bool { return !l.readOnly && !l.unopened.Load() })
}

// countEndedGap counts a gap of n bytes that were not delivered before a session ended.
func (s *leaseSet) countEndedGap(n uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endedLosses.addLosses(Totals{Gaps: 1, Lost: n})
}

// losses returns the total losses of all sessions, including ended ones.
func (s *leaseSet) losses() Totals {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.endedLosses
	for _, l := range s.all() {
		t.addLosses(l.losses())
	}
	return t
}

// spawn runs f on a goroutine that Device.Run joins. After close it does nothing.
func (s *leaseSet) spawn(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed == nil {
		s.workers.Go(f)
	}
}

// close makes add and spawn reject all further leases and goroutines.
func (s *leaseSet) close(why session.CloseError) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = &why
}

// closeReason returns why the device has stopped, or nil if it has not. The caller must not modify the result.
func (s *leaseSet) closeReason() *session.CloseError {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closed
}

// splitByAccess separates the leases that may write from those that only read.
func splitByAccess(leases []*lease) (writers, readers []*lease) {
	for _, l := range leases {
		if l.readOnly {
			readers = append(readers, l)
		} else {
			writers = append(writers, l)
		}
	}
	return writers, readers
}

// leaseOf returns the lease of the peer's session, or nil if there is none.
func leaseOf(leases []*lease, id session.ID, peer identity.NodeID) *lease {
	i := slices.IndexFunc(leases, func(l *lease) bool { return l.link.ID == id && l.peer == peer })
	if i < 0 {
		return nil
	}
	return leases[i]
}
