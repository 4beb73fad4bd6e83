package settings_test

import (
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/settings"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

// declaringHost is an agent's Settings, with a state directory that survives restarts.
type declaringHost struct {
	*settings.Settings
	t      *testing.T
	dir    string
	config configs.Config
	file   state.AnyFile
	policy profile.Policy // what the publisher has
}

func newDeclaringHost(t *testing.T, yaml string) *declaringHost {
	h := &declaringHost{t: t, dir: t.TempDir()}
	path := filepath.Join(t.TempDir(), configs.FileName)
	err := os.WriteFile(path, []byte(yaml), 0o600)
	if err == nil {
		h.config, err = configs.Load(path)
	}
	if err != nil {
		t.Fatal(err)
	}
	h.start(true)
	t.Cleanup(func() { h.file.Close() })
	return h
}

// start restarts the agent. isNew says that it has never published a stick. damaged lists state files to overwrite first.
func (h *declaringHost) start(isNew bool, damaged ...string) {
	h.t.Helper()
	if h.file != nil {
		h.file.Close()
	}
	for _, name := range damaged {
		if err := os.WriteFile(filepath.Join(h.dir, name), []byte("{\"ver"), 0o600); err != nil {
			h.t.Fatal(err)
		}
	}

	s, err := settings.New(settings.Config{Start: h.config, Logger: slog.New(slog.DiscardHandler), OnPolicy: func(p profile.Policy) { h.policy = p }})
	if err != nil {
		h.t.Fatal(err)
	}
	s.OpenState(h.dir, false)
	h.Settings, h.file = s, s.OpenDeclared(h.dir, isNew)
	h.policy = s.Policy()
}

// declare sends rules, by device name.
func (h *declaringHost) declare(rules map[string]string) {
	h.t.Helper()
	var request client.DeclareRequest
	for _, name := range slices.Sorted(maps.Keys(rules)) {
		request.Devices = append(request.Devices, client.Declaration{Name: name, Source: "object " + name, Rule: []byte(rules[name])})
	}
	if err := h.Declare(request); err != nil {
		h.t.Fatal(err)
	}
}

// admits reports whether a member may open a known stick in a USB port.
func (h *declaringHost) admits(port string, member identity.NodeID) bool {
	for _, r := range h.policy.Rules {
		if r.Match.Port == port {
			return !r.IsWithheld && r.Allows(member)
		}
	}
	return h.policy.Publish != profile.PublishListed
}

func (h *declaringHost) wantProblems(when, want string) {
	h.t.Helper()
	var all []string
	for _, p := range h.Problems() {
		if p.Code == problem.ConfigDeclaredInvalid || p.Code == problem.ConfigDeclaredAwaited {
			all = append(all, string(p.Code)+" "+p.Object)
		}
	}
	if got := strings.Join(all, ", "); got != want {
		h.t.Errorf("%s: got the problems %q, want %q", when, got, want)
	}
}

// Whatever happens to the declarations and the agent, a port is never open to a member that its last valid declaration refused.
func TestDeclarationsKeepRestrictions(t *testing.T) {
	server, stranger := identity.NodeID{1}, identity.NodeID{2}
	for seed := range uint64(8) {
		random, h := rand.New(rand.NewPCG(seed, 0)), newDeclaringHost(t, "{}")
		objects, isRestricted := map[string]string{}, map[string]bool{}
		var steps []string

		for range 40 {
			n := random.IntN(2)
			name, port := fmt.Sprint("device", n), fmt.Sprintf("%d-%d", n+1, 1+random.IntN(2))
			step := []string{"restrict", "open", "invalid edit", "delete", "restart", "damage"}[random.IntN(6)]
			steps = append(steps, step+" "+port)

			switch step {
			case "restrict":
				objects[name], isRestricted[port] = fmt.Sprintf(`{"match": {"port": %q}, "allow": [%q]}`, port, server), true
			case "open":
				objects[name], isRestricted[port] = fmt.Sprintf(`{"match": {"port": %q}}`, port), false
			case "invalid edit":
				objects[name] = fmt.Sprintf(`{"match": {"port": %q}, "line": "fast"}`, port)
			case "delete":
				delete(objects, name)
			case "restart":
				h.start(false)
			case "damage":
				h.start(false, "declared.json")
			}
			if step != "restart" && step != "damage" {
				h.declare(objects)
			}

			for port := range isRestricted {
				if isRestricted[port] && h.admits(port, stranger) {
					t.Fatalf("seed %d: port %s is open to a stranger after %v", seed, port, steps)
				}
			}
			if (step == "restrict" && !h.admits(port, server)) || (step == "open" && !h.admits(port, stranger)) {
				t.Fatalf("seed %d: port %s refuses a member that its declaration allows, after %v", seed, port, steps)
			}
		}
	}
}

func TestInvalidDeclaration(t *testing.T) {
	h := newDeclaringHost(t, "devices: {rules: [{match: {port: 9-9}, name: own}]}")
	wantRules := func(when, want string) {
		t.Helper()
		var all []string
		for _, r := range h.policy.Rules {
			all = append(all, strings.TrimSpace(r.Name+" "+r.Match.Port))
		}
		if got := strings.Join(all, ", "); got != want {
			t.Errorf("%s: got the rules %q, want %q", when, got, want)
		}
	}

	h.declare(map[string]string{"a": `{"match": {"port": "1-1"}}`})
	h.declare(map[string]string{
		"a": `{"match": {"port": "1-2"}, "line": "fast"}`,
		"b": `{"match": {"port": "1-3"}}`,
		"c": `{"match": {"port": "1-3"}}`,
		"d": `{"match": {"port": "1-4"}, "profile": "missing", "allow": ["none"]}`,
	})
	h.wantProblems("invalid list", "config-declared-invalid object a.line, config-declared-invalid object d.profile, config-declared-invalid object c")
	wantRules("invalid list", "own 9-9, a 1-1, b 1-3, 1-4")

	h.start(false)
	wantRules("restart", "own 9-9, a 1-1, b 1-3, 1-4")

	h.declare(map[string]string{"d": `{"match": {"port": "1-4"}}`})
	h.declare(nil)
	h.wantProblems("no declarations", "")
	wantRules("restriction removed, and then the object", "own 9-9")
}

// A host waits for its declarations only if it has lost them.
func TestAwaitDeclared(t *testing.T) {
	for name, test := range map[string]struct {
		variable  string
		prepare   func(*declaringHost)
		wantWaits bool
	}{
		"new host":                 {"true", func(h *declaringHost) { h.start(true) }, true},
		"restart before a list":    {"true", func(h *declaringHost) { h.start(true); h.start(false) }, true},
		"both copies damaged":      {"", func(h *declaringHost) { h.start(false, "declared.json", "declared.json.copy"); h.start(false) }, true},
		"new host, no variable":    {"", func(h *declaringHost) { h.start(true) }, false},
		"upgraded host":            {"true", func(h *declaringHost) { h.start(false) }, false},
		"restart after empty list": {"true", func(h *declaringHost) { h.start(true); h.declare(nil); h.start(true) }, false},
		"variable removed":         {"true", func(h *declaringHost) { h.start(true); h.t.Setenv("SERIALSPAN_AWAIT_DECLARED", ""); h.start(true) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			h := newDeclaringHost(t, "{}")
			t.Setenv("SERIALSPAN_AWAIT_DECLARED", test.variable)
			test.prepare(h)

			if waits := !h.admits("1-1", identity.NodeID{1}); waits != test.wantWaits {
				t.Errorf("the host withholds a known stick: got %v, want %v", waits, test.wantWaits)
			}
			h.wantProblems("at the start", map[bool]string{true: "config-declared-awaited declared devices"}[test.wantWaits])

			h.declare(nil)
			h.wantProblems("after a list", "")
			if !h.admits("1-1", identity.NodeID{1}) {
				t.Error("the host still withholds a known stick after it has received a list")
			}
		})
	}

	t.Setenv("SERIALSPAN_AWAIT_DECLARED", "maybe")
	if _, err := settings.New(settings.Config{}); err == nil {
		t.Error("the agent starts with SERIALSPAN_AWAIT_DECLARED=maybe, want an error")
	}
}
