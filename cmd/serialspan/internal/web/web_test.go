package web_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control/controltest"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/web"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/wait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var browser = &http.Client{Timeout: wait.Limit}

// serve runs the web server until the test ends, and returns its address.
func serve(t *testing.T, config web.Config) string {
	t.Helper()
	if config.Agent == nil {
		config.Agent = &controltest.Agent{}
	}
	config.Listen = "127.0.0.1:0"
	listening := make(chan net.Addr, 1)
	config.OnListening = func(a net.Addr) { listening <- a }
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- web.Run(ctx, config) }()
	t.Cleanup(func() {
		cancel()
		if err := wait.Receive(t, "the goroutine to end", ended); err != nil {
			t.Error(err)
		}
	})
	return wait.Receive(t, "the listener", listening).String()
}

// ask sends a request with headers "Name: value", and returns the status and the body.
func ask(t *testing.T, address, path string, headers ...string) (status int, body string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+address+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Close = true
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Set(name, value)
		if name == "Host" {
			r.Host = value
		}
	}

	answer, err := browser.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	data, err := io.ReadAll(answer.Body)
	if err != nil {
		t.Fatal(err)
	}
	return answer.StatusCode, string(data)
}

// TestAccessControl: requests with a foreign host name, from another web site or without the token are
// refused.
func TestAccessControl(t *testing.T) {
	const token = "0123456789abcdef"
	local := web.Config{Hosts: []string{"garage"}}
	guarded := web.Config{Token: token}
	proxied := web.Config{Proxies: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}

	for _, test := range []struct {
		name    string
		config  web.Config
		headers []string
		want    int
	}{
		{"on the machine", local, nil, 200},
		{"by its name", local, []string{"Host: Garage:9646"}, 200},
		{"by an IPv6 address", local, []string{"Host: [::1]:9646"}, 200},
		{"a foreign name that leads here", local, []string{"Host: evil.example"}, 403},
		{"the script of another site", local, []string{"Sec-Fetch-Site: cross-site", "Sec-Fetch-Mode: no-cors"}, 403},
		{"a link on another site", local, []string{"Sec-Fetch-Site: cross-site", "Sec-Fetch-Mode: navigate"}, 200},
		{"without the token", guarded, nil, 401},
		{"with another token", guarded, []string{"Authorization: Bearer " + token + "0"}, 401},
		{"with an empty one", guarded, []string{"Authorization: Bearer "}, 401},
		{"a program with the token", guarded, []string{"Authorization: Bearer " + token}, 200},
		{"a browser with the token", guarded, []string{"Authorization: Basic YW55OjAxMjM0NTY3ODlhYmNkZWY="}, 200},
		{"past the proxy", proxied, nil, 403},
		{"the proxy", web.Config{Proxies: []netip.Addr{netip.MustParseAddr("127.0.0.1")}}, []string{"Host: home.example"}, 200},
		{"the proxy of a page with a token", web.Config{Token: token, Proxies: []netip.Addr{netip.MustParseAddr("127.0.0.1")}}, nil, 200},
	} {
		address := serve(t, test.config)
		if have, body := ask(t, address, "/metrics", test.headers...); have != test.want {
			t.Errorf("%s: /metrics returned %d, want %d: %s", test.name, have, test.want, body)
		}
		if have, _ := ask(t, address, "/livez", test.headers...); have != 200 {
			t.Errorf("%s: /livez returned %d, want 200", test.name, have)
		}
	}
}

func TestReady(t *testing.T) {
	for want, why := range map[int]error{200: nil, 503: errors.New("attachments are being set up")} {
		address := serve(t, web.Config{Agent: &controltest.Agent{NotReady: why}})
		if have, _ := ask(t, address, "/readyz"); have != want {
			t.Errorf("ready: %d, want %d", have, want)
		}
		if have, _ := ask(t, address, "/livez"); have != 200 {
			t.Errorf("/livez returned %d, want 200", have)
		}
	}
}

// The metrics parse as Prometheus text and have the expected values, even if a label contains invalid UTF-8.
func TestMetrics(t *testing.T) {
	agent := &controltest.Agent{}
	agent.AddDevice(client.Device{Device: registry.Device{Name: "zwave", State: client.DeviceInUse, Silent: "it hangs"}, NodeID: controltest.ID(1)})
	agent.AddDevice(client.Device{Device: registry.Device{Name: "elsewhere"}, NodeID: controltest.ID(2)})
	for range 2 {
		if _, err := agent.Attach(t.Context(), client.AttachmentSpec{Device: "x", PTY: client.File{Link: "/run/\xff\n\"x"}}); err != nil {
			t.Fatal(err)
		}
	}

	status, body := ask(t, serve(t, web.Config{Agent: agent}), "/metrics")
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(strings.NewReader(body))
	if status != 200 || err != nil {
		t.Fatalf("/metrics returned status %d with parse error %v, want 200 and none: %s", status, err, body)
	}

	for _, want := range []string{
		`serialspan_device_up{device="zwave"} 1`, `serialspan_device_silent{device="zwave"} 1`,
		`serialspan_device_received_bytes_total{device="zwave"} 3456`, `serialspan_device_gaps_total{device="zwave"} 1`,
		`serialspan_nodes{state="alive"} 2`, `serialspan_nodes{state="dead"} 0`, `serialspan_paths{path="direct"} 1`, `serialspan_junk_datagrams_total 7`,
		`serialspan_info{node="server",version="1.2.3"} 1`, `serialspan_problems 0`, `serialspan_attachment_up{attachment="/run/\\xff\\n\"x",device="x"} 1`,
	} {
		if !strings.Contains(body, want+"\n") {
			t.Errorf("%s is missing in\n%s", want, body)
		}
	}
	if strings.Contains(body, `{device="elsewhere"}`) || families["process_resident_memory_bytes"] == nil {
		t.Errorf("want process metrics and no local series for the remote device, got:\n%s", body)
	}
}

// The server limits header size, request time and connections per client, so that one client cannot lock out
// others.
func TestAbuse(t *testing.T) {
	address := serve(t, web.Config{})
	dial := func() net.Conn {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		conn.SetDeadline(time.Now().Add(wait.Limit))
		return conn
	}

	large := dial()
	go fmt.Fprintf(large, "GET /metrics HTTP/1.1\r\nHost: localhost\r\nX: %s\r\n\r\n", strings.Repeat("x", 1<<20))
	if answer, err := http.ReadResponse(bufio.NewReader(large), nil); err == nil && answer.StatusCode != http.StatusRequestHeaderFieldsTooLarge {
		t.Errorf("an oversized request got status %d, want 431", answer.StatusCode)
	}

	slow := dial()
	fmt.Fprint(slow, "GET / HTTP/1.1\r\n")
	began := time.Now()
	if _, err := io.ReadAll(slow); err != nil || time.Since(began) > 15*time.Second {
		t.Errorf("a slow request ended with %v after %v, want it closed within 15s", err, time.Since(began))
	}

	for range 127 {
		dial()
	}
	if status, _ := ask(t, address, "/livez"); status != 200 {
		t.Errorf("/livez with 127 other connections returned %d, want 200", status)
	}
	for range 4 { // allow a margin, since the previous request's connection may still be counted
		dial()
	}
	if _, err := dial().Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("read on a connection beyond the limit of 128 returned %v, want it closed", err)
	}
}

// follow opens the server-sent event stream, and returns a function that reads the next event.
func follow(t *testing.T, address, query string) (next func() (name, data string)) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+address+"/live"+query, nil)
	if err != nil {
		t.Fatal(err)
	}

	transport := &http.Transport{}
	t.Cleanup(transport.CloseIdleConnections)
	answer, err := transport.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	wait.CloseIfHung(t, "the stream", answer.Body)
	t.Cleanup(func() { answer.Body.Close() })
	if kind := answer.Header.Get("Content-Type"); answer.StatusCode != http.StatusOK || kind != "text/event-stream" {
		t.Fatalf("/live returned %s with type %q, want 200 and text/event-stream", answer.Status, kind)
	}

	lines := bufio.NewScanner(answer.Body)
	lines.Buffer(nil, 1<<20)
	return func() (name, data string) {
		for lines.Scan() {
			if text, ok := strings.CutPrefix(lines.Text(), "event: "); ok {
				name = text
			}
			if text, ok := strings.CutPrefix(lines.Text(), "data: "); ok {
				return name, text
			}
		}
		t.Fatalf("stream has ended: %v", lines.Err())
		return "", ""
	}
}

// The event stream sends the full state first, and then changes. Newlines in a product name cannot inject events.
func TestLive(t *testing.T) {
	agent := &controltest.Agent{}
	address := serve(t, web.Config{Agent: agent})
	next := follow(t, address, "")
	want := func(name, text string) {
		t.Helper()
		for {
			if have, data := next(); have == name && strings.Contains(data, text) {
				return
			}
		}
	}

	want("about", `"node":"server"`)
	want("events", "garage-zwave was unplugged")
	agent.AddDevice(client.Device{Device: registry.Device{Name: "zwave", Product: "\n\nevent: about\ndata: </script>\x00\u202e\u009b"}, NodeID: controltest.ID(1)})
	want("devices", `"product":"\n\nevent: about\ndata: \u003c/script\u003e\u0000??"`)

	next = follow(t, address, "?device=zwave")
	want("device", `"device":"zwave"`)
	next = follow(t, address, "?device=gone")
	want("device", `"error"`)
	if status, _ := ask(t, address, "/live?device="+strings.Repeat("x", 300)); status != http.StatusBadRequest {
		t.Errorf("an overlong device name got status %d, want 400", status)
	}
}

// Updates reach 100 open pages without the agent being polled separately for each page.
func TestManyPages(t *testing.T) {
	agent := &controltest.Agent{}
	address := serve(t, web.Config{Agent: agent})
	var pages []func() (string, string)
	for range 100 {
		pages = append(pages, follow(t, address, ""))
	}
	agent.AddDevice(client.Device{Device: registry.Device{Name: "new"}, NodeID: controltest.ID(1)})
	for _, next := range pages {
		for name, data := next(); name != "devices" || !strings.Contains(data, `"new"`); name, data = next() {
		}
	}
	if looks := agent.Reported(); looks > 30 {
		t.Errorf("the agent was polled %d times for 100 pages, want at most 30", looks)
	}
}

// The web UI's files reference no external URLs, and their Content-Security-Policy allows only same-origin
// scripts.
func TestPage(t *testing.T) {
	address := serve(t, web.Config{})
	for path, kind := range map[string]string{"/": "text/html", "/page.js": "text/javascript", "/style.css": "text/css", "/icon.svg": "image/svg+xml"} {
		answer, err := browser.Get("http://" + address + path)
		if err != nil {
			t.Fatal(err)
		}
		data, err := io.ReadAll(answer.Body)
		answer.Body.Close()

		if err != nil || answer.StatusCode != http.StatusOK || !strings.HasPrefix(answer.Header.Get("Content-Type"), kind) {
			t.Errorf("%s: got %s with the headers %v (read error: %v), want 200 and %s", path, answer.Status, answer.Header, err, kind)
		}
		if policy := answer.Header.Get("Content-Security-Policy"); !strings.HasPrefix(policy, "default-src 'none'; script-src 'self';") || strings.Contains(policy, "unsafe") {
			t.Errorf("%s has the policy %q, want only same-origin scripts and nothing unsafe", path, policy)
		}
		for _, foreign := range regexp.MustCompile(`https?://[^"' ]+`).FindAllString(string(data), -1) {
			if !strings.HasPrefix(foreign, "http://www.w3.org/") { // XML namespace identifiers
				t.Errorf("%s references the external URL %s", path, foreign)
			}
		}
	}
}
