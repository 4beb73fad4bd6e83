package websocket

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	ws "github.com/coder/websocket"
)

// These limits apply to connections that have not presented a key yet; see the package comment.
const (
	maxStrangers  = 32
	requestWithin = 5 * time.Second
	// maxRequest limits the size of a request header, in bytes. net/http allows 4 kB more than this.
	maxRequest = 4 << 10
)

// acceptPause is the delay after a failed accept, for example when file descriptors have run out.
const acceptPause = time.Second

// server is the HTTP server that accepts links. It also wraps the listener.
type server struct {
	net.Listener
	links   *Links
	tls     *tls.Config
	stopped <-chan struct{}
	running sync.WaitGroup // tracks request handlers, and connections that are not upgraded yet

	mu        sync.Mutex
	strangers []net.Conn // connections that are not upgraded yet, oldest first
}

// serve accepts links until ctx ends.
func (l *Links) serve(ctx context.Context) {
	s := &server{Listener: l.cfg.Listener, links: l, stopped: ctx.Done()}
	s.tls = &tls.Config{SessionTicketsDisabled: true}
	certificate := sync.OnceValues(newCertificate)
	s.tls.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return certificate() }
	web := &http.Server{
		Handler:     http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.upgrade(ctx, w, r) }),
		ReadTimeout: requestWithin, WriteTimeout: requestWithin, MaxHeaderBytes: maxRequest,
		DisableGeneralOptionsHandler: true,
		ConnState:                    s.trackConn,
		ErrorLog:                     log.New(io.Discard, "", 0), // unauthenticated clients must not be able to fill the log
	}
	s.running.Go(func() {
		<-ctx.Done()
		_ = web.Close()
	})
	_ = web.Serve(s) // Accept fails only after ctx has ended
	s.running.Wait()
}

// Accept implements net.Listener. It retries after an error, until the server stops.
func (s *server) Accept() (net.Conn, error) {
	for {
		conn, err := s.Listener.Accept()
		if err == nil {
			limitBuffer(conn)
			return &optionalTLSConn{Conn: conn, tls: s.tls}, nil
		}
		select {
		case <-s.stopped:
			return nil, net.ErrClosed
		case <-time.After(acceptPause):
		}
	}
}

// trackConn tracks the connections that are not upgraded yet, and closes the oldest if there are too
// many.
func (s *server) trackConn(conn net.Conn, state http.ConnState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch state {
	case http.StateNew:
		s.running.Add(1)
		s.strangers = append(s.strangers, conn)
		if len(s.strangers) > maxStrangers {
			_ = s.strangers[0].Close()
			s.strangers = slices.Delete(s.strangers, 0, 1)
		}
	case http.StateHijacked, http.StateClosed:
		s.strangers = slices.DeleteFunc(s.strangers, func(c net.Conn) bool { return c == conn })
		s.running.Done()
	}
}

// upgrade handles an HTTP request. If the request has a valid key, upgrade turns it into a link, and
// returns only when that link has ended.
func (s *server) upgrade(ctx context.Context, w http.ResponseWriter, r *http.Request) {
	s.running.Add(1)
	defer s.running.Done()

	l := s.links
	w.Header().Set("Connection", "close")
	if !headerMatches(r.Header.Get(keyHeader), l.cfg.AcceptKeys()) {
		http.NotFound(w, r)
		return
	}

	k := l.newLink(address(rand.Text(), acceptedPort), r.RemoteAddr)
	conn, err := ws.Accept(w, r, &ws.AcceptOptions{OnPingReceived: l.onPing(k)})
	if err != nil {
		return // ws.Accept has already sent an error response
	}

	l.mu.Lock()
	l.byAddr[k.addr] = k
	l.accepted = append(l.accepted, k)
	l.makeRoom(maxUnproven, func(o *link) bool { return !o.proven.Load() })
	l.mu.Unlock()

	l.remove(k, l.carry(ctx, k, conn))
}

// optionalTLSConn is a connection that detects from its first byte whether the client uses TLS. It
// needs no lock, because net/http reads before it writes, and before it starts another goroutine for
// the connection.
type optionalTLSConn struct {
	net.Conn
	tls   *tls.Config
	inner net.Conn // nil before the first Read
}

// tlsHandshake is the first byte of a TLS connection (RFC 8446, section 5.1). No HTTP method
// begins with it.
const tlsHandshake = 22

func (c *optionalTLSConn) Read(b []byte) (int, error) {
	if c.inner == nil {
		first := make([]byte, 1)
		if _, err := io.ReadFull(c.Conn, first); err != nil {
			return 0, err
		}
		c.inner = &prefixedConn{Conn: c.Conn, reader: io.MultiReader(bytes.NewReader(first), c.Conn)}
		if first[0] == tlsHandshake {
			c.inner = tls.Server(c.inner, c.tls)
		}
	}
	return c.inner.Read(b)
}

func (c *optionalTLSConn) Write(b []byte) (int, error) {
	if c.inner == nil {
		return 0, net.ErrClosed // the first Read has failed
	}
	return c.inner.Write(b)
}

// prefixedConn is a connection that replays its first byte, which has already been read.
type prefixedConn struct {
	net.Conn
	reader io.Reader
}

func (c *prefixedConn) Read(b []byte) (int, error) { return c.reader.Read(b) }

// newCertificate creates a self-signed certificate. It does not identify this host, and never expires
// (RFC 5280, section 4.1.2.5).
func newCertificate() (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)}
	template.Subject.CommonName = "localhost"
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
}
