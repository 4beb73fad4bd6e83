package client

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// Attached returns the use.Config for one use of an attachment, in a program that is not the agent.
// Call leave after the use. The session outlives the program: the device's node holds it for the next
// program. An application waits up to session.ClaimHold for its first session.
func (c *Client) Attached(device string) (config use.Config, leave func()) {
	config, leave = c.useConfig(&agentDialer{query: device, keep: true})
	config.Hold = session.ClaimHold
	return config, leave
}

// useConfig returns the use.Config for one use. Call leave after the use.
func (c *Client) useConfig(w *agentDialer) (config use.Config, leave func()) {
	w.client = c
	w.changes = make(chan struct{}, 1)
	incidents := &incidentPoster{client: c}
	config = use.Config{
		Resolve: w.resolve, Look: c.lookup, Dial: w.dial, Report: incidents.add,
		Watch: func() (<-chan struct{}, func()) { return w.changes, func() {} },
	}
	leave = func() {
		w.leave()
		incidents.wait()
	}
	if c.sessions != nil {
		config = *c.sessions
		leave = func() {}
	}
	if config.Opened == nil {
		config.Opened = func(string, use.Target) {}
	}
	if config.Watch == nil {
		config.Watch = func() (<-chan struct{}, func()) { return nil, func() {} }
	}
	if config.Hold <= 0 {
		config.Hold = session.DefaultHold
	}
	if config.Window <= 0 {
		config.Window = session.DefaultWindow
	}
	return config, leave
}

// RoundTripHeader comes with DeviceHeader. It has the latest round trip to the device's node, such as "1.2s".
const RoundTripHeader = "Serialspan-Round-Trip"

// agentRetryDelay is the pause after a failed attempt to reach the agent, which may be restarting.
const agentRetryDelay = 200 * time.Millisecond

// agentDialer finds the device of one use and dials its node, through the agent. Each stream is a
// request to the agent, which finds the device, dials its node, and then passes frames on.
//
//	POST /v1/sessions?device=NAME  ▶  103 with DeviceHeader  ▶  101  ▶  frames of package session
//	                                  resolve returns           dial returns
//
// Only the goroutine of the use may call its methods. Those of its streams have no such limit.
type agentDialer struct {
	client   *Client
	query    string          // the device's name, as asked for
	keep     bool            // the session outlives this program
	history  bool            // the program reads the history, which an unplugged device has too
	isFirst  bool            // the next request is the first, and its refusal ends the use
	changes  chan struct{}   // signals that another attempt may succeed now
	resolved *pendingRequest // from resolve, for dial
	refused  net.Conn        // of the last refused request; the agent closes it when another may succeed
	readers  sync.WaitGroup  // goroutines that read refused

	roundTrip time.Duration // to the device's node, from RoundTripHeader

	mu   sync.Mutex
	held net.Conn // see nodeStream
}

// pendingRequest is a request to the agent that has no final answer yet.
type pendingRequest struct {
	conn   net.Conn
	reader *bufio.Reader
}

func (w *agentDialer) resolve(ctx context.Context, query string) (use.Target, error) {
	if w.resolved != nil {
		w.resolved.conn.Close()
	}
	r, d, err := w.sendRequest(ctx, url.Values{"device": {cmp.Or(query, w.query)}})
	w.resolved = r
	target := targetOf(d)
	target.RoundTrip = w.roundTrip
	return target, err
}

// lookup is use.Config.Look. It opens no stream.
func (c *Client) lookup(ctx context.Context, query string) (use.Target, error) {
	found, err := c.Resolve(ctx, query)
	return targetOf(found.Device), err
}

func targetOf(d Device) use.Target {
	settings, _ := line.Parse(d.Line) // zero if it is empty
	rule, _ := line.Parse(d.RuleLine)
	return use.Target{
		Owner: d.NodeID, Node: d.Node, Device: d.Name, Stick: d.Hardware,
		Line: settings, RuleLine: rule, InUse: d.State == registry.StateInUse, Kind: d.Kind, Profile: d.Profile,
	}
}

// dial continues the request of resolve. If resolve failed, package use resumes a session at the node
// that had it, and dial makes a request for that node.
func (w *agentDialer) dial(ctx context.Context, owner identity.NodeID) (net.Conn, error) {
	r := w.resolved
	w.resolved = nil
	if r == nil {
		var err error
		if r, _, err = w.sendRequest(ctx, url.Values{"device": {w.query}, "node": {owner.String()}}); err != nil {
			return nil, err
		}
	}
	if _, err := w.awaitResponse(ctx, r, http.StatusSwitchingProtocols); err != nil {
		return nil, err
	}
	return &ownerStream{Conn: r.conn, reader: r.reader, dialer: w}, nil
}

// sendRequest sends a request, and returns when the agent has found the device.
func (w *agentDialer) sendRequest(ctx context.Context, query url.Values) (*pendingRequest, Device, error) {
	var device Device
	if w.refused != nil {
		w.refused.Close()
	}
	if w.keep {
		query.Set("keep", "1")
	}
	if w.history {
		query.Set("history", "1")
	}
	if w.isFirst {
		query.Set("first", "1")
		w.isFirst = false
	}
	conn, err := w.client.dial(ctx)
	if err != nil {
		time.AfterFunc(agentRetryDelay, w.signalRetry)
		return nil, device, w.client.connectionError(err)
	}
	conn = quickConn(conn)
	r := &pendingRequest{conn, bufio.NewReader(conn)}
	post, err := http.NewRequest(http.MethodPost, "http://agent/v1/sessions?"+query.Encode(), nil)
	if err == nil {
		post.Header.Set("Connection", "Upgrade")
		post.Header.Set("Upgrade", Upgrade)
		err = post.Write(conn)
	}
	if err != nil {
		conn.Close()
		return nil, device, w.client.connectionError(err)
	}
	header, err := w.awaitResponse(ctx, r, http.StatusEarlyHints)
	if err != nil {
		return nil, device, err
	}
	if err := json.Unmarshal([]byte(header.Get(DeviceHeader)), &device); err != nil {
		conn.Close()
		return nil, device, fmt.Errorf("read resolved device: %w", err)
	}
	w.roundTrip, _ = time.ParseDuration(header.Get(RoundTripHeader)) // 0 if the agent is older
	return r, device, nil
}

// awaitResponse waits for an answer with this status. Any other status is an error. Then the agent closes
// the connection when another attempt may succeed.
func (w *agentDialer) awaitResponse(ctx context.Context, r *pendingRequest, status int) (http.Header, error) {
	stop := context.AfterFunc(ctx, func() { r.conn.SetDeadline(time.Unix(1, 0)) })
	response, err := http.ReadResponse(r.reader, nil)
	var refusal error
	if err == nil && response.StatusCode != status {
		refusal = errorOf(response.StatusCode, response.Body)
	}
	if !stop() {
		r.conn.Close()
		w.signalRetry() // no further pause: the attempt took long enough
		return nil, context.Cause(ctx)
	}
	if err != nil {
		r.conn.Close()
		return nil, w.client.connectionError(err)
	}
	if refusal == nil {
		return response.Header, nil
	}
	w.refused = r.conn
	w.readers.Go(func() {
		defer r.conn.Close()
		if _, err := io.Copy(io.Discard, response.Body); err == nil {
			w.signalRetry()
		}
	})
	return nil, refusal
}

func (w *agentDialer) signalRetry() {
	chans.Signal(w.changes)
}

// hold keeps conn open, and closes the connection that it kept before. conn may be nil.
func (w *agentDialer) hold(conn net.Conn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.held != nil {
		w.held.Close()
	}
	w.held = conn
}

// leave closes all connections, after the use.
func (w *agentDialer) leave() {
	if w.resolved != nil {
		w.resolved.conn.Close()
	}
	if w.refused != nil {
		w.refused.Close()
	}
	w.hold(nil)
	w.readers.Wait()
}

// ownerStream is a stream to a device's node. If its connection ends, the agent assumes that the
// program has died, and ends the session. So when a silent stream is closed to be replaced, its
// connection stays open until the node has answered on the next stream.
type ownerStream struct {
	net.Conn
	reader       *bufio.Reader // may hold bytes that arrived with the 101
	dialer       *agentDialer
	hasResponded atomic.Bool
	closed       atomic.Bool
}

func (s *ownerStream) Read(p []byte) (int, error) {
	n, err := s.reader.Read(p)
	if n > 0 && !s.hasResponded.Swap(true) {
		s.dialer.hold(nil)
	}
	return n, err
}

func (s *ownerStream) Write(p []byte) (int, error) {
	if s.closed.Load() {
		return 0, net.ErrClosed
	}
	return s.Conn.Write(p)
}

// Close unblocks Read and Write.
func (s *ownerStream) Close() error {
	if s.closed.Swap(true) {
		return nil
	}
	if !s.hasResponded.Load() {
		return s.Conn.Close()
	}
	s.dialer.hold(s.Conn)
	return s.Conn.SetDeadline(time.Unix(1, 0))
}
