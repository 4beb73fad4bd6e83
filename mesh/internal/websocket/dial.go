package websocket

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	ws "github.com/coder/websocket"

	"github.com/serialspan/serialspan/mesh/problem"
)

const (
	// A dial times out after dialTimeout plus dialRoundTrips round trips, which are one each for TCP,
	// TLS and HTTP.
	dialTimeout, dialRoundTrips = 10 * time.Second, 3
	// The pause after a failed dial doubles from firstPause up to shortPause. After manyFailures
	// failures, which take about two minutes, the pause is longPause. See also urgentEvery.
	firstPause, shortPause, longPause = 500 * time.Millisecond, 4 * time.Second, 30 * time.Second
	manyFailures                      = 32
	// Dial closes a link, so that it can be replaced, if our datagrams have had no response for
	// stuckAfter plus one round trip. A router may have dropped its state for the connection, and TCP
	// would need minutes to notice that.
	stuckAfter = 4 * time.Second
	// maxTargets is the maximum number of URLs that Links remembers.
	maxTargets = 64
	// maxHeader is the maximum size of an HTTP response header, in bytes.
	maxHeader = 16 << 10
)

// IsURL reports whether a join address is the URL of a WebSocket.
func IsURL(address string) bool {
	return strings.HasPrefix(address, "wss://") || strings.HasPrefix(address, "ws://")
}

// target is the state of a URL that has been dialled. Links.mu guards it.
type target struct {
	url       string
	proven    bool // a member has authenticated itself at this URL before
	failures  int  // number of consecutive failures
	notBefore time.Duration
	err       error

	dialledAt   time.Duration // when the last dial began
	isDialling  bool
	roundTrip   time.Duration // from SetNeed, or estimated from the duration of a dial
	urgentUntil time.Duration
}

// ended records that a link to the target has ended, or that its dial has failed. It sets the earliest
// time for the next dial.
func (t *target) ended(now time.Duration, k *link, cause error) {
	t.isDialling = false
	if !k.proven.Load() {
		t.err = cause
	} else if now-k.began >= dialledProveWithin {
		t.failures = 0
		t.notBefore = now
		return
	}
	t.notBefore = now + min(firstPause<<min(t.failures, 8), shortPause)
	t.failures++
	if t.failures > manyFailures {
		t.notBefore = now + longPause
	}
}

// State describes the connection attempts to a URL.
type State struct {
	Open     bool  // a link is open, or is being dialled
	Dialling bool  // the link has not been upgraded to a WebSocket yet
	Pausing  bool  // Dial is backing off after a failure
	Proven   bool  // a member has authenticated itself at this URL before
	Err      error // why the last dial failed, in the form "object: cause; next step"; nil if it succeeded
}

// State returns the state of the URL that an address stands for.
func (l *Links) State(addr netip.AddrPort) State {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.targets[addr]
	if t == nil {
		return State{}
	}
	s := State{Open: l.byAddr[addr] != nil, Dialling: t.isDialling, Pausing: l.now() < t.notBefore, Proven: t.proven}
	if t.err != nil {
		s.Err = explain(t.url, t.err)
	}
	return s
}

// Dial requests a link to a URL, and reports whether one is open or being dialled. It does not block.
// Keep calling it for as long as the link is needed but provides no working path.
func (l *Links) Dial(url string) (open bool) {
	addr := AddrOf(url)
	l.mu.Lock()
	defer l.mu.Unlock()

	if k := l.byAddr[addr]; k != nil {
		if since := time.Duration(k.unansweredSince.Load()); since > 0 && l.now()-since >= stuckAfter+l.targets[addr].roundTrip {
			k.close()
		}
		return true
	}

	t := l.target(addr, url)
	if t == nil || l.now() < t.notBefore {
		return false
	}

	k := l.newLink(addr, url)
	l.byAddr[addr] = k
	t.dialledAt = l.now()
	t.isDialling = true
	l.dials <- k // never blocks, because the channel has room for one link per target
	return true
}

// target returns the target for a URL, and creates it if necessary. It returns nil if the table is
// full. The caller holds mu.
func (l *Links) target(addr netip.AddrPort, url string) *target {
	if t := l.targets[addr]; t != nil {
		return t
	}
	for other, t := range l.targets {
		if len(l.targets) >= maxTargets && l.byAddr[other] == nil && l.now() >= t.notBefore {
			delete(l.targets, other)
		}
	}
	if len(l.targets) >= maxTargets {
		return nil
	}
	l.targets[addr] = &target{url: url}
	return l.targets[addr]
}

func (l *Links) dial(ctx context.Context, k *link) {
	conn, err := l.race(ctx, k)
	if err == nil {
		err = l.carry(ctx, k, conn)
	}
	l.remove(k, err)
}

// statusError is the status code of an HTTP response that did not upgrade the connection.
type statusError int

func (e statusError) Error() string {
	return strings.TrimSpace(fmt.Sprintf("the server responded with %d %s", int(e), http.StatusText(int(e))))
}

// connect opens a WebSocket, without following redirects. roundTrip is the round-trip time to the
// server, and extends the timeout. If the TCP handshake takes longer than roundTrip, connect uses that
// duration instead.
func connect(
	ctx context.Context, dial DialFunc, to string, keys [][32]byte, onPing func(context.Context, []byte) bool, roundTrip time.Duration,
) (*ws.Conn, error) {
	if u, err := url.Parse(to); err != nil || !IsURL(to) || u.User != nil {
		return nil, errors.New("not a URL of the form wss://HOST/PATH")
	}

	transport := &http.Transport{
		DialContext:            dial,
		TLSClientConfig:        &tls.Config{InsecureSkipVerify: true, CurvePreferences: curves()}, // see Trust in the package comment
		MaxResponseHeaderBytes: maxHeader,
		TLSHandshakeTimeout:    (1 + dialRoundTrips) * dialTimeout,
	}
	defer transport.CloseIdleConnections()
	if dial == nil {
		proxy, err := proxyFor(to)
		if err != nil {
			return nil, err
		}
		useProxy(transport, proxy)
		transport.DialContext = dialTCP
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	began, dialContext := time.Now(), transport.DialContext
	timeout := time.AfterFunc(dialTimeout+dialRoundTrips*roundTrip, func() { cancel(context.DeadlineExceeded) })
	defer timeout.Stop()
	transport.DialContext = func(_ context.Context, network, address string) (net.Conn, error) {
		conn, err := dialContext(ctx, network, address) // use our context, because the one from net/http can outlive the request
		if took := time.Since(began); err == nil && timeout.Stop() {
			timeout.Reset(dialTimeout + dialRoundTrips*max(roundTrip, took) - took)
		}
		return conn, err
	}

	conn, response, err := ws.Dial(ctx, to, &ws.DialOptions{
		HTTPClient:     &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }},
		HTTPHeader:     http.Header{keyHeader: {newHeader(keys)}},
		OnPingReceived: onPing,
	})
	if err != nil && response != nil && response.StatusCode != http.StatusSwitchingProtocols {
		return nil, statusError(response.StatusCode)
	}
	failedOnRealNetwork := err != nil && dial == nil
	if failedOnRealNetwork && hasBrokenProxy(to) && !isDirect(to) {
		return nil, errProxyPassword
	}
	if err != nil && ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if request, ok := errors.AsType[*url.Error](err); ok {
		err = request.Err // remove the library's prefix, and its copy of the URL with the scheme https
	}
	return conn, err
}

func dialTCP(ctx context.Context, network, address string) (net.Conn, error) {
	dialer := net.Dialer{Timeout: dialTimeout, KeepAlive: -1} // WebSocket pings replace TCP keepalives
	conn, err := dialer.DialContext(ctx, network, address)
	limitBuffer(conn)
	return conn, err
}

// explain adds the URL and the next step to the cause of a failed dial.
func explain(url string, cause error) error {
	next := "check the URL, the remote proxy, and HTTPS_PROXY on this host"
	status, _ := errors.AsType[statusError](cause)
	switch {
	case status == http.StatusNotFound:
		next = "check that the proxy passes this path to mesh.websocket.listen, and compare `serialspan secret id`"
	case status == http.StatusUpgradeRequired:
		next = "configure the proxy to use HTTP/1.1 and forward the Upgrade and Connection headers"
	case status/100 == 3:
		next = "use the final URL, since redirects are not followed"
	case status/100 == 5:
		next = "check that the agent behind the proxy is running, and check its mesh.websocket.listen"
	case errors.Is(cause, errProxyPassword):
		next = "encode those characters as %23, %2F, %3F and %25"
	case errors.Is(cause, errProxyCertificate):
		next = "address the proxy by a subject alternative name of its certificate, " +
			"set SSL_CERT_FILE to the certificate of its CA, and restart the agent or repeat the command"
	case errors.Is(cause, errUnproven):
		next = "run `serialspan status` on that host"
	case errors.Is(cause, context.DeadlineExceeded):
		cause = errors.New("no response")
	}

	return problem.Advise(fmt.Errorf("WebSocket %s: %w", url, cause), next)
}

// Exchange opens a WebSocket with the join key of an invitation, and sends one datagram. It calls
// handle with each datagram that it receives, until handle returns true or ctx ends.
func Exchange(ctx context.Context, url string, key [32]byte, datagram []byte, handle func([]byte) (done bool)) error {
	conn, err := connect(ctx, nil, url, [][32]byte{key}, nil, 0)
	if status, _ := errors.AsType[statusError](err); status == http.StatusNotFound {
		return problem.Advise(fmt.Errorf("WebSocket %s: %w", url, err),
			"create a new invitation on the member behind this URL, and check that the proxy passes this path to it")
	}
	if err != nil {
		return explain(url, err)
	}
	defer conn.CloseNow()
	conn.SetReadLimit(maxDatagram)
	for err = conn.Write(ctx, ws.MessageBinary, datagram); err == nil; {
		var response []byte
		if _, response, err = conn.Read(ctx); err == nil && handle(response) {
			return nil
		}
	}
	return explain(url, err)
}

// curves returns the key exchanges that a client offers. Go's default adds a post-quantum one, whose key makes the hello
// four times as long, and needs a second packet. WireGuard, not TLS, protects the data.
func curves() []tls.CurveID { return []tls.CurveID{tls.X25519, tls.CurveP256, tls.CurveP384} }
