package daemons

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// StartNginx runs nginx with an example from the manual. Its certificate is self-signed, has no host name and is
// valid for one day.
func StartNginx(t *testing.T, host *lab.Host, example string) {
	t.Helper()
	dir := t.TempDir()
	key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	template := &x509.Certificate{NotBefore: time.Now(), NotAfter: time.Now().Add(24 * time.Hour)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	private, keyErr := x509.MarshalPKCS8PrivateKey(key)
	if err := errors.Join(err, keyErr); err != nil {
		t.Fatal(err)
	}

	config := "daemon off; master_process off; pid nginx.pid; events {}\nhttp {\naccess_log off;\n"
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		config += kind + "_temp_path " + dir + ";\n"
	}
	config += strings.ReplaceAll(example, "/etc/nginx", dir) + "}\n"
	for name, text := range map[string][]byte{
		"nginx.conf": []byte(config),
		"cloud.crt":  pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}),
		"cloud.key":  pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	lab.Run(t, host, "nginx", "-p", dir, "-c", "nginx.conf", "-e", "stderr")
	wait.For(t, "nginx", func() error {
		return host.Do(func() error {
			conn, err := net.Dial("tcp", "127.0.0.1:443")
			if err == nil {
				conn.Close()
			}
			return err
		})
	})
}
