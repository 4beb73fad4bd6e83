package configs_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
)

// Configuration templates. The key and value under test replace %s.
const (
	inRule       = "devices:\n  rules:\n    - match: {path: /dev/a}\n      %s\n"
	inAttachment = "attachments:\n  - device: a\n    %s\n"
	inPort       = "attachments:\n  - device: a\n    tcp: 127.0.0.1:1\n    %s\n"
)

// forms lists equivalent spellings for each key, starting with the canonical one.
var forms = []struct {
	around, key string
	values      []string
}{
	{inRule, "line", []string{"9600n81", "9600", "9600 8N1", "9600,8,N,1", "9600-8-N-1", "9600/8N1", "9600 n81", "9600,n,8,1", "9600 8 none 1", "9600 baud", "9k6", "8N1 9600", "9600,8,1,N", "9600 8N1 none"}},
	{inRule, "line", []string{"115200e71/rtscts", "115200e71,rtscts", "115200 7E1 RTS/CTS", "115.2k 7 even 1 hardware"}},
	{inPort, "line", []string{"9600o82/xonxoff", "9600 8O2 XON/XOFF"}},
	{inRule, "dtr", []string{`"off"`, "false", "False", "no", "OFF", "0", "n"}},
	{inRule, "rts", []string{`"on"`, "true", "YES", "On", "1"}},
	{inRule, "hupcl", []string{`"on"`, "true", "yes"}},
	{inRule, "busy", []string{"refuse", "Refuse", "REFUSE"}},
	{inRule, "profile", []string{"none", "None"}},
	{inRule, "protocol", []string{"modbus", "Modbus"}},
	{inRule, "close_unused", []string{"true", "yes", "On"}},
	{inRule, "hold", []string{"1m30s", "90 s", "90 seconds", "1.5min", "1,5 min", "1 min 30 sec", "90S"}},
	{inRule, "expect", []string{"24h", "1d", "1 day", "24 hours"}},
	{inRule, "max_stale", []string{"off", "false", "No", "OFF"}},
	{inRule, "max_stale", []string{"1500ms", "1.5 s", "1500 msec"}},
	{inRule, "history", []string{"64kB", "64k", "64K", "64 kbytes", "0.064MB", "62.5KiB", "64000 B"}},
	{inRule, "history", []string{"1048576", "1MiB", "1Mi", "1024 KiB"}},
	{inRule, "rs485", []string{"{on: true}", "true", "{on: yes}", "{true: true}", `"{on: true}"`, "{on: true, before_send: 0s}"}},
	{inRule, "protocol: modbus\n      modbus", []string{"{timeout: 2s, echo: true}", `"{timeout: 2s, echo: true}"`, "{timeout: 2 s, echo: on}", `'{"timeout": "2s", "echo": true}'`}},
	{inRule, "modbus", []string{"", `""`}},
	{"devices:\n  rules:\n    - %s\n", "match", []string{`{vid: "0658", interface: "01"}`, "{vid: 0x0658, interface: 1}", "{vid: 0X658, interface: 0x1}", `"{vid: 0658, interface: 01}"`, "[{vid: 0658, interface: 01}]", "{<<: {vid: 0658, interface: 00}, interface: 01}"}},
	{"devices:\n  %s\n", "rules", []string{"[{match: {serial: A1B2}}]", "{match: {serial: A1B2}}", `["{match: {serial: A1B2}}"]`, `"{match: {serial: A1B2}}"`}},
	{inAttachment, "tcp", []string{"127.0.0.1:6639", "6639", `"6639"`, "tcp://127.0.0.1:6639", "socket://127.0.0.1:6639"}},
	{inAttachment, "rfc2217", []string{"127.0.0.1:6639", "6639", "RFC2217://127.0.0.1:6639/"}},
	{inAttachment, "modbus", []string{"127.0.0.1:1502", "1502"}},
	{inAttachment, "usb", []string{"true", "yes", "On", `"{}"`}},
	{inAttachment, "pty", []string{`{link: /a, mode: "0660"}`, "{link: /a, mode: 0o660}", `"{link: /a, mode: 0660}"`}},
	{inPort, "busy", []string{"share", "Share"}},
	{inPort, "assist", []string{"zwave", "ZWave"}},
	{inPort, "read_only", []string{"true", "TRUE", "y"}},
	{inPort, "gather", []string{"5ms", "5 ms", "0.005 s"}},
	{inPort, "answer_within", []string{"900ms", "0,9 s"}},
	{"mesh:\n  %s\n", "lan", []string{"false", "no", "False", "off", "0"}},
	{"mesh:\n  %s\n", "metered", []string{"true", "yes"}},
	{"mesh:\n  %s\n", "relay", []string{`"off"`, "false", "No"}},
	{"mesh:\n  %s\n", "kubespan", []string{`"off"`, "false"}},
	{"mesh:\n  %s\n", "listen", []string{`":4000"`, "4000", "udp://:4000"}},
	{"mesh:\n  %s\n", "websocket", []string{`{listen: ":8443", url: "wss://a/B"}`, `{listen: 8443, url: "WSS://a/B"}`}},
	{"cluster:\n  %s\n", "join", []string{"[a, b]", "a, b"}},
	{"node:\n  %s\n", "labels", []string{"{zone: a}", `"{zone: a}"`}},
	{"esphome:\n  %s\n", "listen", []string{`":7000"`, "7000"}},
	{"esphome:\n  %s\n", "key", []string{"none", "None"}},
	{"http:\n  %s\n", "listen", []string{"127.0.0.1:8080", "8080", "localhost:8080", "http://127.0.0.1:8080/"}},
	{"http:\n  %s\n", "listen", []string{`"off"`, "false", "OFF"}},
	{"log:\n  %s\n", "level", []string{"warn", "WARN", "Warning"}},
}

// shown loads a configuration and returns it as canonical YAML.
func shown(t *testing.T, text string) string {
	t.Helper()
	config, err := load(t, text)
	if err != nil {
		t.Errorf("load %q: %v", text, err)
		return ""
	}
	config.Cluster.SecretFile = "/s" // the default depends on the temporary directory
	out, err := config.ShowYAML()
	if err != nil {
		t.Fatal(err)
	}
	return string(out)
}

func TestForms(t *testing.T) {
	for _, form := range forms {
		file := func(value string) string { return fmt.Sprintf(form.around, form.key+": "+value) }
		want := shown(t, file(form.values[0]))
		for _, value := range form.values[1:] {
			if have := shown(t, file(value)); have != want && have != "" {
				t.Errorf("%s: %s gives\n%s\nwant\n%s", form.key, value, have, want)
			}
		}
	}
}

func TestFormsInEnvironment(t *testing.T) {
	for _, test := range []struct{ variable, value, file string }{
		{"MESH_LAN", "No\r", "mesh: {lan: false}"},
		{"MESH_LISTEN", `"4000"`, "mesh: {listen: ':4000'}"},
		{"NODE_LABELS", "zone=garage, rack=1", "node: {labels: {zone: garage, rack: 1}}"},
		{"NODE_STATE_DIR", "/s\r", "node: {state_dir: /s}"},
		{"CLUSTER_JOIN", "[2001:db8::1]:7,a,", "cluster: {join: ['[2001:db8::1]:7', a]}"},
		{"CLUSTER_JOIN", `["[2001:db8::1]:7", a]`, "cluster: {join: ['[2001:db8::1]:7', a]}"},
		{"ATTACHMENTS", "{device: a, tcp: 6639}", "attachments: [{device: a, tcp: '127.0.0.1:6639'}]"},
		{"DEVICES_RULES", `[{"match":"{serial: A1B2}","dtr":false,"rts":true,"hupcl":true},{"match":"{serial: C3}","protocol":"modbus","modbus":"{timeout: 2s}"}]`,
			"devices: {rules: [{match: {serial: A1B2}, dtr: 'off', rts: 'on', hupcl: 'on'}, {match: {serial: C3}, protocol: modbus, modbus: {timeout: 2s}}]}"},
	} {
		t.Run(test.variable, func(t *testing.T) {
			want := shown(t, test.file)
			t.Setenv("SERIALSPAN_"+test.variable, test.value)
			if have := shown(t, ""); have != want {
				t.Errorf("config from the environment:\n%s\nwant\n%s", have, want)
			}
		})
	}
}

// The error for an ambiguous value or invalid YAML must give the line number, and explain the cause or the fix.
func TestAdvice(t *testing.T) {
	for _, test := range []struct{ around, text, line, want string }{
		{inRule, "hold: 15", "4", "no unit, so use 15s"},
		{inRule, "hold: 1,500 ms", "4", "use 1500ms or 1.500ms"},
		{inRule, "max_stale: 0", "4", "neither off nor"},
		{inRule, "history: 64", "4", "such as 1MB"},
		{inRule, "line: 96008N1", "4", `"9600 8N1"`},
		{inRule, "line: 115,200", "4", `"9600 8N1"`},
		{inRule, "baud: 19200", "4", "line: 19200n81"},
		{inRule, "name: Zähler", "4", "use ASCII letters"},
		{inRule, "name: {{.Node}}-meter", "4", `put it in quotes: "{{.Node}}-meter"`},
		{inRule, "name: {{.Node}}", "4", "put it in quotes"},
		{inRule, "name: a\n      kind: b\n     busy: kick", "6", "indent the line"},
		{inRule, "name: \"a\n      kind: b\n      busy: kick", "4", "closing quote"},
		{inRule, "# Z\xe4hler", "4", "save the file as UTF-8"},
		{inRule, `modbus: "{timeout: 2s"`, "4", "is not a mapping"},
		{inRule, `modbus: "{timeuot: 2s}"`, "4", `did you mean "timeout"`},
		{inRule, `modbus: "{pause: &a 2s, timeout: *a}"`, "4", "without aliases"},
		{inPort, "from:\n    # - 10.0.0.7", "4", "list the addresses that may connect"},
		{inAttachment, "tcp: [::1]:6639", "3", `put it in quotes: "[::1]:6639"`},
		{inAttachment, "tcp: 6639\n    expose: true", "3", "use :6639 for all addresses"},
		{"devices:\n  rules:\n    - %s\n", "{match: {path: /a}, line: 9600,8,N,1}", "3", "put it in quotes"},
		{"devices:\n  rules:\n    - %s\n", "match: {vid: 658}", "3", `"0658"`},
		{"devices:\n  publish: all\n  rules: []\n  # mine\n  %s\n", "- match: {path: /a}", "5", `"rules: []" on line 3`},
		{"%s\n", "```yaml\nnode: {}\n```", "1", "Markdown"},
		{"node: %s\n", "&a {name: *a}", "1", "inside its own anchor"},
	} {
		_, err := load(t, fmt.Sprintf(test.around, test.text))
		if all := problems(err); len(all) == 0 || !strings.HasPrefix(all[0], test.line+": ") || !strings.Contains(all[0], test.want) {
			t.Errorf("%q: have %q, want line %s and %q", test.text, all, test.line, test.want)
		}
	}
}

func inUTF16(text string, high int) string {
	var out []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		pair := [2]byte{}
		pair[high], pair[1-high] = byte(unit>>8), byte(unit)
		out = append(out, pair[:]...)
	}
	return string(out)
}

// The loader does not guess an encoding. It says what to do instead.
func TestFilesThatAreNotPlainText(t *testing.T) {
	const clean = "node:\n  name: a\n"
	for name, text := range map[string]string{"UTF-16LE": inUTF16(clean, 1), "UTF-16BE": inUTF16(clean, 0), "Ctrl-Z": clean + "\x1a"} {
		file := filepath.Join(t.TempDir(), "serialspan.yaml")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}

		_, asConfig := configs.Load(file)
		_, asToken := configs.HTTP{TokenFile: file}.Token()
		_, asSecret := identity.ParseSecret(text)
		_, asIdentity := identity.Parse(text)
		for _, err := range []error{asConfig, asToken, asSecret, asIdentity} {
			if err == nil || !strings.Contains(err.Error(), "save the file as plain text in UTF-8") {
				t.Errorf("%s: got %v, want advice to save the file in UTF-8", name, err)
			}
		}
	}
}

// Files with the encodings and line endings that various editors produce must work with Load, SocketIn,
// SetNodeName and Insert.
func TestEncodingsAndLineEndings(t *testing.T) {
	const clean = "node:\n  name: a # Küche\ncontrol:\n  socket: /s\nattachments:\n"
	windows := strings.ReplaceAll(clean, "\n", "\r\n")
	for name, text := range map[string]string{
		"BOM": "\ufeff" + clean, "CRLF": windows, "CR": strings.ReplaceAll(clean, "\n", "\r"),
		"UTF-16LE": inUTF16("\ufeff"+windows, 1), "UTF-16BE": inUTF16("\ufeff"+windows, 0),
		"from a web page": strings.NewReplacer("  ", "\u00a0 ", ": ", ":\u00a0").Replace(clean), "an empty second document": clean + "---\n",
	} {
		file := filepath.Join(t.TempDir(), "serialspan.yaml")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}

		if err := configs.SetNodeName(file, "b"); err != nil {
			t.Errorf("%s: SetNodeName: %v", name, err)
		}
		if err := configs.Insert(file, configs.Items{Key: "attachments", Text: "- {device: a, pty: /a}"}); err != nil {
			t.Errorf("%s: Insert: %v", name, err)
		}

		config, err := configs.Load(file)
		if err != nil {
			t.Errorf("%s: Load: %v", name, err)
		}
		if config.Node.Name != "b" || len(config.Attachments) != 1 {
			t.Errorf("%s: config = %+v, want the node name b and 1 attachment", name, config)
		}
		if socket := configs.SocketIn(file); socket != "/s" {
			t.Errorf("%s: SocketIn = %q, want /s", name, socket)
		}
		if edited, _ := os.ReadFile(file); name == "CRLF" && strings.Count(string(edited), "\r\n") != strings.Count(string(edited), "\n") {
			t.Errorf("the line ends are mixed: %q", edited)
		}
	}
}

func TestFindYML(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, name := range []string{"serialspan.yml", "serialspan.yaml"} { // .yaml takes precedence once both exist
		if err := os.WriteFile(name, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if file, err := configs.Find("serialspan.yaml"); err != nil || file != name {
			t.Errorf("Find = %q, %v; want %s", file, err, name)
		}
	}
}

func TestStarterExamples(t *testing.T) {
	lines := strings.Split(string(configs.Starter{Name: "a"}.File()), "\n")
	for _, mark := range []string{"#", "# "} {
		all, examples := append([]string{}, lines...), 0
		for i, line := range lines {
			if !strings.HasPrefix(strings.TrimLeft(line, "# "), "- ") {
				continue
			}

			one := append([]string{}, lines...)
			one[i] = strings.Replace(line, mark, "", 1)
			all[i] = one[i]
			examples++
			if c, err := load(t, strings.Join(one, "\n")); err != nil || len(c.Attachments)+len(c.Devices.Rules) != 1 {
				t.Errorf("uncommenting %q gave %+v, %v; want one attachment or rule", line, c, err)
			}
		}

		if c, err := load(t, strings.Join(all, "\n")); err != nil || len(c.Attachments)+len(c.Devices.Rules) != examples || examples != 3 {
			t.Errorf("uncommenting all %d examples gave %+v, %v; want 3 examples, each an attachment or rule", examples, c, err)
		}
	}
}

// The output of ShowYAML and ShowJSON must load back as the same configuration.
func TestShowRoundTrips(t *testing.T) {
	texts := []string{"control: {link_dirs: []}\nnode: {name: '007', labels: {a: 'null', b: ''}}", fmt.Sprintf(inPort, "from: [10.0.0.0/8, '::1']"), "mesh: {advertise: '192.0.2.1:1'}"}
	texts = append(texts, `devices: {rules: [{match: {product: "ä\n\x7f\u0085"}}]}`)
	for _, form := range forms {
		texts = append(texts, fmt.Sprintf(form.around, form.key+": "+form.values[0]))
	}

	for _, text := range texts {
		want, err := load(t, text)
		if err != nil {
			t.Fatal(err)
		}

		asYAML, _ := want.ShowYAML()
		asJSON, _ := want.ShowJSON()
		if !json.Valid(asJSON) {
			t.Errorf("ShowJSON returned invalid JSON: %s", asJSON)
		}
		for _, out := range [][]byte{asYAML, asJSON} {
			if have, err := load(t, string(out)); err != nil || have.Differences(want) != nil {
				t.Errorf("%s\nreloaded with differences %v, error %v; want neither", out, have.Differences(want), err)
			}
		}
	}
}

func TestShowHidesKey(t *testing.T) {
	key := strings.Repeat("A", 43) + "="
	out := shown(t, "esphome: {key: "+key+"}")
	if _, err := load(t, out); strings.Contains(out, key) || err == nil {
		t.Errorf("%s\nshows the key, or loads without it: %v", out, err)
	}
}

func TestLimits(t *testing.T) {
	list := func(format string, n int) string {
		var b strings.Builder
		for i := range n {
			fmt.Fprintf(&b, format, i)
		}
		return b.String()
	}

	for name, test := range map[string]struct{ text, want string }{
		"size":        {"#" + strings.Repeat(" ", 2<<20), "longer than 2097152 bytes"},
		"values":      {"a: {" + strings.Repeat("a,", 1e6) + "}", "more than 300000 keys and values"},
		"aliases":     {"devices: {rules: [&r {allow: [" + strings.Repeat("a,", 1000) + "]}" + strings.Repeat(",*r", 1000) + "]}", "more than 300000 keys and values"},
		"long alias":  {"a: [&r " + strings.Repeat("x", 1e5) + strings.Repeat(",*r", 1000) + "]", "more than 300000 keys and values"},
		"in a string": {"a: [&r '{" + strings.Repeat("a,", 1000) + "}'" + strings.Repeat(",*r", 1000) + "]", "more than 300000 keys and values"},
		"rules":       {"devices:\n  rules:\n" + strings.Repeat("  - {}\n", 20001), "has 20001 items; use at most 20000"},
		"attachments": {"attachments:\n" + strings.Repeat("- {}\n", 10001), "has 10001 items; use at most 10000"},
		"mistakes":    {list("k%d: a\n", 1000), "stopped after 100 errors"},
	} {
		if _, err := load(t, test.text); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: Load returned %.300v, want an error containing %q", name, err, test.want)
		}
	}

	config, err := load(t, "devices:\n  rules:\n"+list("  - {match: {serial: S%d}, name: d%[1]d, line: 9600e71}\n", 20000))
	if err != nil || len(config.Devices.Rules) != 20000 || reflect.DeepEqual(config.Devices.Rules[0], config.Devices.Rules[19999]) {
		t.Errorf("at the limit: got %d rules, error %v; want 20000 distinct rules", len(config.Devices.Rules), err)
	}
}
