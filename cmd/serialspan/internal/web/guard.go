package web

import (
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
)

// contentSecurityPolicy allows the page to load only files from this server.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; " +
	"connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'self'"

// guard refuses requests that may not read the pages.
func (c *Config) guard(pages http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		header := w.Header()
		header.Set("Content-Security-Policy", contentSecurityPolicy)
		header.Set("X-Content-Type-Options", "nosniff")
		header.Set("Referrer-Policy", "no-referrer")
		header.Set("Cross-Origin-Resource-Policy", "same-origin")
		header.Set("Cache-Control", "no-store")

		if r.Method == http.MethodGet && (r.URL.Path == "/livez" || r.URL.Path == "/readyz") {
			c.probe(w, r)
			return
		}

		if status, why := c.refusal(r); status != 0 {
			if status == http.StatusUnauthorized {
				header.Set("WWW-Authenticate", `Basic realm="SerialSpan: use the token as the password", charset="UTF-8"`)
			}
			http.Error(w, why, status)
			return
		}
		pages.ServeHTTP(w, r)
	})
}

// refusal returns why a request is refused. status is 0 if it is not.
func (c *Config) refusal(r *http.Request) (status int, why string) {
	if site := r.Header.Get("Sec-Fetch-Site"); (site == "cross-site" || site == "same-site") && r.Header.Get("Sec-Fetch-Mode") != "navigate" {
		return http.StatusForbidden, "cross-site requests are not allowed; open the web UI directly"
	}
	if c.isProxy(r) {
		return 0, ""
	}
	if host := hostOf(r); !c.isOwnHost(host) {
		return http.StatusForbidden, fmt.Sprintf("%q is not a known name of this host; use its IP address, "+
			"or add the name to http.hosts in serialspan.yaml", host)
	}
	switch _, password, _ := r.BasicAuth(); {
	case c.Token == "" && c.Proxies == nil:
		return 0, ""
	case c.Token == "":
		return http.StatusForbidden, "access is limited to the proxies listed in http.proxies"
	case isSameToken(password, c.Token), isSameToken(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "), c.Token):
		return 0, ""
	}
	return http.StatusUnauthorized, "authentication required; use any user name, and the token from http.token_file as the password"
}

// isSameToken compares in constant time, so that nobody can guess the token byte by byte.
func isSameToken(text, token string) bool {
	have, want := sha256.Sum256([]byte(text)), sha256.Sum256([]byte(token))
	return subtle.ConstantTimeCompare(have[:], want[:]) == 1
}

func (c *Config) isProxy(r *http.Request) bool {
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	return err == nil && slices.Contains(c.Proxies, from.Addr().Unmap())
}

// hostOf returns the host name or address from the request's Host header, in lower case and without the port.
func hostOf(r *http.Request) string {
	host, _, err := net.SplitHostPort(r.Host)
	if err != nil {
		host = r.Host
	}
	return strings.ToLower(strings.TrimSuffix(strings.Trim(host, "[]"), "."))
}

func (c *Config) isOwnHost(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil || host == "localhost" || slices.ContainsFunc(c.Hosts, func(name string) bool { return strings.EqualFold(name, host) })
}

// The limits on connections, in total and per remote address. One host or proxy can have a hundred pages
// open, but cannot use up all connections.
const (
	maxConnections           = 512
	maxConnectionsPerAddress = 128
)

// limitListener is a listener that closes connections beyond the limits.
type limitListener struct {
	net.Listener
	mu         sync.Mutex
	perAddress map[netip.Addr]int
	total      int
}

// Accept implements net.Listener.
func (l *limitListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		from, _ := netip.ParseAddrPort(conn.RemoteAddr().String())
		if l.adjust(from.Addr(), 1) {
			return &countedConn{Conn: conn, close: sync.OnceFunc(func() { l.adjust(from.Addr(), -1) })}, nil
		}
		conn.Close()
	}
}

// adjust counts a new connection (by is 1) or a closed one (by is -1). It returns false if a new
// connection would exceed a limit.
func (l *limitListener) adjust(from netip.Addr, by int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if by > 0 && (l.total >= maxConnections || l.perAddress[from] >= maxConnectionsPerAddress) {
		return false
	}
	if l.perAddress == nil {
		l.perAddress = map[netip.Addr]int{}
	}
	l.total += by
	l.perAddress[from] += by
	if l.perAddress[from] == 0 {
		delete(l.perAddress, from)
	}
	return true
}

type countedConn struct {
	net.Conn
	close func()
}

func (c *countedConn) Close() error {
	c.close()
	return c.Conn.Close()
}
