package tests

import (
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/configs"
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

// TestArchAppSchema: the Supervisor drops each key that the app's schema lacks, and only logs that.
// So the schema has every key of a rule and of an attachment, but for files, which no other app sees.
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
				t.Errorf("%s: the Supervisor wants the mapping %s in every item", option, key)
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

// testHomeAssistant builds the app of the repository and the local app of the release. It runs each as
// the Supervisor does, with options that a person chose.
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

// useApp sends a word each way through the app's TCP port.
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
			t.Fatalf("the other side heard %q, %v\n%s", heard, err, out)
		}
	}
}
