package websocket

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"
)

// proxyFor returns the outgoing proxy that the environment sets for a WebSocket's URL, or nil if there is none.
func proxyFor(to string) (*url.URL, error) {
	request, err := http.NewRequest(http.MethodGet, "http"+strings.TrimPrefix(to, "ws"), nil)
	if err != nil {
		return nil, err
	}
	return http.ProxyFromEnvironment(request)
}

// useProxy sends the requests of a transport through a proxy, which may be nil. An https:// proxy must prove its
// name before it receives credentials. Without credentials, it gets nothing that a WebSocket has to hide.
func useProxy(transport *http.Transport, proxy *url.URL) {
	transport.Proxy = http.ProxyURL(proxy)
	if proxy == nil || proxy.Scheme != "https" || proxy.User == nil {
		return
	}
	config := &tls.Config{
		ServerName:         proxy.Hostname(),
		CurvePreferences:   curves(),
		InsecureSkipVerify: true, // VerifyConnection replaces the default check, which needs a correct clock
		VerifyConnection:   func(s tls.ConnectionState) error { return verifyProxy(proxy.Hostname(), s.PeerCertificates) },
	}
	// net/http calls this for the first hop only. The connection inside the tunnel uses TLSClientConfig.
	transport.DialTLSContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := transport.DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return tls.Client(conn, config), nil
	}
}

var errProxyCertificate = errors.New("the proxy's password was not sent, because its certificate is not trusted")

// verifyProxy checks a proxy's certificate chain against its name and the system's CAs. This host's clock may be
// wrong, so the chain must be valid at the start or at the end of the period of the proxy's own certificate.
func verifyProxy(name string, chain []*x509.Certificate) error {
	leaf, intermediates := chain[0], x509.NewCertPool() // crypto/tls rejects an empty chain
	for _, intermediate := range chain[1:] {
		intermediates.AddCert(intermediate)
	}
	var err error
	for _, at := range []time.Time{leaf.NotBefore, leaf.NotAfter} {
		if _, err = leaf.Verify(x509.VerifyOptions{DNSName: name, Intermediates: intermediates, CurrentTime: at}); err == nil {
			return nil
		}
	}
	return fmt.Errorf("%w: %w", errProxyCertificate, err)
}

// errProxyPassword leaves out the proxy's URL and the library's error, because both may contain the
// password.
var errProxyPassword = errors.New("the URL in HTTPS_PROXY or HTTP_PROXY has a user name or password with #, /, ? or % in it")

// hasBrokenProxy reports whether the proxy setting for a URL contains a password with unescaped special
// characters. Package http then mistakes a part of the setting for the host name, and its error does
// not mention the password.
func hasBrokenProxy(to string) bool {
	name := "HTTPS_PROXY"
	if strings.HasPrefix(to, "ws://") {
		name = "HTTP_PROXY"
	}
	proxy := cmp.Or(os.Getenv(name), os.Getenv(strings.ToLower(name)))
	if _, rest, hasScheme := strings.Cut(proxy, "://"); hasScheme {
		proxy = rest
	}
	at := strings.LastIndexByte(proxy, '@')
	if at < 0 {
		return false
	}
	_, err := url.PathUnescape(proxy[:at])
	return err != nil || strings.ContainsAny(proxy[:at], "#/?")
}

// isDirect reports whether NO_PROXY exempts a URL from the proxy.
func isDirect(to string) bool {
	proxy, err := proxyFor(to)
	return proxy == nil && err == nil && cmp.Or(os.Getenv("NO_PROXY"), os.Getenv("no_proxy")) != ""
}
