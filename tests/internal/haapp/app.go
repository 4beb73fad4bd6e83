package haapp

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// optionsOf040 is an options file as saved with release 0.4.0, without the secret.
const optionsOf040 = `{"cluster_join": [], "node_name": "ha", "devices_publish": "listed", "esphome_devices": [], "log_level": "info",
	"devices_rules": [{"match": "{serial: A1B2C3D4}", "name": "meter", "line": "9600e71"}], "attachments": []}`

// App runs the program with the app's environment, on a host that has the addresses of the Supervisor's network.
type App struct {
	t            *testing.T
	Host         *lab.Host
	Program      string
	Data, secret string
	// IsFresh says that the user has saved no options.
	IsFresh bool
}

// New prepares a host for the app, without starting the agent.
func New(t *testing.T) App { return NewOn(t, lab.NewNetwork(t, "ha").Host("ha")) }

// NewOn is like New, for a host of an existing network.
func NewOn(t *testing.T, host *lab.Host) App {
	a := App{t: t, Program: lab.Program(t), Host: host, Data: t.TempDir(), secret: NewSecretText(t)}
	for _, address := range []string{"172.30.32.1", "172.30.32.2", "172.30.33.3"} {
		if out, err := a.Host.Command(t.Context(), "ip", "address", "add", address, "dev", "lo").CombinedOutput(); err != nil {
			t.Fatalf("add address %s: %v: %s", address, err, out)
		}
	}
	return a
}

// NewSecretText returns a new cluster secret, as it is entered in the app's options.
func NewSecretText(t *testing.T) string {
	text, err := os.ReadFile(lab.NewSecret(t))
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(text))
}

// Command merges the app's defaults, optionsOf040 and changes, as the Supervisor does.
func (a App) Command(changes lab.Settings, args ...string) *exec.Cmd {
	app := ReadConfig(a.t)
	var savedErr error
	if !a.IsFresh {
		savedErr = json.Unmarshal([]byte(optionsOf040), &app.Options)
		app.Options["secret"] = a.secret
	}
	maps.Copy(app.Options, changes)
	maps.DeleteFunc(app.Options, func(name string, _ any) bool { return app.Schema[name] == nil })
	text, err := json.Marshal(app.Options)
	if err := errors.Join(savedErr, err, os.WriteFile(filepath.Join(a.Data, "options.json"), text, 0o600)); err != nil {
		a.t.Fatal(err)
	}
	cmd := a.Host.Command(a.t.Context(), a.Program, args...)
	cmd.Env = append(os.Environ(), "SERIALSPAN_CONFIG=", "SERIALSPAN_CONTROL_SOCKET="+filepath.Join(a.Data, "s"))
	for name, value := range app.Environment {
		cmd.Env = append(cmd.Env, name+"="+strings.Replace(value, "/data", a.Data, 1))
	}
	return cmd
}

// Start runs the agent until it serves HTTP. token is the admin token in its log, if there is one.
func (a App) Start(changes lab.Settings) (token string, stop func()) {
	cmd := a.Command(changes, "agent")
	log, err := os.Create(filepath.Join(a.Data, "log"))
	cmd.Stderr = log
	if err := errors.Join(err, cmd.Start(), log.Close()); err != nil {
		a.t.Fatal(err)
	}
	stop = sync.OnceFunc(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	a.t.Cleanup(stop)

	wait.For(a.t, "the app's web UI", func() error {
		text, _ := os.ReadFile(log.Name())
		if !strings.Contains(string(text), "served by HTTP") || a.Status("127.0.0.1", "GET http://127.0.0.1:9646/metrics", "") != http.StatusOK {
			return fmt.Errorf("log: %s", text)
		}
		if found := regexp.MustCompile(`admin token.*: (\w+)\n`).FindSubmatch(text); found != nil {
			token = string(found[1])
		}
		return nil
	})
	return token, stop
}

// Client returns a client of the app's control API.
func (a App) Client() *client.Client {
	return client.New(client.Config{Socket: filepath.Join(a.Data, "s")})
}

// Status sends "METHOD URL" from an address of the host. It returns 0 if there is no response.
func (a App) Status(from, request, token string) int {
	transport := http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, to string) (conn net.Conn, err error) {
		err = a.Host.Do(func() error {
			conn, err = (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}).DialContext(ctx, "tcp4", to)
			return err
		})
		return conn, err
	}}

	method, url, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(a.t.Context(), method, url, nil)
	if err != nil {
		a.t.Fatal(err)
	}
	r.Header.Set("Serialspan-Admin-Token", token)
	response, err := transport.RoundTrip(r)
	if err != nil {
		return 0
	}
	defer response.Body.Close()
	return response.StatusCode
}

// HasStored reports whether a file of the app's state contains a text.
func (a App) HasStored(file, text string) bool {
	content, _ := os.ReadFile(filepath.Join(a.Data, file)) // a missing file contains nothing
	return strings.Contains(string(content), text)
}
