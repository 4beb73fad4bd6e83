package publish

import (
	"context"
	"fmt"
	"maps"
	"net"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/link"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// Serve runs one session stream of an authenticated peer: it reads the OPEN, gives or
// refuses the device, and carries bytes until the stream ends or ctx is done. Then it
// closes conn. The session outlives the stream by the hold time, unless the consumer closed
// it. Serve returns nil if the consumer closed the session, else why the session or the
// stream ended.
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

// Limits on the session streams of one node whose OPEN is not answered yet.
const (
	// maxOpening is how many are handled at a time. Further streams of that node wait. So a node's
	// silent or slow streams delay only its own.
	maxOpening = 16
	// maxQueued is how many more may wait for a busy device. It is half of the streams that the mesh
	// allows a node, so that the node can still open other devices.
	maxQueued = 128
)

// pendingOpens counts the session streams of each node whose OPEN is not answered yet. The zero
// value is ready for use.
type pendingOpens struct {
	mu    sync.Mutex
	nodes map[identity.NodeID]*nodeStreams
}

// nodeStreams has the streams of one node.
type nodeStreams struct {
	opening chan struct{} // has a value for each stream that is being handled
	queued  chan struct{} // has a value for each stream that waits for a busy device
	streams int           // all of them, and those that wait to be handled; guarded by pendingOpens.mu
}

// enter waits until another stream of the node may be handled. The caller must call Done on the result.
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

// leave forgets a stream of the node.
func (o *pendingOpens) leave(node identity.NodeID, from *nodeStreams) {
	o.mu.Lock()
	defer o.mu.Unlock()
	from.streams--
	if from.streams == 0 {
		delete(o.nodes, node)
	}
}

// pendingOpen is one stream whose OPEN is not answered yet. Only the stream's goroutine uses it.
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

// EndPeer ends all sessions of a consumer, monitors included, and tells it why. Bytes that
// the devices have not taken yet are lost and counted. After it returns, nothing from these
// sessions reaches a device.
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
