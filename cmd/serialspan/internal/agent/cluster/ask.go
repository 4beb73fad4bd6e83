package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
)

const (
	// maxRequest is the maximum size of a request, in bytes.
	maxRequest = 8 << 10
	// MaxResponse is the maximum size of a response, in bytes.
	MaxResponse = 256 << 10
	// RequestTimeout is the usual timeout of a request. WithTimeoutFor adds time for the round trips.
	RequestTimeout = 5 * time.Second
	// maxServed is how many requests of one protocol are served concurrently. Further requests wait.
	maxServed = 16
)

// askRoundTrips is how many round trips a request may take: one to find a path, one each for the handshakes of
// WireGuard and QUIC, and one for the request itself.
const askRoundTrips = 4

// PingTimeout is how long a host on a fast path has to respond to a ping or a short request. If a ping fails,
// the resolver looks for the device on other hosts, or reports it as unavailable.
const PingTimeout = time.Second

// WithTimeoutFor returns a context for one request to a host. Its timeout is base plus askRoundTrips round
// trips. For a host that is not alive the timeout is only base, because its stick may have moved to a different
// host. A late response still marks the host as alive.
func (c *Cluster) WithTimeoutFor(ctx context.Context, node identity.NodeID, base time.Duration) (context.Context, context.CancelFunc) {
	if slices.Contains(c.Peers(), node) {
		base += askRoundTrips * c.Mesh.RoundTrip(node)
	}
	return context.WithTimeout(ctx, base)
}

// Ask sends a request to a member, or to this host itself, and reads the response. Both are sent as JSON in one
// stream of the given protocol. After the request, Ask closes its sending direction of the stream.
func (c *Cluster) Ask(ctx context.Context, member identity.NodeID, protocol string, request, response any) error {
	conn, err := c.Mesh.Dial(ctx, member, protocol)
	if err != nil {
		return err
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { conn.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	if err := json.NewEncoder(conn).Encode(request); err != nil {
		return err
	}
	if closer, ok := conn.(interface{ CloseWrite() error }); ok {
		if err := closer.CloseWrite(); err != nil {
			return err
		}
	}
	return json.NewDecoder(io.LimitReader(conn, MaxResponse)).Decode(response)
}

// ServeRequests responds to the requests of a protocol until ctx is done. timeout applies to each request, with
// additional time for the round trips.
func ServeRequests[R any](
	ctx context.Context, c *Cluster, protocol string, timeout time.Duration,
	serve func(ctx context.Context, request R, from identity.NodeID) any,
) error {
	var running sync.WaitGroup
	defer running.Wait()
	slots := make(chan struct{}, maxServed)
	c.AwaitPorts(ctx) // most requests are about this host's devices

	for {
		conn, from, err := c.Mesh.Accept(ctx, protocol)
		if err != nil {
			return err
		}

		running.Go(func() {
			defer conn.Close()
			stop := context.AfterFunc(ctx, func() { conn.SetDeadline(time.Unix(1, 0)) })
			defer stop()

			select {
			case slots <- struct{}{}:
				defer func() { <-slots }()
			case <-ctx.Done():
				return
			}

			if err := serveRequest(ctx, conn, from, timeout+askRoundTrips*c.Mesh.RoundTrip(from), serve); err != nil {
				c.log.Debug("request not answered", "protocol", protocol, "node", from.Short(), "err", err)
			}
		})
	}
}

func serveRequest[R any](
	ctx context.Context, conn net.Conn, from identity.NodeID, timeout time.Duration,
	serve func(ctx context.Context, request R, from identity.NodeID) any,
) error {
	if err := conn.SetDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	var request R
	if err := json.NewDecoder(io.LimitReader(conn, maxRequest)).Decode(&request); err != nil {
		return fmt.Errorf("read request: %w", err)
	}
	return json.NewEncoder(conn).Encode(serve(ctx, request, from))
}

// DialSession opens a session stream to the owner of a device. If the owner was removed from the cluster, the
// error says that the device is permanently gone.
func (c *Cluster) DialSession(ctx context.Context, owner identity.NodeID) (net.Conn, error) {
	conn, err := c.Mesh.Dial(ctx, owner, SessionProtocol)
	if errors.Is(err, mesh.ErrRemoved) {
		return nil, &session.CloseError{Code: session.CodeRemoved, Text: owner.Short()}
	}
	return conn, err
}
