package configs_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/configs"
)

const declaredSource = "SerialDevice pump: spec.rule"

func TestDeclaredRule(t *testing.T) {
	t.Setenv("SERIALSPAN_DEVICES_RULES", "[{match: {path: /dev/pts/0}}]")
	for text, wantKey := range map[string]string{
		`{"match": {"vid": "1a86", "pid": "7523", "port": "1-2"}, "line": "9600n81", "protocol": "modbus"}`: "valid",
		`{"match": {"serial": "A1"}, "dtr": false, "line": 9600, "max_stale": false, "allow": ["none"]}`:    "valid",
		`{"match": {"path": "/dev/ttyS1"}, "rs485": {"on": true}}`:                                          "valid",
		`{"connect": "tcp://192.0.2.1:4001", "standby": true}`:                                              "valid",

		`{"connect": "esphome://esp/a", "key_file": "/etc/shadow"}`:                   ".key_file",
		`{"connect": "esphome://esp/a", "key_file": "/etc/serialspan-keys/secret"}`:   ".key_file",
		`{"connect": "esphome://esp/a", "key_file": "/etc/serialspan-keys/../a.key"}`: ".key_file",
		`{"connect": "unix:/run/containerd/containerd.sock"}`:                         ".connect",
		`{"connect": "tcp://192.0.2.1:4001", "standby": []}`:                          ".standby",
		`{"match": {"path": "/dev/pts/0"}}`:                                           ".match.path",
		`{"match": {"path": "/dev/serial/by-id/usb-a"}}`:                              ".match.path",
		`{"match": {"path": "/dev/ttyS1/../console"}}`:                                ".match.path",
		`{"match": {"path": "/dev/console"}}`:                                         ".match.path",
		`{"match": {"path": "/dev/tty1"}}`:                                            ".match.path",
		`{"match": {"path": "/dev/ttyUSB0"}}`:                                         ".match.path",
		`{"match": {"vid": "1a86", "pid": "7523"}}`:                                   ".match",
		`{"match": {"serial": "A1"}, "name": "other"}`:                                ".name",
		`{"match": {"serial": "A1"}, "alow": ["none"]}`:                               ".alow",
		`{"match": {"serial": "A1"}, "line": "9600x81"}`:                              ".line",
		`{"match": {"serial": "A1"}, "allow": ["server"]}`:                            ".allow[0]",
		`{}`: ".match",
		``:   "",
		`{"kind": "` + strings.Repeat("x", 64<<10) + `"}`: "",
	} {
		rule, err := configs.Config{}.DeclaredRule("pump", declaredSource, []byte(text))
		first, _ := errors.AsType[*configs.Problem](err)
		switch {
		case wantKey == "valid" && (err != nil || rule.Name != "pump"):
			t.Errorf("%s: got the name %q and the error %v, want pump and none", text, rule.Name, err)
		case wantKey != "valid" && (first == nil || first.Key != declaredSource+wantKey):
			t.Errorf("%.80s: got the error %v, want one at %s", text, err, declaredSource+wantKey)
		}
	}
}

// Messages name a declared rule by its source, and a configured one by its key.
func TestPlaceOfDeclaredRule(t *testing.T) {
	file := configs.Config{At: map[string]string{"devices.rules": "a.yaml:3"}}
	file.Devices.Rules = make([]configs.Rule, 1)
	config := file.WithDeclared(make([]configs.Rule, 1), []string{declaredSource})

	for key, want := range map[string]string{"devices.rules[0].line": "a.yaml:3: devices.rules[0].line", "devices.rules[1].line": declaredSource + ".line"} {
		if got := config.Place(key); got != want {
			t.Errorf("Place(%q) = %q, want %q", key, got, want)
		}
	}
	if len(file.Devices.Rules) != 1 || len(config.Devices.Rules) != 2 {
		t.Errorf("got %d rules in the original and %d in the copy, want 1 and 2", len(file.Devices.Rules), len(config.Devices.Rules))
	}
}

// No text makes a declared rule name a file other than a built-in UART.
func FuzzDeclaredRule(f *testing.F) {
	for _, seed := range []string{`{"match": {"path": "/dev/ttyS1"}}`, `{"connect": "unix:/a"}`, `match: "{path: /etc/passwd}"`, `[1]`, `"a"`, `{"match": [{"serial": 1}]}`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		var config configs.Config
		written, err := config.DeclaredRule("pump", declaredSource, text)
		if err != nil {
			return
		}
		rule, err := config.BridgeRule(written)
		path := rule.Match.Path
		isAllowed := path == "" || strings.HasPrefix(path, "/dev/tty") || (strings.Contains(path, "://") && !strings.HasPrefix(path, "unix"))
		if err != nil || !isAllowed {
			t.Errorf("a valid rule has the path %q and the error %v, want a UART or a network address, and no error", path, err)
		}
	})
}
