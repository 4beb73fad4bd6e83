package configs_test

import (
	"bytes"
	"cmp"
	"encoding"
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/configs"
)

var update = flag.Bool("update", false, "write REFERENCE.md")

// TestReference compares REFERENCE.md, serialspan.schema.json and ruleTemplateFile with the schema: keys, types and
// defaults come from the structs, the meaning from the comments of their fields.
func TestReference(t *testing.T) {
	t.Setenv("XDG_STATE_HOME", "") // keep this host's paths out of the page
	r := reference{meanings: meanings(t)}
	r.page()
	for file, want := range map[string][]byte{
		"REFERENCE.md": r.out.Bytes(), "serialspan.schema.json": jsonSchema(t, r.meanings), ruleTemplateFile: ruleTemplate(t, r.meanings),
	} {
		if have, _ := os.ReadFile(file); bytes.Equal(have, want) {
			continue
		}
		if !*update {
			t.Errorf("%s is out of date: run go test ./configs -run TestReference -update", file)
		} else if err := os.WriteFile(file, want, 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// formsAndLimits is the last part of the page, with ´ in place of backquotes. TestForms and TestLimits verify its
// claims.
const formsAndLimits = `
## Forms

The file, the environment, flags and profiles take the same forms. A form with two meanings, such as ´hold: 15´, is an error.

| value | forms |
|---|---|
| line settings | ´9600n81´, ´9600´, ´9600 8N1´, ´9600,8,N,1´, ´115200-8-N-1´, ´9600e71/rtscts´, ´9600 7E1 XON/XOFF´ |
| ´true´ and ´false´, ´on´ and ´off´ | either pair, ´yes´ and ´no´, ´y´ and ´n´, ´1´ and ´0´ |
| a word of a list | any case. Names, and a rule's ´kind´, keep their case; keys are in lower case |
| USB ID | ´0658´, ´0x0658´, ´0x658´ |
| duration | ´90s´, ´90 s´, ´1.5 min´, ´1 min 30 sec´, ´1 day´ |
| size | ´64kB´, ´64k´, ´1.5 MB´, ´1MiB´; k is 1000, Ki is 1024 |
| address to listen on | ´IP:PORT´, ´tcp://IP:PORT´, or a port. That means 127.0.0.1 for an attachment and for ´http´, else all addresses |
| list | also one item without a list, and words with commas |
| mapping | also a string that holds one: ´match: "{serial: A1B2}"´ |
| file | UTF-8, or UTF-16 with a byte order mark; any line ends; ´.yml´ where there is no ´.yaml´. A secret may have quotes and line breaks |

## Limits

A configuration beyond a limit is refused as a whole.

| what | at most |
|---|---|
| the file | 2 MiB |
| keys and values in a file; an alias counts as a copy, and 64 bytes of a long text as one more | 300,000 |
| rules, and items of any other list | 20,000 |
| attachments in the configuration | 10,000 |
| a file of profiles | 256 KiB, and 1,000 recipes |

A file cannot include another. A host publishes at most 256 devices, however many its rules match.
`

// sectionExamples holds an example for each section of the page.
var sectionExamples = map[string]string{
	"node":    "node: {name: garage, labels: {zone: garage}}",
	"cluster": `cluster: {join: [cloud.example.net, "192.168.1.10:51821"]}`,
	"mesh":    `mesh: {advertise: ["203.0.113.7:51821"], relay: on}`,
	"devices": `devices:
  publish: listed
  rules:
    - {match: {vid: "0403", pid: "6001", serial: BG00Q7KD}, name: generator, line: 9600n81, protocol: modbus}
    - {match: {path: /dev/ttyAMA0}, name: meter, busy: share, expect: 30s}
    - {connect: "tcp://192.168.1.23:23", name: attic-zwave, kind: zwave, hold: 2m}`,
	"attachments": `attachments:
  - {device: garage-zwave, pty: {link: /dev/serialspan/garage-zwave, group: dialout}}
  - {device: generator, modbus: "127.0.0.1:5020"}
  - {device: meter, tcp: ":2001", expose: true, busy: share, read_only: true, from: [192.168.1.0/24]}`,
	"esphome": "esphome: {devices: [garage-zwave, garage-zigbee]}",
	"control": "control: {group: serialspan}",
	"http":    `http: {listen: ":9646", token_file: http.token}`,
	"log":     "log: {level: debug, format: json}",
}

// Every section must have an example that loads without errors.
func TestReferenceExamples(t *testing.T) {
	for field := range reflect.TypeFor[configs.Config]().Fields() {
		key := field.Tag.Get("mapstructure")
		if key == "-" {
			continue
		}
		file := filepath.Join(t.TempDir(), "serialspan.yaml")
		if err := os.WriteFile(file, []byte(sectionExamples[key]), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := configs.Load(file); err != nil || !strings.HasPrefix(sectionExamples[key], key+":") {
			t.Errorf("the example of %s is missing or wrong: %v", key, err)
		}
	}
}

type reference struct {
	meanings map[string]meaning // by "Type.Field"
	out      bytes.Buffer
}

func (r *reference) page() {
	r.out.WriteString(`# Configuration reference

<!-- Made from the schema by "go test ./configs -run TestReference -update"; do not edit. -->

**Which file.** The agent reads the file that ` + "`--config` or `$SERIALSPAN_CONFIG`" + ` names. Without them it reads the first existing file among
` + "`./serialspan.yaml`, `~/.config/serialspan/serialspan.yaml` and `/etc/serialspan/serialspan.yaml`" + `. Root skips the second. An unknown key is an error that names its line.
The paths on this page are for Linux. [Windows](../docs/windows.md#install) and [macOS](../docs/macos.md#install) use different paths, and reject some keys.

**Environment.** A variable overrides its key in the file, and ` + "`serialspan agent --set KEY=VALUE`" + ` overrides both. In a variable, separate the items
of a list with commas, and write a list of mappings as YAML in one line. A misspelt variable is ignored, and gets a note in the log and in ` + "`status`" + `.

**Changes.** The agent watches the file. Changes to ` + "`devices`, `attachments`, `esphome`, `cluster.join`, `cluster.nodes`, `cluster.admins`, `node.labels`" + `
and ` + "`log.level`" + ` apply immediately, and so do new items in ` + "`cluster.allow`" + `. For other keys ` + "`serialspan status`" + ` says that the agent has to be restarted.
If the file is invalid or becomes empty, the agent keeps its last valid configuration, and ` + "`serialspan status`" + ` shows the error.

**Checking.** ` + "`serialspan config check`" + ` finds errors without an agent, and ` + "`serialspan config show`" + ` prints the result with its defaults. Editors
complete and check the file with its [JSON Schema](serialspan.schema.json), which the packages install as ` + "`/usr/share/serialspan/serialspan.schema.json`" + `.
Values have several [forms](#forms), and a file has [limits](#limits).
`)

	defaults := configs.Default()
	v := reflect.ValueOf(defaults)
	for i := range v.NumField() {
		if key := v.Type().Field(i).Tag.Get("mapstructure"); key != "-" {
			r.section(v.Type().Field(i), v.Field(i), key)
		}
	}

	r.out.WriteString(strings.ReplaceAll(formsAndLimits, "´", "`"))
}

func (r *reference) section(field reflect.StructField, v reflect.Value, key string) {
	fmt.Fprintf(&r.out, "\n## %s\n\n", key)
	inner := field.Type
	if inner.Kind() == reflect.Slice {
		inner = inner.Elem()
		fmt.Fprintf(&r.out, "A list; `%s`. ", variable(key))
	}
	about := r.meanings["Config."+field.Name].text
	fmt.Fprintf(&r.out, "%s\n\n```yaml\n%s\n```\n\n| key | type | default | environment | meaning |\n|---|---|---|---|---|\n", about, sectionExamples[key])
	if field.Type.Kind() == reflect.Slice {
		r.rows(inner, reflect.Value{}, key+"[].")
		return
	}
	r.rows(inner, v, key+".")
}

func (r *reference) rows(t reflect.Type, v reflect.Value, prefix string) {
	for i := range t.NumField() {
		field := t.Field(i)
		if field.Tag.Get("mapstructure") == "-" {
			continue
		}

		key := prefix + field.Tag.Get("mapstructure")
		var value reflect.Value
		if v.IsValid() {
			value = v.Field(i)
		}

		elem := field.Type
		list := elem.Kind() == reflect.Slice && elem.Elem().Kind() == reflect.Struct && elem.Elem() != reflect.TypeFor[netip.AddrPort]()
		if list {
			elem = elem.Elem()
		}
		nested := !list && elem.Kind() == reflect.Struct && !reflect.PointerTo(elem).Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
		meaning := r.meanings[t.Name()+"."+field.Name]
		if nested && meaning.text == "" {
			r.rows(elem, value, key+".")
			continue
		}

		env := "-"
		if !nested && !strings.Contains(key, "[]") { // a section has no variable
			env = "`" + variable(key) + "`"
		}
		fmt.Fprintf(&r.out, "| `%s` | %s | %s | %s | %s |\n", key, typeName(field), cmp.Or(meaning.initial, defaultText(field.Type, value)), env, meaning.text)
		switch {
		case list:
			r.rows(elem, reflect.Value{}, key+"[].")
		case nested:
			r.rows(elem, value, key+".")
		}
	}
}

func variable(key string) string {
	return "SERIALSPAN_" + strings.ToUpper(strings.ReplaceAll(key, ".", "_"))
}

func typeName(f reflect.StructField) string {
	if words := f.Tag.Get("oneof"); words != "" {
		return "`" + strings.ReplaceAll(words, " ", "`, `") + "`"
	}

	switch f.Type {
	case reflect.TypeFor[time.Duration](), reflect.TypeFor[client.Duration]():
		return "duration: `15s`, `500ms`"
	case reflect.TypeFor[client.File]():
		if f.Name == "USB" {
			return "`true`, path, or mapping"
		}
		return "path, or mapping"
	case reflect.TypeFor[line.Settings]():
		return "text"
	case reflect.TypeFor[configs.Size]():
		return "size: `64kB`, `1MB`"
	case reflect.TypeFor[configs.Budget]():
		return "size: `10MB`"
	case reflect.TypeFor[configs.Age]():
		return "duration, or `off`"
	case reflect.TypeFor[client.FileMode]():
		return "octal"
	case reflect.TypeFor[[]netip.AddrPort]():
		return "list of IP:PORT"
	case reflect.TypeFor[[]string](), reflect.TypeFor[client.Sources]():
		if f.Name == "Standby" {
			return "`true`, `false`, or list"
		}
		return "list"
	case reflect.TypeFor[int]():
		return "number"
	}

	switch f.Type.Kind() {
	case reflect.Slice:
		return "list of mappings"
	case reflect.Map, reflect.Struct:
		return "mapping"
	case reflect.Bool:
		return "`true`, `false`"
	}
	return "text"
}

func defaultText(t reflect.Type, v reflect.Value) string {
	switch {
	case v.IsValid() && !v.IsZero():
	case t.Kind() == reflect.Bool:
		return "`false`"
	default:
		return "empty"
	}
	switch value := v.Interface().(type) {
	case []string:
		return "`[" + strings.Join(value, ", ") + "]`"
	case map[string]string:
		return "empty"
	default:
		return fmt.Sprintf("`%v`", value)
	}
}

// meaning is the description of a key, taken from its field's comment.
type meaning struct {
	text    string
	initial string // the default, or "" if the comment gives none
}

// meanings returns each field's comment as a single line, keyed by "Type.Field". Each struct type also gets an
// empty entry.
func meanings(t *testing.T) map[string]meaning {
	t.Helper()
	all := map[string]meaning{}
	for _, name := range []string{"config.go", "websocket.go", "../bridge/client/attachment.go", "../bridge/profile/match.go"} {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}

		ast.Inspect(file, func(n ast.Node) bool {
			spec, ok := n.(*ast.TypeSpec)
			if !ok {
				return true
			}
			if body, ok := spec.Type.(*ast.StructType); ok {
				all[spec.Name.Name] = meaning{}
				for _, field := range body.Fields.List {
					comment := strings.Join(strings.Fields(field.Doc.Text()+field.Comment.Text()), " ")
					text, initial, _ := strings.Cut(strings.ReplaceAll(comment, "|", "\\|"), " Default: ")
					for _, name := range field.Names {
						all[spec.Name.Name+"."+name.Name] = meaning{text, strings.TrimSuffix(initial, ".")}
					}
				}
			}
			return false
		})
	}
	return all
}

// Every key must have a comment, written for users of the configuration file instead of in Go style: "The node's
// name", not "Name is the node's name".
func TestEveryKeyIsDocumented(t *testing.T) {
	all := meanings(t)
	var walk func(v reflect.Type)
	walk = func(v reflect.Type) {
		for field := range v.Fields() {
			if field.Tag.Get("mapstructure") == "-" {
				continue
			}

			elem := field.Type
			if elem.Kind() == reflect.Slice {
				elem = elem.Elem()
			}
			_, known := all[elem.Name()]
			text := all[v.Name()+"."+field.Name].text
			if text == "" && !known {
				t.Errorf("%s.%s has no comment", v.Name(), field.Name)
			}
			if strings.HasPrefix(text, field.Name+" ") {
				t.Errorf("the comment of %s.%s begins with the name of the Go field: write it for the key %s", v.Name(), field.Name, field.Tag.Get("mapstructure"))
			}

			if known {
				walk(elem)
			}
		}
	}

	walk(reflect.TypeFor[configs.Config]())
}
