package client_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/wait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// agent starts a fake agent that serves handler on a UNIX socket, and returns the socket's path.
func agent(t *testing.T, handler http.HandlerFunc) string {
	t.Helper()
	socket := filepath.Join(t.TempDir(), "agent.sock")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: handler}
	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }()
	t.Cleanup(func() {
		server.Close()
		wait.Receive(t, "the server to end", served)
	})
	return socket
}

func TestCodes(t *testing.T) {
	exits := map[client.Code]int{
		client.Failed: 1, client.Invalid: 2, client.NotFound: 3, client.Busy: 4, client.Refused: 4, client.Away: 3,
		client.Ambiguous: 3, client.Kicked: 4, client.Exists: 4, client.Stopping: 1,
	}
	words := map[string]bool{}
	for code := client.Failed; code <= client.Stopping; code++ {
		text, err := json.Marshal(&client.Error{Code: code, Text: "t", Next: "n"})
		if err != nil {
			t.Fatal(err)
		}
		var back client.Error
		if err := json.Unmarshal(text, &back); err != nil || back.Code != code || !errors.Is(&back, code) {
			t.Errorf("code %d: %s decodes to %+v, %v, want the same code", code, text, back, err)
		}
		if code.ExitCode() != exits[code] || code.HTTPStatus() < 400 || words[code.String()] {
			t.Errorf("%v: exit code %d, HTTP status %d, want exit code %d, an error status and a unique name", code, code.ExitCode(), code.HTTPStatus(), exits[code])
		}
		words[code.String()] = true
	}

	var newer client.Code
	if err := newer.UnmarshalText([]byte("from-the-future")); err != nil || newer != client.Failed {
		t.Errorf("an unknown code decodes to %v, %v, want Failed", newer, err)
	}
	if client.Code(99).ExitCode() != 1 {
		t.Errorf("ExitCode of an unknown code = %d, want 1", client.Code(99).ExitCode())
	}
}

func TestAsError(t *testing.T) {
	busy := client.Errorf(client.Busy, "wait", "open %q: in use", "a")
	for _, test := range []struct {
		err  error
		want client.Error
	}{
		{busy, client.Error{Code: client.Busy, Text: `open "a": in use`, Next: "wait"}},
		{fmt.Errorf("around: %w", busy), client.Error{Code: client.Busy, Text: `open "a": in use`, Next: "wait"}},
		{fmt.Errorf("open device: %w", client.Away), client.Error{Code: client.Away, Text: "open device: away"}},
		{io.ErrUnexpectedEOF, client.Error{Code: client.Failed, Text: "unexpected EOF"}},
	} {
		if have := client.AsError(test.err); *have != test.want {
			t.Errorf("AsError(%v) = %+v, want %+v", test.err, *have, test.want)
		}
	}

	if client.AsError(nil) != nil {
		t.Error("AsError(nil) is not nil")
	}
	if have := busy.Error(); have != `open "a": in use; wait` {
		t.Errorf("Error = %q, want the text, a semicolon and the next step", have)
	}
}

func TestValues(t *testing.T) {
	for _, d := range []time.Duration{0, time.Millisecond, 90 * time.Second, 1000 * time.Hour} {
		text, err := json.Marshal(client.Seconds(d))
		var back client.Seconds
		if err == nil {
			err = json.Unmarshal(text, &back)
		}
		if err != nil || time.Duration(back) != d {
			t.Errorf("JSON %s decodes to %v, %v, want %v", text, time.Duration(back), err, d)
		}
	}
	if json.Unmarshal([]byte(`"x"`), new(client.Seconds)) == nil {
		t.Error("decoding a string as Seconds succeeded, want an error")
	}

	for _, take := range []client.Take{client.TakeNormal, client.TakePolite, client.TakeForce} {
		var back client.Take
		if text, _ := take.MarshalText(); back.UnmarshalText(text) != nil || back != take {
			t.Errorf("round trip = %v, want %v", back, take)
		}
	}

	take := client.TakeForce
	if err := take.UnmarshalText(nil); err != nil || take != client.TakeNormal {
		t.Errorf("empty text decodes to %v, %v, want TakeNormal", take, err)
	}
	if take.UnmarshalText([]byte("all")) == nil || client.Take(7).String() != "take 7" {
		t.Errorf("an unknown Take was accepted, or %q is not \"take 7\"", client.Take(7).String())
	}
}

func TestNoAgent(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, nil, 0o644); err != nil {
		t.Fatal(err)
	}

	for _, socket := range []string{filepath.Join(dir, "none"), filepath.Join(dir, "no", "dir"), file, filepath.Join(file, "x")} {
		c := client.New(client.Config{Socket: socket})
		_, callErr := c.Status(t.Context())
		_, openErr := c.OpenPort(t.Context(), "a", client.PortOptions{})
		for _, err := range []error{callErr, openErr} {
			typed, ok := errors.AsType[*client.NoAgentError](err)
			if !errors.Is(err, client.ErrNoAgent) || !ok {
				t.Errorf("%s: got %v, want a *NoAgentError that matches ErrNoAgent", socket, err)
				continue
			}
			if typed.Socket != socket {
				t.Errorf("Socket = %q, want %q", typed.Socket, socket)
			}
			if want := "no agent at " + socket + `: start it with "serialspan agent"`; err.Error() != want {
				t.Errorf("error = %q, want %q", err, want)
			}
		}
	}
}

func TestMalformedResponses(t *testing.T) {
	for _, test := range []struct {
		name, body string
		status     int
	}{
		{"not JSON", "<html>", 200}, {"error not JSON", "<html>", 500}, {"error without error", "{}", 404}, {"wrong types", `{"epoch": "x"}`, 200},
	} {
		socket := agent(t, func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(test.status)
			io.WriteString(w, test.body)
		})

		c := client.New(client.Config{Socket: socket})
		if _, err := c.Status(t.Context()); err == nil || !strings.Contains(err.Error(), "update and restart it") {
			t.Errorf("%s: Status = %v, want advice to update the agent", test.name, err)
		}
		if _, err := c.OpenPort(t.Context(), "a", client.PortOptions{}); err == nil {
			t.Errorf("%s: OpenPort succeeded, want an error", test.name)
		}
	}
}

func TestUnknownKeysIgnored(t *testing.T) {
	socket := agent(t, func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"api": "serialspan/v1", "node": "a", "colour": "blue"}`)
	})
	status, err := client.New(client.Config{Socket: socket}).Status(t.Context())
	if err != nil || status.Node != "a" {
		t.Errorf("Status = %+v, %v, want node a", status, err)
	}
}

func TestCallContext(t *testing.T) {
	asked := make(chan struct{})
	socket := agent(t, func(_ http.ResponseWriter, r *http.Request) {
		asked <- struct{}{}
		<-r.Context().Done()
	})
	c := client.New(client.Config{Socket: socket})

	for name, call := range map[string]func(context.Context) error{
		"status": func(ctx context.Context) error { _, err := c.Status(ctx); return err },
		"open":   func(ctx context.Context) error { _, err := c.OpenPort(ctx, "a", client.PortOptions{}); return err },
	} {
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			<-asked
			cancel()
		}()
		if err := call(ctx); !errors.Is(err, context.Canceled) {
			t.Errorf("%s: got %v, want context.Canceled", name, err)
		}
	}
}

func TestFindSocket(t *testing.T) {
	t.Setenv("XDG_RUNTIME_DIR", "/run/user/7")
	want := "/run/user/7/serialspan/agent.sock"
	if os.Geteuid() == 0 {
		want = "/run/serialspan/agent.sock"
	}
	if have := client.DefaultSocket(); have != want {
		t.Errorf("DefaultSocket = %q, want %q", have, want)
	}
	t.Setenv("SERIALSPAN_CONTROL_SOCKET", "/x/y.sock")
	if have := client.New(client.Config{}).Socket(); have != "/x/y.sock" {
		t.Errorf("Socket = %q, want /x/y.sock from the environment", have)
	}
}

// TestFieldsHaveKeys: every field of the API has an explicit key in snake case, so that renaming a
// field does not change the API.
func TestFieldsHaveKeys(t *testing.T) {
	for _, v := range []any{
		client.Status{}, client.Node{}, client.Pong{}, registry.Hardware{}, client.Device{}, client.Resolution{}, client.File{},
		client.AttachmentSpec{}, client.Attachment{}, client.Session{}, client.Error{},
	} {
		seen := map[string]bool{}
		for _, field := range reflect.VisibleFields(reflect.TypeOf(v)) {
			if field.Anonymous || field.Tag.Get("json") == "-" { // the latter is not part of the API
				continue
			}
			key, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			if key == "" || key != strings.ToLower(key) || seen[key] {
				t.Errorf("%T.%s has the JSON key %q, want a unique lower-case key", v, field.Name, key)
			}
			seen[key] = true
		}
	}
}
