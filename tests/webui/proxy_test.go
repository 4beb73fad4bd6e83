package webui

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/base64"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"
	"go.yaml.in/yaml/v3"
	"golang.org/x/crypto/bcrypt"

	"github.com/serialspan/serialspan/tests/internal/daemons"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/manual"
	"github.com/serialspan/serialspan/tests/wait"
)

const (
	proxiedURL    = "https://cloud.example.net/serial"
	proxyPassword = "the proxy's password"
)

// TestPageBehindProxy uses the web UI through the nginx and Caddy examples of docs/web-ui.md.
func TestPageBehindProxy(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "nginx", "caddy")
	examples := map[string]string{}
	for _, b := range manual.Parse(manual.WebUIPage, manual.Sections(t, manual.WebUIPage)["Behind a reverse proxy"]).Blocks {
		examples[b.Label] = b.Text
	}

	for proxy, start := range map[string]func(*testing.T, *lab.Host, string){"nginx": startNginxWithUser, "caddyfile": startCaddy} {
		for _, key := range []string{"hosts", "proxies"} {
			t.Run(proxy+" with "+key, func(t *testing.T) {
				var config struct{ HTTP lab.Settings }
				if err := yaml.Unmarshal([]byte(examples["yaml config"]), &config); err != nil {
					t.Fatal(err)
				}
				if key == "proxies" { // proxies replaces both the host name check and the read token
					delete(config.HTTP, "hosts")
					config.HTTP["proxies"], config.HTTP["token_file"] = []string{"127.0.0.1"}, "http.token"
				}

				host := lab.NewNetwork(t, "server").Host("server")
				agent := lab.StartAgent(t, host, "server", lab.NewSecret(t), lab.Settings{"http": config.HTTP})
				start(t, host, examples[proxy])
				user := newProxyUser(t, agent)
				user.checkPages(t)
				user.checkStreams(t)
			})
		}
	}
}

func startNginxWithUser(t *testing.T, host *lab.Host, example string) {
	users := lab.WriteTemp(t, "alice:{PLAIN}"+proxyPassword+"\n")
	daemons.StartNginx(t, host, strings.ReplaceAll(example, "/etc/nginx/serialspan.users", users))
}

// startCaddy runs an example with a certificate from Caddy's own authority, which it does not install.
func startCaddy(t *testing.T, host *lab.Host, example string) {
	// The hash from "caddy hash-password" has the same format, but takes seconds to check.
	hash, err := bcrypt.GenerateFromPassword([]byte(proxyPassword), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	const options = "{\nadmin off\nlocal_certs\nskip_install_trust\n}\n"
	file, dir := lab.WriteTemp(t, options+strings.ReplaceAll(example, "PASSWORD-HASH", string(hash))), t.TempDir()
	lab.Run(t, host, "env", "XDG_DATA_HOME="+dir, "XDG_CONFIG_HOME="+dir, "caddy", "run", "--adapter", "caddyfile", "--config", file)
}

// proxyUser makes a browser's requests to the proxy on an agent's host.
type proxyUser struct {
	client     *http.Client
	agent      *lab.Agent
	adminToken string
}

// newProxyUser waits until both the agent and the proxy are listening.
func newProxyUser(t *testing.T, agent *lab.Agent) proxyUser {
	dial := func(address string) (conn net.Conn, err error) {
		err = agent.Host().Do(func() (err error) { conn, err = net.Dial("tcp", address); return err })
		return conn, err
	}
	client := &http.Client{Transport: &http.Transport{
		DialContext: func(_ context.Context, _, address string) (net.Conn, error) {
			return dial(strings.Replace(address, "cloud.example.net", "127.0.0.1", 1))
		},
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
	}}
	t.Cleanup(client.CloseIdleConnections)

	agent.WaitControl()
	for _, url := range []string{"http://127.0.0.1:9646/livez", proxiedURL} {
		wait.For(t, url, func() error {
			response, err := client.Get(url)
			if err != nil {
				return err
			}
			return response.Body.Close()
		})
	}

	token, err := os.ReadFile(filepath.Join(agent.Dir, "admin.token"))
	if err != nil {
		t.Fatal(err)
	}
	return proxyUser{client, agent, strings.TrimSpace(string(token))}
}

// proxyLogin returns a basic auth header for the password, or an empty header if password is empty.
func proxyLogin(password string) http.Header {
	if password == "" {
		return http.Header{}
	}
	return http.Header{"Authorization": {"Basic " + base64.StdEncoding.EncodeToString([]byte("alice:"+password))}}
}

// request fails the test unless the response has the wanted status.
func (u proxyUser) request(t *testing.T, method, path string, header http.Header, want int) *http.Response {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
	t.Cleanup(cancel)
	request, err := http.NewRequestWithContext(ctx, method, proxiedURL+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Header = header
	response, err := u.client.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { response.Body.Close() })
	if response.StatusCode != want {
		t.Fatalf("%s %s: %s, want %d", method, request.URL, response.Status, want)
	}
	return response
}

func (u proxyUser) checkPages(t *testing.T) {
	for _, path := range []string{"", "/", "/live", "/metrics", "/monitor", "/admin/sign-in"} {
		u.request(t, "GET", path, proxyLogin(""), http.StatusUnauthorized)
	}
	u.request(t, "GET", "/", proxyLogin("a typo"), http.StatusUnauthorized)

	header := proxyLogin(proxyPassword)
	page := u.request(t, "GET", "", header, http.StatusOK)
	if url := page.Request.URL.String(); url != proxiedURL+"/" {
		t.Errorf("page URL = %s, want %s/ so that relative links work", url, proxiedURL)
	}
	if text, err := io.ReadAll(page.Body); err != nil || !strings.Contains(string(text), `src="page.js"`) {
		t.Errorf("the page does not load its script: %v\n%s", err, text)
	}
	u.request(t, "GET", "/page.js", header, http.StatusOK)
	u.request(t, "POST", "/admin/sign-in", header, http.StatusForbidden)
	header = header.Clone()
	header.Set("Serialspan-Admin-Token", u.adminToken)
	u.request(t, "POST", "/admin/sign-in", header, http.StatusNoContent)
}

// checkStreams publishes a device while the event stream is open, and watches it in the serial monitor.
func (u proxyUser) checkStreams(t *testing.T) {
	events := bufio.NewScanner(u.request(t, "GET", "/live", proxyLogin(proxyPassword), http.StatusOK).Body)
	device := lab.NewTTY(t)
	u.agent.MustRun("publish", device.Path, "--name", "boiler")
	for !strings.Contains(events.Text(), "boiler") {
		if !events.Scan() {
			t.Fatalf("no event names the new device: %v", events.Err())
		}
	}
	u.agent.WaitDevice("boiler")

	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
	defer cancel()
	conn, _, err := websocket.Dial(ctx, proxiedURL+"/monitor", &websocket.DialOptions{HTTPClient: u.client, HTTPHeader: proxyLogin(proxyPassword)})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.CloseNow()
	if err := wsjson.Write(ctx, conn, map[string]string{"token": u.adminToken, "device": "boiler"}); err != nil {
		t.Fatal(err)
	}
	if _, message, err := conn.Read(ctx); err != nil || !strings.Contains(string(message), `"watching"`) {
		t.Errorf("the monitor's first message = %s, %v; want it to contain watching", message, err)
	}
}
