package web_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control/controltest"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/web"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

const repairToken = "the-admin-token-of-the-test"

// repairAgent records the calls of its control API, and its events.
type repairAgent struct {
	controltest.Agent
	isStarting bool
	mu         sync.Mutex
	done       []string
}

func (a *repairAgent) Nodes() []client.Node {
	return append(a.Agent.Nodes(),
		client.Node{ID: controltest.ID(3), State: client.NodeDead}, client.Node{ID: controltest.ID(4), State: client.NodeDead},
		client.Node{ID: controltest.ID(5), State: client.NodeDead, HeardBy: "garage"}, client.Node{ID: controltest.ID(6), State: client.NodeSilent})
}

func (a *repairAgent) IsStarting() bool                { return a.isStarting }
func (a *repairAgent) FormerIdentity() identity.NodeID { return controltest.ID(4) }
func (a *repairAgent) RecordRepair(_, _, _ string)     { a.record("event") }

func (a *repairAgent) IsHeardByPeers(_ context.Context, node identity.NodeID) bool {
	return node == controltest.ID(8)
}

// record appends entries to the call log, and returns the whole log.
func (a *repairAgent) record(what ...string) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.done = append(a.done, what...)
	return strings.Join(a.done, ", ")
}

// serve starts the web UI with a fake control API, on which every request succeeds except restart.
func (a *repairAgent) serve(t *testing.T, config web.Config) (address string) {
	a.AddDevice(client.Device{Device: registry.Device{Name: "lock", Hardware: registry.Hardware{Serial: "A1"}}, NodeID: controltest.ID(2)})
	a.AddDevice(client.Device{Device: registry.Device{Name: "old"}, NodeID: controltest.ID(7)})
	a.AddDevice(client.Device{Device: registry.Device{Name: "far"}, NodeID: controltest.ID(8)})

	config.Agent, config.ControlSocket = a, filepath.Join(t.TempDir(), "s")
	listener, err := net.Listen("unix", config.ControlSocket)
	if err != nil {
		t.Fatal(err)
	}
	control := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var signal client.SignalRequest
		_ = json.NewDecoder(r.Body).Decode(&signal) // other calls have no body
		a.record(strings.TrimSpace(fmt.Sprint(r.URL.Path, " ", r.FormValue("name"), r.FormValue("node"), signal.Device, " ", strings.Join(signal.Words, " "))))
		if r.URL.Path == "/v1/restart" {
			w.WriteHeader(http.StatusNotImplemented)
		}
		fmt.Fprintf(w, `{"api": %q, "changed": true, "stood_in": %q, "note": "a note", "notes": ["a note"]}`, client.Version, controltest.ID(1))
	})}}
	control.Start()
	t.Cleanup(control.Close)
	return serve(t, config)
}

// postAdmin posts to an admin route, and returns the status and body. If the request fails, it returns 0 and the
// error text.
func postAdmin(ctx context.Context, address, route, body string, header http.Header) (status int, text string) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+address+"/admin/"+route, strings.NewReader(body))
	if err != nil {
		return 0, err.Error()
	}
	r.Close, r.Header = true, header
	response, err := browser.Do(r)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	data, _ := io.ReadAll(response.Body)
	return response.StatusCode, string(data)
}

func repairBody(node byte, more string) string {
	return fmt.Sprintf(`{"node": %q, "device": "lock", "hardware": {"serial": "A1"}%s}`, controltest.ID(node), more)
}

func TestRepairsNeedAdminToken(t *testing.T) {
	const key, metricsToken = "Serialspan-Admin-Token", "0123456789abcdef"
	on, guarded := web.Config{AdminToken: repairToken}, web.Config{AdminToken: repairToken, Token: metricsToken}
	var requests sync.WaitGroup // run in parallel, because each rejection takes a second
	defer requests.Wait()

	for _, test := range []struct {
		name   string
		config web.Config
		header http.Header
		want   int
	}{
		{"loopback", on, http.Header{}, 403},
		{"a wrong token", on, http.Header{key: {repairToken + "x"}}, 403},
		{"a trusted proxy", web.Config{AdminToken: repairToken, Proxies: []netip.Addr{netip.MustParseAddr("127.0.0.1")}}, http.Header{}, 403},
		{"the metrics token", guarded, http.Header{"Authorization": {"Bearer " + metricsToken}, key: {metricsToken}}, 403},
		{"no right to read", guarded, http.Header{key: {repairToken}}, 401},
		{"another site", on, http.Header{key: {repairToken}, "Sec-Fetch-Site": {"cross-site"}}, 403},
		{"sign-in off", web.Config{}, http.Header{key: {""}}, 403},
	} {
		agent := &repairAgent{}
		address := agent.serve(t, test.config)
		for route, node := range map[string]byte{"sign-in": 1, "host-report?node=garage": 1, "accept": 2, "accept-board": 1, "remove-node": 3, "preview-removal": 3, "replug": 2} {
			requests.Go(func() {
				if status, text := postAdmin(t.Context(), address, route, repairBody(node, ""), test.header); status != test.want || agent.record() != "" {
					t.Errorf("%s with %s: got %d %s and the calls %q, want %d and no calls", route, test.name, status, text, agent.record(), test.want)
				}
			})
		}
	}
}

func TestRepairTargets(t *testing.T) {
	const shown = `, "preview": ["a note"]`
	owner := controltest.ID(2).String()
	for _, test := range []struct{ name, route, body, wantDone, wantText string }{
		{"by name", "accept", repairBody(2, ""), "/v1/accept lock@" + owner + ", event", "accepted"},
		{"by labels", "accept", repairBody(2, `, "query": "kind=zwave"`), "/v1/accept kind=zwave@" + owner + ", event", "accepted"},
		{"a swapped stick", "accept", repairBody(2, `, "hardware": {"serial": "B2"}`), "", "has changed"},
		{"restart refused", "accept-board", repairBody(1, ""), "/v1/board/accept, event, /v1/restart", "restart the agent"},
		{"a different identity", "accept-board", repairBody(2, ""), "", "has changed"},
		{"offline", "remove-node", repairBody(3, shown), "/v1/nodes/preview-removal, /v1/nodes/remove " + controltest.ID(3).String() + ", event", "a note"},
		{"another effect", "remove-node", repairBody(3, `, "preview": ["an earlier note"]`), "/v1/nodes/preview-removal", "has changed"},
		{"preview", "preview-removal", repairBody(3, ""), "/v1/nodes/preview-removal", "a note"},
		{"online", "preview-removal", repairBody(2, ""), "", "only offline"},
		{"starting", "remove-node", repairBody(3, ""), "", "only offline"},
		{"only in the registry", "remove-node", repairBody(7, shown), "/v1/nodes/preview-removal, /v1/nodes/remove " + controltest.ID(7).String() + ", event", "a note"},
		{"starting", "remove-node", repairBody(7, ""), "", "only offline"},
		{"only in the registry, but heard", "remove-node", repairBody(8, ""), "", "only offline"},
		{"unknown", "remove-node", repairBody(9, ""), "", "only offline"},
		{"online", "remove-node", repairBody(2, ""), "", "only offline"},
		{"the former identity", "remove-node", repairBody(4, ""), "", "only offline"},
		{"heard by a member", "remove-node", repairBody(5, ""), "", "only offline"},
		{"briefly silent", "remove-node", repairBody(6, ""), "", "only offline"},
		{"a name", "remove-node", `{"node": "garage"}`, "", "invalid"},
		{"no other signal", "replug", repairBody(2, `, "words": ["dtr=off"]`), "/v1/signal lock@" + owner + " reset=replug, event", "a note"},
		{"a different owner", "replug", repairBody(1, ""), "", "has changed"},
		{"too large", "replug", repairBody(2, strings.Repeat(" ", 9000)), "", "invalid"},
	} {
		agent := &repairAgent{isStarting: test.name == "starting"}
		address := agent.serve(t, web.Config{AdminToken: repairToken})

		status, text := postAdmin(t.Context(), address, test.route, test.body, http.Header{"Serialspan-Admin-Token": {repairToken}})
		isSuccess := test.wantDone != "" && test.wantText != "has changed"
		if done := agent.record(); done != test.wantDone || (status == 200) != isSuccess || !strings.Contains(text, test.wantText) {
			t.Errorf("%s, %s: got %d %s and the calls %q, want the text %q and the calls %q", test.route, test.name, status, text, done, test.wantText, test.wantDone)
		}
	}
}

// The web UI offers a command or a rule for an unpublished port only if it would publish this port and no other.
func TestUnpublishedPorts(t *testing.T) {
	stick := func(port, serial string) profile.Candidate {
		return profile.Candidate{Path: "/dev/tty" + port, Hardware: registry.Hardware{VID: "0403", PID: "6001", Serial: serial, Port: port}}
	}
	agent := &controltest.Agent{Serial: []client.SerialPort{
		{Candidate: stick("1-1", "K7Q2M9XA"), Why: "unknown", Next: "publish it"},
		{Candidate: stick("1-2", "T7W2I9N0"), Why: "twin", Next: "publish it", By: "a.yaml:3: devices.publish"},
		{Candidate: stick("1-3", "T7W2I9N0"), Device: "published"},
		{Candidate: stick("1-4", ""), Why: "by command", Next: "publish it", By: client.ByCommand},
		{Candidate: profile.Candidate{Path: "/dev/ttyS0", Skip: "console"}, Why: "console", Next: "free it"},
		{Candidate: profile.Candidate{Path: "/dev/ttyS1", Skip: "no hardware"}, Why: "placeholder"},
	}}

	next := follow(t, serve(t, web.Config{Agent: agent}), "")
	name, data := next()
	for name != "ports" {
		name, data = next()
	}

	var have []struct{ Why, Argument, Match string }
	want := []struct{ Why, Argument, Match string }{
		{"unknown", "/dev/tty1-1", `{vid: "0403", pid: "6001", serial: "K7Q2M9XA"}`},
		{"twin", "/dev/tty1-2", `{vid: "0403", pid: "6001", port: "1-2"}`},
		{"by command", "/dev/tty1-4", ""}, {"console", "", ""},
	}
	if err := json.Unmarshal([]byte(data), &have); err != nil || !slices.Equal(have, want) {
		t.Errorf("the ports are %s (decode error: %v), want %+v", data, err, want)
	}
}
