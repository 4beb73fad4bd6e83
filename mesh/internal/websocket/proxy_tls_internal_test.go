package websocket

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/wait"
)

// certify returns a certificate that is valid between two years. Without an issuer, it is a self-signed CA. Its key
// is derived from its name, because crypto/x509 reads the system's CAs only once, even if a test is repeated.
func certify(t *testing.T, name string, from, to int, issuer *tls.Certificate) *tls.Certificate {
	t.Helper()
	seed := make([]byte, ed25519.SeedSize)
	copy(seed, name)
	private, address := ed25519.NewKeyFromSeed(seed), net.ParseIP(name)
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, BasicConstraintsValid: true, IsCA: address == nil,
		NotBefore: time.Date(from, 1, 1, 0, 0, 0, 0, time.UTC), NotAfter: time.Date(to, 1, 1, 0, 0, 0, 0, time.UTC),
	}
	if address != nil {
		template.IPAddresses = []net.IP{address}
	}
	if issuer == nil {
		issuer = &tls.Certificate{Leaf: template, PrivateKey: private}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, issuer.Leaf, private.Public(), issuer.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Certificate{Certificate: append([][]byte{der}, issuer.Certificate...), Leaf: leaf, PrivateKey: private}
}

func TestOnlyATrustedProxyGetsThePassword(t *testing.T) {
	trusted, unknown := certify(t, "trusted CA", 1990, 2200, nil), certify(t, "unknown CA", 1990, 2200, nil)
	roots := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(roots, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: trusted.Leaf.Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("SSL_CERT_FILE", roots)
	const here, credentials = "127.0.0.1", "Basic bWU6c2VjcmV0"
	me, intermediate := url.UserPassword("me", "secret"), certify(t, "intermediate CA", 1990, 2200, trusted)

	for name, scene := range map[string]struct {
		certificate *tls.Certificate
		user        *url.Userinfo
		want        string // the Proxy-Authorization header that arrives
		wantErr     error
	}{
		"trusted":                {certify(t, here, 2000, 2100, trusted), me, credentials, nil},
		"with an intermediate":   {certify(t, here, 2000, 2100, intermediate), me, credentials, nil},
		"our clock is behind":    {certify(t, here, 2150, 2151, trusted), me, credentials, nil},
		"our clock is ahead":     {certify(t, here, 2000, 2001, trusted), me, credentials, nil},
		"older than its CA":      {certify(t, here, 1989, 2100, trusted), me, credentials, nil},
		"outlives its CA":        {certify(t, here, 2000, 2300, trusted), me, credentials, nil},
		"unknown, no password":   {certify(t, here, 2000, 2100, unknown), nil, "", nil},
		"unknown CA":             {certify(t, here, 2000, 2100, unknown), me, "", errProxyCertificate},
		"another host's":         {certify(t, "192.0.2.1", 2000, 2100, trusted), me, "", errProxyCertificate},
		"unknown CA, token only": {certify(t, here, 2000, 2100, unknown), url.User("token"), "", errProxyCertificate},
	} {
		t.Run(name, func(t *testing.T) {
			_, _, hub := listen(t)
			var got atomic.Value
			got.Store("")
			proxy := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				got.Store(r.Header.Get("Proxy-Authorization"))
				tunnel(t, w, hub)
			}))
			proxy.TLS = &tls.Config{Certificates: []tls.Certificate{*scene.certificate}}
			proxy.Config.ErrorLog = log.New(io.Discard, "", 0)
			proxy.StartTLS()
			defer proxy.Close()

			// The hub's certificate is self-signed, and must still be accepted inside the tunnel.
			transport := &http.Transport{DialContext: dialTCP, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
			defer transport.CloseIdleConnections()
			useProxy(transport, &url.URL{Scheme: "https", User: scene.user, Host: proxy.Listener.Addr().String()})
			response, err := (&http.Client{Transport: transport, Timeout: wait.Limit}).Get("https://hub.test/serialspan")
			if err == nil {
				response.Body.Close()
			}
			if !errors.Is(err, scene.wantErr) || got.Load() != scene.want {
				t.Fatalf("the proxy got %q, and the error is %v; want %q and %v", got.Load(), err, scene.want, scene.wantErr)
			}
			if err != nil && !strings.Contains(explain("wss://hub.test", err).Error(), "set SSL_CERT_FILE") {
				t.Errorf("the error is %q, want advice to set SSL_CERT_FILE", explain("wss://hub.test", err))
			}
		})
	}
}
