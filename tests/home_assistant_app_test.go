package tests

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/internal/debian"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

const appFolder = "../deploy/home-assistant/serialspan"

// appConfig is the app's config.yaml.
type appConfig struct {
	Environment     map[string]string
	Options, Schema map[string]any
}

func readApp(t *testing.T) (config appConfig) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(appFolder, "config.yaml"))
	if err := errors.Join(err, yaml.Unmarshal(text, &config)); err != nil {
		t.Fatal(err)
	}
	return config
}

// TestArchAppSchema checks that the app's schema lists every rule and attachment key, because the Supervisor drops
// unknown keys with only a log message. File attachments are exempt, since other apps cannot see them.
func TestArchAppSchema(t *testing.T) {
	app := readApp(t)
	for option, item := range map[string]reflect.Type{"devices_rules": reflect.TypeFor[configs.Rule](), "attachments": reflect.TypeFor[client.AttachmentSpec]()} {
		var want, have []string
		for field := range item.Fields() {
			if key := field.Tag.Get("mapstructure"); key != "-" && field.Type != reflect.TypeFor[client.File]() {
				want = append(want, key)
			}
		}
		for key, kind := range app.Schema[option].([]any)[0].(map[string]any) {
			if _, ok := kind.(map[string]any); ok {
				t.Errorf("%s: %s must not be a mapping, because the Supervisor would require it in every item", option, key)
			}
			have = append(have, key)
		}
		slices.Sort(want)
		if slices.Sort(have); !slices.Equal(have, want) {
			t.Errorf("the schema of %s has %v, want %v", option, have, want)
		}
	}

	for name, kind := range app.Schema {
		word, _ := kind.(string)
		if _, ok := app.Options[name]; !ok && !strings.HasSuffix(word, "?") {
			t.Errorf("option %s has no default", name)
		}
	}

	var repository struct{ Name string }
	text, err := os.ReadFile("../repository.yaml")
	if err := errors.Join(err, yaml.Unmarshal(text, &repository)); err != nil || repository.Name == "" {
		t.Errorf("the app store refuses a repository without a name in repository.yaml: %v", err)
	}
}

// testHomeAssistant builds the app from the repository and from the release archive, and runs each as the
// Supervisor would, with non-default options.
func testHomeAssistant(t *testing.T, host *lab.Host, m *debian.Machine, stick *lab.TTY, secret string) {
	config := readApp(t)
	config.Options["secret"] = secret
	config.Options["cluster_join"] = []string{"127.0.0.1:51831"}
	config.Options["log_level"], config.Options["esphome_assist"] = "debug", "zwave"
	config.Options["devices_rules"] = []map[string]any{
		{"connect": "tcp://127.0.0.1:6999", "name": "generator", "protocol": "modbus", "modbus": "{timeout: 2s}"},
		{"match": "{serial: A1B2C3D4}", "name": "meter", "line": "9600e71", "dtr": false},
	}
	config.Options["attachments"] = []map[string]any{
		{"device": "shed-zigbee", "tcp": "127.0.0.1:6638", "line": "115200n81"}, {"device": "generator", "modbus": "127.0.0.1:5020"},
	}
	options, err := json.Marshal(config.Options)
	if err != nil {
		t.Fatal(err)
	}

	m.MustRun("mkdir", "/root/data", "/root/app")
	m.Write("/root/data/options.json", string(options))
	m.Copy(filepath.Join(appFolder, "Dockerfile"), "/root/app/Dockerfile")
	m.Copy(filepath.Join(releaseHere(t, ""), "serialspan_"+newestVersion(t)+"_home-assistant.tar.gz"), "/root/app.tar.gz")
	m.MustRun("tar", "-C", "/root", "-xf", "/root/app.tar.gz")

	arch := strings.Replace(runtime.GOARCH, "arm64", "aarch64", 1)
	for _, folder := range []string{"/root/app", "/root/serialspan"} {
		m.MustRun("env", "DOCKER_BUILDKIT=0", "docker", "build", "--quiet", "--tag=app", "--build-arg=BUILD_ARCH="+arch, folder)
		run := []string{"run", "--detach", "--name=app", "--network=host", "--volume=/root/data:/data", "--env=SERIALSPAN_MESH_LISTEN=127.0.0.1:51841"}
		for key, value := range config.Environment {
			run = append(run, "--env="+key+"="+value)
		}
		m.MustRun("docker", append(run, "app")...)

		useApp(t, host, m, stick)
		shown := strings.ReplaceAll(m.MustRun("docker", "exec", "app", "/serialspan", "config", "show"), `"`, "")
		for _, want := range []string{"connect: tcp://127.0.0.1:6999", "timeout: 2s", "serial: A1B2C3D4", "line: 9600e71", "assist: zwave", "level: debug", "modbus: 127.0.0.1:5020"} {
			if !strings.Contains(shown, want) {
				t.Errorf("the app of %s lacks %q in\n%s", folder, want, shown)
			}
		}

		m.MustRun("docker", "stop", "app")
		m.MustRun("docker", "rm", "app")
	}
}

// useApp sends data in both directions through the app's TCP port.
func useApp(t *testing.T, host *lab.Host, m *debian.Machine, stick *lab.TTY) {
	wait.For(t, "the device in the app", func() error {
		_, err := m.Run("docker", "exec", "app", "/serialspan", "resolve", "shed-zigbee")
		return err
	})

	var conn net.Conn
	err := host.Do(func() (err error) {
		conn, err = net.Dial("tcp4", "127.0.0.1:6638")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	_, _ = conn.SetDeadline(time.Now().Add(wait.Limit)), stick.SetDeadline(time.Now().Add(wait.Limit))
	for _, way := range []struct {
		from io.Writer
		to   io.Reader
	}{{conn, stick}, {stick, conn}} {
		const said = "RSTACK"
		_, _ = io.WriteString(way.from, said)
		heard := make([]byte, len(said))
		if _, err := io.ReadFull(way.to, heard); err != nil || string(heard) != said {
			out, _ := m.Run("docker", "logs", "app")
			t.Fatalf("read through the app = %q, %v; want %q\n%s", heard, err, said, out)
		}
	}
}

// optionsOf040 is an options file as saved with release 0.4.0, without the secret.
const optionsOf040 = `{"cluster_join": [], "node_name": "ha", "devices_publish": "listed", "esphome_devices": [], "log_level": "info",
	"devices_rules": [{"match": "{serial: A1B2C3D4}", "name": "meter", "line": "9600e71"}], "attachments": []}`

// labApp runs the program with the app's environment, on a host that has the addresses of the Supervisor's network.
type labApp struct {
	t            *testing.T
	host         *lab.Host
	program      string
	data, secret string
}

func newLabApp(t *testing.T) labApp {
	a := labApp{t: t, program: lab.Program(t), host: lab.NewNetwork(t, "ha").Host("ha"), data: t.TempDir(), secret: newSecretText(t)}
	for _, address := range []string{"172.30.32.1", "172.30.32.2", "172.30.33.3"} {
		if out, err := a.host.Command(t.Context(), "ip", "address", "add", address, "dev", "lo").CombinedOutput(); err != nil {
			t.Fatalf("add address %s: %v: %s", address, err, out)
		}
	}
	return a
}

func newSecretText(t *testing.T) string {
	text, err := os.ReadFile(lab.NewSecret(t))
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(text))
}

// command merges the app's defaults, optionsOf040 and changes, as the Supervisor does.
func (a labApp) command(changes lab.Settings, args ...string) *exec.Cmd {
	app := readApp(a.t)
	savedErr := json.Unmarshal([]byte(optionsOf040), &app.Options)
	app.Options["secret"] = a.secret
	maps.Copy(app.Options, changes)
	maps.DeleteFunc(app.Options, func(name string, _ any) bool { return app.Schema[name] == nil })
	text, err := json.Marshal(app.Options)
	if err := errors.Join(savedErr, err, os.WriteFile(filepath.Join(a.data, "options.json"), text, 0o600)); err != nil {
		a.t.Fatal(err)
	}
	cmd := a.host.Command(a.t.Context(), a.program, args...)
	cmd.Env = append(os.Environ(), "SERIALSPAN_CONFIG=", "SERIALSPAN_CONTROL_SOCKET="+filepath.Join(a.data, "s"))
	for name, value := range app.Environment {
		cmd.Env = append(cmd.Env, name+"="+strings.Replace(value, "/data", a.data, 1))
	}
	return cmd
}

// start runs the agent until it serves HTTP. token is the admin token in its log, if there is one.
func (a labApp) start(changes lab.Settings) (token string, stop func()) {
	cmd := a.command(changes, "agent")
	log, err := os.Create(filepath.Join(a.data, "log"))
	cmd.Stderr = log
	if err := errors.Join(err, cmd.Start(), log.Close()); err != nil {
		a.t.Fatal(err)
	}
	stop = sync.OnceFunc(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	a.t.Cleanup(stop)

	wait.For(a.t, "the app's web UI", func() error {
		text, _ := os.ReadFile(log.Name())
		if !strings.Contains(string(text), "served by HTTP") || a.status("127.0.0.1", "GET http://127.0.0.1:9646/metrics", "") != http.StatusOK {
			return fmt.Errorf("log: %s", text)
		}
		if found := regexp.MustCompile(`admin token.*: (\w+)\n`).FindSubmatch(text); found != nil {
			token = string(found[1])
		}
		return nil
	})
	return token, stop
}

// status sends "METHOD URL" from an address of the host. It returns 0 if there is no response.
func (a labApp) status(from, request, token string) int {
	transport := http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, to string) (conn net.Conn, err error) {
		err = a.host.Do(func() error {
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

// TestAppWebUI: only ingress reaches the web UI, and the option web_admin issues and revokes the admin token.
func TestAppWebUI(t *testing.T) {
	t.Parallel()
	const supervisor, otherApp = "172.30.32.2", "172.30.33.3"
	const page, signIn = "GET http://172.30.32.1:9646/", "POST http://172.30.32.1:9646/admin/sign-in"
	a, on := newLabApp(t), lab.Settings{"web_admin": true}
	want := func(status int, from, request, token string) {
		t.Helper()
		if have := a.status(from, request, token); have != status {
			t.Errorf("%s from %s: status %d, want %d", request, from, have, status)
		}
	}

	first, stop := a.start(on)
	want(http.StatusOK, supervisor, page, "")
	want(http.StatusForbidden, otherApp, page, "")
	want(0, otherApp, "GET http://"+a.host.Addr.String()+":9646/", "")
	want(http.StatusNoContent, supervisor, signIn, first)
	want(http.StatusForbidden, otherApp, signIn, first)
	stop()

	kept, stop := a.start(on)
	stop()

	none, stop := a.start(nil)
	want(http.StatusForbidden, supervisor, signIn, first)
	stop()

	second, _ := a.start(on)
	want(http.StatusNoContent, supervisor, signIn, second)
	if kept != first || none != "" || second == first {
		t.Errorf("tokens with web_admin on, on, off and on = %q; want a token, the same one, none and a new one", []string{first, kept, none, second})
	}
}

// TestAppOptions checks that options saved with 0.4.0 keep their meaning, that optional ones take effect, and that
// error messages name the app's options.
func TestAppOptions(t *testing.T) {
	t.Parallel()
	a := newLabApp(t)
	load := func(changes lab.Settings) configs.Config {
		t.Helper()
		file := filepath.Join(t.TempDir(), configs.FileName)
		text, err := a.command(changes, "config", "show").Output()
		err = errors.Join(err, os.WriteFile(file, text, 0o600))
		config, loadErr := configs.Load(file)
		if err := errors.Join(err, loadErr); err != nil {
			t.Fatal(err)
		}
		return config
	}

	old := load(nil)
	if old.Devices.DefaultAllow != nil || len(old.Cluster.Admins) > 0 || old.HTTP.AdminTokenFile != "" {
		t.Errorf("the options of 0.4.0 restrict devices or grant rights: %+v", old)
	}
	if rules := old.Devices.Rules; len(rules) != 1 || rules[0].Match.Serial != "A1B2C3D4" || rules[0].Line != "9600e71" {
		t.Errorf("rules from 0.4.0 = %+v, want one with serial A1B2C3D4 and line 9600e71", rules)
	}

	nodes, both := fmt.Sprintf("shed=%s, nas=%s", identity.NodeID{1}, identity.NodeID{2}), []string{"shed", "nas"}
	set := load(lab.Settings{"cluster_nodes": nodes, "cluster_admins": "shed, nas", "devices_default_allow": "shed,nas"})
	if len(set.Cluster.Nodes) != 2 || !slices.Equal(set.Cluster.Admins, both) || !slices.Equal(set.Devices.DefaultAllow, both) {
		t.Errorf("config = %+v, want %q as nodes, admins and default_allow", set, both)
	}

	_, stop := a.start(nil)
	stop()
	other := newSecretText(t)
	for want, changes := range map[string]lab.Settings{"option leave": {"secret": other}, "option secret": {"secret": "abc"}, "option cluster_admins": {"cluster_admins": "stranger"}} {
		if out, err := a.command(changes, "config", "check").CombinedOutput(); err == nil || !strings.Contains(string(out), want) {
			t.Errorf("want an error that names the %s, have %v: %s", want, err, out)
		}
	}

	a.start(lab.Settings{"secret": other, "leave": true})
	if stored, err := os.ReadFile(filepath.Join(a.data, "cluster.secret")); !strings.Contains(string(stored), other) {
		t.Errorf("the option leave did not replace the secret: %v", err)
	}
}
