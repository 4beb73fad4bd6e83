package mesh

import (
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/congestion"
	"github.com/serialspan/serialspan/mesh/internal/quicnet"
)

// gauges judge the lines to the members with which this node has had a session. The zero value is ready,
// and it is safe for concurrent use.
type gauges struct {
	mu    sync.Mutex
	began time.Time
	byID  map[identity.NodeID]*congestion.Gauge
}

func (g *gauges) observe(id identity.NodeID, s congestion.Sample) (gap time.Duration, limits congestion.Limits, found congestion.Finding) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.byID == nil {
		g.began, g.byID = time.Now(), make(map[identity.NodeID]*congestion.Gauge)
	}
	if g.byID[id] == nil {
		g.byID[id] = new(congestion.Gauge)
	}
	gap, found = g.byID[id].Observe(time.Since(g.began), s)
	return gap, g.byID[id].Limits(), found
}

func (g *gauges) moved(id identity.NodeID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if gauge := g.byID[id]; gauge != nil {
		gauge.Moved()
	}
}

// Gap returns how far apart small writes should be, because the line to the member is full; 0: it is
// free. Each call measures, so a writer calls it often. It does not wait for the network.
func (s *session) Gap() time.Duration {
	stream, ok := s.Conn.(*quicnet.Stream)
	if !ok {
		return 0
	}
	sample := stream.Sample()
	sample.Passed, sample.Dropped = s.mesh.paths.Spread(s.with)
	gap, limits, found := s.mesh.gauges.observe(s.with, sample)
	s.mesh.paths.SetLimits(s.with, limits)
	switch found {
	case congestion.Full:
		s.mesh.paths.LineIsFull(s.with)
	case congestion.Free:
		s.mesh.paths.LineIsFree(s.with)
	}
	return gap
}

// IsCongested reports whether the line to the member is full, but has brought a datagram within a time. A silent
// stream then most likely waits for a lost packet.
func (s *session) IsCongested(within time.Duration) bool {
	sample := s.Conn.(*quicnet.Stream).Sample()
	return s.mesh.paths.Silence(s.with) < within && (sample.HasQueue() || s.mesh.paths.IsFull(s.with))
}
