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
	answered, err := p.pendingOpens.enter(ctx, peer)
	if err != nil {
		return err
	}
	defer answered()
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
	return d.Serve(ctx, conn, frames, open, peer, answered)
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

// maxOpening is how many session streams of one node are handled at a time until their OPEN
// is answered. Further streams of that node wait. So at each device a stream of another
// node waits behind 16 of them at most.
const maxOpening = 16

// pendingOpens counts the session streams of each node whose OPEN is not answered yet. The zero
// value is ready for use.
type pendingOpens struct {
	mu    sync.Mutex
	nodes map[identity.NodeID]*nodeStreams
}

// nodeStreams has the streams of one node.
type nodeStreams struct {
	places  chan struct{} // has a value for each stream that is being handled
	streams int           // those that are handled and those that wait; guarded by opening.mu
}

// enter waits until another stream of the node may be handled. Call leave when its OPEN is
// answered; more calls do nothing.
func (o *pendingOpens) enter(ctx context.Context, node identity.NodeID) (leave func(), err error) {
	o.mu.Lock()
	from := o.nodes[node]
	if from == nil {
		from = &nodeStreams{places: make(chan struct{}, maxOpening)}
		if o.nodes == nil {
			o.nodes = map[identity.NodeID]*nodeStreams{}
		}
		o.nodes[node] = from
	}
	from.streams++
	o.mu.Unlock()
	gone := func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		if from.streams--; from.streams == 0 {
			delete(o.nodes, node)
		}
	}
	select {
	case from.places <- struct{}{}:
		return sync.OnceFunc(func() {
			<-from.places
			gone()
		}), nil
	case <-ctx.Done():
		gone()
		return nil, context.Cause(ctx)
	}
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
