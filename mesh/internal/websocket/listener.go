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

// Bounds of connections that have not shown a key; see the package comment.
const (
	maxStrangers  = 32
	requestWithin = 5 * time.Second
	// maxRequest bounds the header of a request, in bytes. net/http allows 4 kB more.
	maxRequest = 4 << 10
)

// acceptPause is the pause after a failed accept, for example for lack of file descriptors.
const acceptPause = time.Second

// server is the HTTP server of Links, and its listener.
type server struct {
	net.Listener
	links   *Links
	tls     *tls.Config
	stopped <-chan struct{}
	running sync.WaitGroup // counts connections until their upgrade, and handlers

	mu        sync.Mutex
	strangers []net.Conn // not upgraded, oldest first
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
		ErrorLog:                     log.New(io.Discard, "", 0), // strangers must not fill the log
	}
	s.running.Go(func() {
		<-ctx.Done()
		_ = web.Close()
	})
	_ = web.Serve(s) // Accept fails only after ctx has ended
	s.running.Wait()
}

// Accept implements net.Listener. It tries again after an error, until the server stops.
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

// trackConn follows the connections that are not upgraded, and closes the oldest if there are too many.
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

// upgrade answers a request. For one with a key it returns when the link has ended.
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
		return // Accept has answered
	}
	l.mu.Lock()
	l.byAddr[k.addr] = k
	l.accepted = append(l.accepted, k)
	l.makeRoom(maxUnproven, func(o *link) bool { return !o.proven.Load() })
	l.mu.Unlock()
	l.remove(k, l.carry(ctx, k, conn))
}

// optionalTLSConn is a connection with or without TLS, as its first byte says. net/http reads before it
// writes, and before it starts another goroutine for the connection.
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

// prefixedConn is a connection whose first byte was read already.
type prefixedConn struct {
	net.Conn
	reader io.Reader
}

func (c *prefixedConn) Read(b []byte) (int, error) { return c.reader.Read(b) }

// newCertificate makes a self-signed certificate. It names nobody, and is valid at any date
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
