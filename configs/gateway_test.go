package configs_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
)

func TestGatewayRules(t *testing.T) {
	const raw, telnet = "tcp://esp:23", "rfc2217://nport:4001"
	yes, member := []string{"true"}, identity.NodeID{1}.String()
	for want, rules := range map[string][]configs.Rule{
		"": {{Connect: raw, Line: "9600n81", Protocol: "modbus"}, {Connect: telnet, Line: "9600e71", DTR: "off", CloseUnused: true},
			{Connect: "esphome://esp/a", KeyFile: "/key", Line: "9600e71", RTS: "on"}, {Connect: "esphome://esp/b"},
			{Connect: "modbus://inv", Modbus: configs.Modbus{Timeout: time.Minute, ConnectPause: time.Second}},
			{Connect: "tcp://a:23", Name: "a", Standby: yes}, {Connect: "tcp://b:23", Name: "b", Hold: time.Minute, Standby: []string{member}}, {Connect: "unix:/c", Standby: []string{"false"}}},
		"rules[0].line: modbus://inv:502 speaks Modbus TCP":   {{Connect: "modbus://inv", Line: "9600n81", Protocol: "modbus"}},
		"rules[0].dtr: modbus://inv:502 speaks Modbus TCP":    {{Connect: "modbus://inv", DTR: "on"}},
		"rules[0].busy: kick is not possible":                 {{Connect: "modbus://inv", Busy: "kick"}},
		"rules[0].modbus.echo: ":                              {{Connect: "modbus://inv", Modbus: configs.Modbus{Echo: true}}},
		"rules[0].modbus.unit_zero: ":                         {{Connect: "modbus://inv", Modbus: configs.Modbus{UnitZero: "broadcast"}}},
		"rules[0].modbus.connect_pause: 1h0m0s":               {{Connect: "modbus://inv", Modbus: configs.Modbus{ConnectPause: time.Hour}}},
		"rules[0].modbus.connect_pause: is only for":          {{Connect: raw, Protocol: "modbus", Modbus: configs.Modbus{ConnectPause: time.Second}}},
		"rules[1].connect: uses the same gateway as":          {{Connect: "tcp://inv:502"}, {Connect: "modbus://inv"}},
		"rules[0].connect: \"esp:23\" is not a valid gateway": {{Connect: "esp:23"}},
		"either connect or match":                             {{Connect: raw, Match: profile.Match{VID: "0658"}}},
		"rules[1].connect: uses the same gateway":             {{Connect: raw}, {Connect: "rfc2217://ESP:23"}},
		"rules[0].line: tcp://esp:23 carries only":            {{Connect: raw, Line: "9600n81"}},
		"rules[0].rts: unix:/vm carries only":                 {{Connect: "unix:/vm", RTS: "off"}},
		"cannot set rs485":                                    {{Connect: telnet, RS485: configs.RS485{On: true}}},
		"use connect: \"tcp://esp:23\"":                       {{Match: profile.Match{Path: raw}}},
		"close_unused: history keeps the port open":           {{Connect: raw, CloseUnused: true, History: 1 << 20}},
		"standby: no other host can reach unix:/vm":           {{Connect: "unix:/vm", Name: "vm", Standby: yes}},
		"standby: no other host can reach tcp://127.0.0.2:23": {{Connect: "tcp://127.0.0.2:23", Name: "zwave", Standby: yes}},
		"standby: no other host can reach tcp://[::1]:23":     {{Connect: "tcp://[::1]:23", Name: "zwave", Standby: yes}},
		"standby: no other host can reach tcp://localhost:23": {{Connect: "tcp://LocalHost:23", Name: "zwave", Standby: yes}},
		"standby: requires a gateway":                         {{Match: profile.Match{VID: "0658"}, Name: "zwave", Standby: yes}},
		"standby: requires the same device name":              {{Connect: raw, Standby: yes}},
		"set a name without {{ }}":                            {{Connect: raw, Name: "{{.Node}}-zwave", Standby: yes}},
		"but close_unused closes it; remove one":              {{Connect: raw, Name: "zwave", CloseUnused: true, Standby: yes}},
		"standby: a hold of 15s could expire":                 {{Connect: raw, Name: "zwave", Hold: 15 * time.Second, Standby: yes}},
		"standby: is empty":                                   {{Connect: raw, Name: "zwave", Standby: []string{}}},
		"standby: cannot combine true":                        {{Connect: raw, Name: "zwave", Standby: []string{"true", member}}},
		"standby[0]: \"shed\" is neither a NodeID":            {{Connect: raw, Name: "zwave", Standby: []string{"shed"}}},
		"to 64 members each":                                  {{Connect: raw, Name: "zwave", Standby: slices.Repeat([]string{member}, 65)}},
		"standby: an ESPHome device keeps its port":           {{Connect: "esphome://esp/a", Name: "a", Standby: yes}},
		"line: ESPHome does not support XON/XOFF":             {{Connect: "esphome://esp/a", Line: "9600n81/xonxoff"}},
		"key_file: only an ESPHome device has a key":          {{Connect: raw, KeyFile: "/key"}},
		"rules[2].connect: uses the same gateway":             {{Connect: "esphome://esp/a"}, {Connect: "esphome://esp/b"}, {Connect: "esphome://esp:6053/a"}},
		"keep_history: requires a history size":               {{Connect: raw, KeepHistory: true}},
	} {
		config := configs.Default()
		config.Node.Name, config.Devices.Rules = "edge", rules

		if err := config.Validate(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("Validate with rules %+v = %v, want %q", rules, err, want)
		}
	}
}

func TestStandbyForms(t *testing.T) {
	shed := identity.NodeID{1}
	for text, want := range map[string]string{
		"true": "all", "True": "all", "yes": "all", "false": "off", "[shed]": "shed", "shed": "shed", "[" + shed.String() + "]": "shed",
		"": "is empty", "[]": "is empty", // if all items are commented out, the host must not connect as the sole owner
	} {
		file := filepath.Join(t.TempDir(), configs.FileName)
		rule := "cluster: {nodes: {shed: " + shed.String() + "}}\ndevices:\n  rules:\n  - connect: tcp://esp:23\n    name: zwave\n    standby: " + text + "\n"
		if err := os.WriteFile(file, []byte(rule), 0o600); err != nil {
			t.Fatal(err)
		}

		config, err := configs.Load(file)
		if err != nil {
			if !strings.Contains(err.Error(), "standby: "+want) {
				t.Errorf("standby: %s: %v; want %s", text, err, want)
			}
			continue
		}

		isOn, ids, err := config.Cluster.StandbyMembers(config.Devices.Rules[0].Standby)
		if err != nil {
			t.Errorf("standby: %s: StandbyMembers: %v", text, err)
		}
		if want == "is empty" {
			t.Errorf("standby: %s: Load succeeded, want the error %q", text, want)
		}
		if isOn != (want != "off") || slices.Equal(ids, []identity.NodeID{shed}) != (want == "shed") {
			t.Errorf("standby: %s: got enabled %v, members %v; want %s", text, isOn, ids, want)
		}
	}
}
