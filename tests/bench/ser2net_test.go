package bench

import (
	"cmp"
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// The TCP port of ser2net and the UDP port of WireGuard.
const (
	serialPort    = "3001"
	wireguardPort = 51820
)

func openInstalled(tb testing.TB, _ string) (*chain, string) {
	n := hosts(tb)
	return ser2net(tb, n, n.Host("edge").Addr, ser2netOptions{asInstalled: true}), ""
}

func openPlain(tb testing.TB, _ string) (*chain, string) {
	n := hosts(tb)
	return ser2net(tb, n, n.Host("edge").Addr, ser2netOptions{}), ""
}

func openTLS(tb testing.TB, _ string) (*chain, string) {
	n := hosts(tb)
	return ser2net(tb, n, n.Host("edge").Addr, ser2netOptions{withTLS: true}), ""
}

func openWireGuard(tb testing.TB, _ string) (*chain, string) {
	n := hosts(tb)
	edge, tunnel := connectByWireGuard(tb, n)
	c := ser2net(tb, n, edge, ser2netOptions{})
	between := c.pids()
	c.pids = func() []int { return slices.Concat(tunnel, between) }
	return c, ""
}

// keepalive is the setting of a WireGuard peer that keeps a NAT mapping open.
const keepalive = "persistent_keepalive_interval=25\n"

// connectByWireGuard connects the edge and the consumer. It returns the edge's address in the tunnel, and the PIDs
// of both wireguard-go processes.
func connectByWireGuard(tb testing.TB, n *lab.Network, more ...string) (edge netip.Addr, pids []int) {
	tb.Helper()
	inside := [2]netip.Prefix{netip.MustParsePrefix("10.94.0.1/24"), netip.MustParsePrefix("10.94.0.2/24")}
	return inside[0].Addr(), wireguard(tb, "wg0", [2]*lab.Host{n.Host("edge"), n.Host("consumer")}, inside, more...)
}

type ser2netOptions struct {
	asInstalled bool // keep the default options, with which ser2net delays bytes to batch them (chardelay)
	withTLS     bool
}

// ser2net returns a chain through ser2net and socat to a device that echoes.
func ser2net(tb testing.TB, n *lab.Network, edge netip.Addr, o ser2netOptions) *chain {
	tb.Helper()
	d := newDevice(tb)
	app, pids := serveBySer2net(tb, n, edge, d.Path, o)
	awaitEcho(tb, app)
	return &chain{device: d, app: app, pids: func() []int { return pids }, network: n}
}

// serveBySer2net starts ser2net on the edge to serve a tty at the given address, and socat on the consumer to
// expose it as a PTY. It returns that PTY, and the PIDs of both processes.
func serveBySer2net(tb testing.TB, n *lab.Network, edge netip.Addr, tty string, o ser2netOptions) (app *os.File, pids []int) {
	tb.Helper()
	lab.NeedTools(tb, "ser2net", "socat")
	dir := tb.TempDir()

	options := "  options:\n    chardelay: false\n"
	if o.asInstalled {
		options = ""
	}
	filter, dial, verify := "", "TCP:", ""
	if o.withTLS {
		key, certificate := selfSigned(tb, dir)
		filter, dial, verify = fmt.Sprintf("ssl(key=%s,cert=%s),", key, certificate), "OPENSSL:", ",commonname=edge,cafile="+certificate
	}
	config := fmt.Sprintf("connection: &stick\n  accepter: %stcp(nodelay),%s,%s\n  connector: serialdev,%s,115200n81,local\n  enable: on\n%s",
		filter, edge, serialPort, tty, options)
	file, link := filepath.Join(dir, "ser2net.yaml"), filepath.Join(dir, "tty")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		tb.Fatal(err)
	}

	server := lab.Run(tb, n.Host("edge"), "ser2net", "-n", "-c", file)
	// Let socat retry instead of probing the port first, because ser2net would treat the probe as a client.
	address := net.JoinHostPort(edge.String(), serialPort)
	socat := lab.Run(tb, n.Host("consumer"), "socat", "PTY,link="+link+",rawer", dial+address+verify+",nodelay,retry=100,interval=0.05")
	wait.For(tb, "socat", func() error {
		_, err := os.Stat(link)
		return err
	})

	return lab.OpenTTY(tb, link), []int{server.PID, socat.PID}
}

// selfSigned writes a key and a certificate for the name edge into dir, and returns their paths.
func selfSigned(tb testing.TB, dir string) (key, certificate string) {
	tb.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		tb.Fatal(err)
	}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "edge"}, DNSNames: []string{"edge"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour)}
	signed, signErr := x509.CreateCertificate(rand.Reader, template, template, public, private)
	encoded, encodeErr := x509.MarshalPKCS8PrivateKey(private)
	key, certificate = filepath.Join(dir, "key.pem"), filepath.Join(dir, "certificate.pem")
	if err := errors.Join(signErr, encodeErr,
		os.WriteFile(key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: encoded}), 0o600),
		os.WriteFile(certificate, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: signed}), 0o600),
	); err != nil {
		tb.Fatal(err)
	}
	return key, certificate
}

// wireguardGo builds the wireguard-go binary once, from the module version that SerialSpan uses, and returns its
// path.
var wireguardGo = sync.OnceValues(func() (string, error) {
	out, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		return "", fmt.Errorf("build wireguard-go: %w", err)
	}
	root := filepath.Dir(strings.TrimSpace(string(out)))
	program := filepath.Join(root, "bin", "wireguard-go")
	build := exec.Command("go", "build", "-o", program, "golang.zx2c4.com/wireguard")
	build.Dir, build.Env = root, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build wireguard-go: %w: %s", err, out)
	}
	return program, nil
})

// wireguard connects two hosts with wireguard-go and returns the PIDs of both processes. Each host gets a TUN
// device with the given name and its address from inside. more holds extra configuration lines for each peer.
func wireguard(tb testing.TB, device string, hosts [2]*lab.Host, inside [2]netip.Prefix, more ...string) []int {
	tb.Helper()
	program, err := wireguardGo()
	if err != nil {
		tb.Fatal(err)
	}

	var keys [2]*ecdh.PrivateKey
	var pids []int
	for i := range keys {
		if keys[i], err = ecdh.X25519().GenerateKey(rand.Reader); err != nil {
			tb.Fatal(err)
		}
		// wireguard-go's control socket has a fixed path, so each process needs a private /run. It can mount one,
		// because `ip netns exec` creates a new mount namespace.
		pids = append(pids, lab.Run(tb, hosts[i], "sh", "-c",
			`mount -t tmpfs none /run && mkdir -p /run/wireguard && WG_PROCESS_FOREGROUND=1 exec "$0" -f "$1"`, program, device).PID)
	}

	for i, host := range hosts {
		peer := 1 - i
		endpoint := netip.AddrPortFrom(cmp.Or(hosts[peer].Outside, hosts[peer].Addr), wireguardPort)
		wants := fmt.Sprintf("set=1\nprivate_key=%s\nlisten_port=%d\npublic_key=%s\nendpoint=%s\nallowed_ip=%s\n%s\n",
			hex.EncodeToString(keys[i].Bytes()), wireguardPort, hex.EncodeToString(keys[peer].PublicKey().Bytes()),
			endpoint, netip.PrefixFrom(inside[peer].Addr(), inside[peer].Addr().BitLen()), strings.Join(more, ""))
		socket := fmt.Sprintf("/proc/%d/root/run/wireguard/%s.sock", pids[i], device)
		wait.For(tb, "wireguard-go", func() error { return configure(socket, wants) })

		for _, args := range [][]string{
			{"address", "add", inside[i].String(), "dev", device},
			{"link", "set", device, "up"},
		} {
			if out, err := host.Command(tb.Context(), "ip", args...).CombinedOutput(); err != nil {
				tb.Fatalf("ip %s on %s: %v: %s", strings.Join(args, " "), host.Name, err, out)
			}
		}
	}
	return pids
}

// configure sends settings to wireguard-go through its control socket (see wireguard.com/xplatform).
func configure(socket, wants string) error {
	conn, err := net.DialTimeout("unix", socket, time.Second)
	if err != nil {
		return err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(wait.Limit))
	if _, err := io.WriteString(conn, wants); err != nil {
		return err
	}
	answer := make([]byte, 256)
	n, err := conn.Read(answer)
	if err == nil && strings.TrimSpace(string(answer[:n])) != "errno=0" {
		err = errors.New("wireguard-go refused: " + string(answer[:n]))
	}
	return err
}
