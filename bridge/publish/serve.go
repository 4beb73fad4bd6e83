package publish

import (
	"context"
	"fmt"
	"maps"
	"net"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// Serve runs one session stream of an authenticated peer. It reads the OPEN frame, grants or refuses the
// device, and carries bytes until the stream ends or ctx is done. Then it closes conn. The session
// outlives the stream by the hold time, unless the consumer closed it. Serve returns nil if the consumer
// closed the session. Otherwise it returns why the session or the stream ended.
//
// For a clean stop, cancel only the context of Run. Serve then returns when it has sent the CLOSE. If ctx ends
// too, the consumer may see only a broken stream, and then drops what its program writes until the next session.
func (p *Publisher) Serve(ctx context.Context, conn net.Conn, peer identity.NodeID) error {
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	defer func() { _ = conn.Close() }()

	pending, err := p.pendingOpens.enter(ctx, peer)
	if err != nil {
		return err
	}
	defer pending.Done()

	frames := link.NewFrameReader(conn)
	_ = conn.SetReadDeadline(time.Now().Add(link.HandshakeTimeout + link.LostRoundTrips*link.RoundTripOf(conn)))
	open, err := readOpen(frames)
	if err != nil {
		return link.Refuse(conn, session.CloseError{Code: session.CodeProtocol, Text: err.Error()}, err)
	}
	_ = conn.SetReadDeadline(time.Time{})

	d := p.device(open.Device)
	if d == nil {
		why := session.CloseError{Code: session.CodeNotFound, Text: fmt.Sprintf("%q is not published here", open.Device)}
		return link.Refuse(conn, why, &why)
	}
	return d.Serve(ctx, conn, frames, open, peer, pending)
}

func readOpen(frames *link.FrameReader) (session.Open, error) {
	f, err := frames.Next()
	if err != nil {
		return session.Open{}, err
	}
	if f.Type != session.TypeOpen {
		return session.Open{}, fmt.Errorf("read OPEN: %w: got %v", session.ErrProtocol, f.Type)
	}
	return session.ParseOpen(f.Payload)
}

// These limits apply to each host's session streams that have not yet had a response to their OPEN.
const (
	// maxOpening is how many such streams are handled at a time. Further streams of the same host wait.
	// A host's silent or slow streams therefore delay only that host.
	maxOpening = 16
	// maxQueued is how many additional streams may wait for a busy device. It is half of the mesh's
	// stream limit for a host, so that the host can still open other devices.
	maxQueued = 128
)

// pendingOpens counts, for each host, the session streams that have not yet had a response to their
// OPEN. The zero value is ready for use.
type pendingOpens struct {
	mu    sync.Mutex
	nodes map[identity.NodeID]*nodeStreams
}

// nodeStreams counts the pending streams of one host.
type nodeStreams struct {
	opening chan struct{} // holds one token for each stream that is being handled
	queued  chan struct{} // holds one token for each stream that waits for a busy device
	streams int           // all pending streams, including those blocked in enter; guarded by pendingOpens.mu
}

// enter waits until another stream of the host may be handled. The caller must call Done on the result.
func (o *pendingOpens) enter(ctx context.Context, node identity.NodeID) (*pendingOpen, error) {
	o.mu.Lock()
	from := o.nodes[node]
	if from == nil {
		from = &nodeStreams{opening: make(chan struct{}, maxOpening), queued: make(chan struct{}, maxQueued)}
		if o.nodes == nil {
			o.nodes = map[identity.NodeID]*nodeStreams{}
		}
		o.nodes[node] = from
	}
	from.streams++
	o.mu.Unlock()
	select {
	case from.opening <- struct{}{}:
		return &pendingOpen{all: o, node: node, from: from, countedIn: from.opening}, nil
	case <-ctx.Done():
		o.leave(node, from)
		return nil, context.Cause(ctx)
	}
}

// leave forgets a stream of the host.
func (o *pendingOpens) leave(node identity.NodeID, from *nodeStreams) {
	o.mu.Lock()
	defer o.mu.Unlock()
	from.streams--
	if from.streams == 0 {
		delete(o.nodes, node)
	}
}

// pendingOpen is a stream that has not yet had a response to its OPEN. Only the stream's goroutine uses it.
type pendingOpen struct {
	all       *pendingOpens
	node      identity.NodeID
	from      *nodeStreams
	countedIn chan struct{} // from.opening or from.queued; nil after Done
}

// Queue implements device.PendingOpen.
func (p *pendingOpen) Queue() bool {
	if p.countedIn == p.from.queued {
		return true
	}
	select {
	case p.from.queued <- struct{}{}:
		<-p.from.opening
		p.countedIn = p.from.queued
		return true
	default:
		return false
	}
}

// Done implements device.PendingOpen. Further calls do nothing.
func (p *pendingOpen) Done() {
	if p.countedIn == nil {
		return
	}
	<-p.countedIn
	p.countedIn = nil
	p.all.leave(p.node, p.from)
}

// EndPeer ends all sessions of a consumer, including monitors, and sends it the reason. Bytes that the
// devices have not accepted yet are dropped, and counted as lost. After EndPeer returns, no data from
// these sessions reaches a device.
func (p *Publisher) EndPeer(peer identity.NodeID, why session.CloseError) {
	p.mu.Lock()
	devices := maps.Clone(p.devices)
	p.mu.Unlock()
	var ending sync.WaitGroup
	for _, d := range devices {
		ending.Go(func() { d.EndPeer(peer, why) })
	}
	ending.Wait()
}
