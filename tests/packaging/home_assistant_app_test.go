package packaging

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/internal/artifacts"
	"github.com/serialspan/serialspan/tests/internal/debian"
	"github.com/serialspan/serialspan/tests/internal/haapp"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// testHomeAssistant builds the app from the repository and from the release archive, and runs each as the
// Supervisor would, with non-default options.
func testHomeAssistant(t *testing.T, host *lab.Host, m *debian.Machine, stick *lab.TTY, secret string) {
	config := haapp.ReadConfig(t)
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
	m.Copy(filepath.Join(lab.Root(t), haapp.Folder, "Dockerfile"), "/root/app/Dockerfile")
	m.Copy(filepath.Join(artifacts.Release(t, ""), "serialspan_"+artifacts.NewestVersion(t)+"_home-assistant.tar.gz"), "/root/app.tar.gz")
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

// TestAppWebUI: only ingress reaches the web UI, and the option web_admin issues and revokes the admin token.
func TestAppWebUI(t *testing.T) {
	t.Parallel()
	const supervisor, otherApp = "172.30.32.2", "172.30.33.3"
	const page, signIn = "GET http://172.30.32.1:9646/", "POST http://172.30.32.1:9646/admin/sign-in"
	a, on := haapp.New(t), lab.Settings{"web_admin": true}
	want := func(status int, from, request, token string) {
		t.Helper()
		if have := a.Status(from, request, token); have != status {
			t.Errorf("%s from %s: status %d, want %d", request, from, have, status)
		}
	}

	first, stop := a.Start(on)
	want(http.StatusOK, supervisor, page, "")
	want(http.StatusForbidden, otherApp, page, "")
	want(0, otherApp, "GET http://"+a.Host.Addr.String()+":9646/", "")
	want(http.StatusNoContent, supervisor, signIn, first)
	want(http.StatusForbidden, otherApp, signIn, first)
	stop()

	kept, stop := a.Start(on)
	stop()

	none, stop := a.Start(nil)
	want(http.StatusForbidden, supervisor, signIn, first)
	stop()

	second, _ := a.Start(on)
	want(http.StatusNoContent, supervisor, signIn, second)
	if kept != first || none != "" || second == first {
		t.Errorf("tokens with web_admin on, on, off and on = %q; want a token, the same one, none and a new one", []string{first, kept, none, second})
	}
}

// TestAppOptions checks that options saved with 0.4.0 keep their meaning, that optional ones take effect, and that
// error messages name the app's options.
func TestAppOptions(t *testing.T) {
	t.Parallel()
	a := haapp.New(t)
	load := func(changes lab.Settings) configs.Config {
		t.Helper()
		file := filepath.Join(t.TempDir(), configs.FileName)
		text, err := a.Command(changes, "config", "show").Output()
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

	_, stop := a.Start(nil)
	stop()
	other := haapp.NewSecretText(t)
	for want, changes := range map[string]lab.Settings{"option leave": {"secret": other}, "option secret": {"secret": "abc"}, "option cluster_admins": {"cluster_admins": "stranger"}} {
		if out, err := a.Command(changes, "config", "check").CombinedOutput(); err == nil || !strings.Contains(string(out), want) {
			t.Errorf("want an error that names the %s, have %v: %s", want, err, out)
		}
	}

	a.Start(lab.Settings{"secret": other, "leave": true})
	if stored, err := os.ReadFile(filepath.Join(a.Data, "cluster.secret")); !strings.Contains(string(stored), other) {
		t.Errorf("the option leave did not replace the secret: %v", err)
	}
}
