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
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/configs"
)

var update = flag.Bool("update", false, "write REFERENCE.md")

// TestReference compares REFERENCE.md with the schema: keys, types and defaults come
// from the structs, the meaning from the comments of their fields.
func TestReference(t *testing.T) {
	have, err := os.ReadFile("REFERENCE.md")
	if err != nil && !*update {
		t.Fatal(err)
	}
	t.Setenv("XDG_STATE_HOME", "") // nothing of this machine gets into the page
	r := reference{meanings: meanings(t)}
	r.page()
	if bytes.Equal(have, r.out.Bytes()) {
		return
	}
	if !*update {
		t.Fatal("REFERENCE.md is not that of the schema: run go test ./configs -run TestReference -update")
	}
	if err := os.WriteFile("REFERENCE.md", r.out.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
}

type reference struct {
	meanings map[string]meaning // by "Type.Field"
	out      bytes.Buffer
}

func (r *reference) page() {
	r.out.WriteString(`# Configuration reference

<!-- Made from the schema by "go test ./configs -run TestReference -update"; do not edit. -->

**Which file.** The agent reads the file that ` + "`--config` or `$SERIALSPAN_CONFIG`" + ` names. Without them it reads the first that exists of
` + "`./serialspan.yaml`, `~/.config/serialspan/serialspan.yaml` and `/etc/serialspan/serialspan.yaml`" + `. An unknown key is an error that names its line.

**Environment.** A variable overrides its key in the file, and ` + "`serialspan agent --set KEY=VALUE`" + ` overrides both. In a variable, separate the items
of a list with commas, and write a list of mappings as YAML in one line.

**Changes.** The agent watches the file. Changes of ` + "`devices`, `attachments`, `esphome`, `cluster.join`, `cluster.nodes`, `cluster.admins`, `node.labels`" + `
and ` + "`log.level`" + ` count at once, and so do new items in ` + "`cluster.allow`" + `. For other keys ` + "`serialspan status`" + ` says that the agent has to be restarted.
If the file has a mistake, the agent keeps its last valid configuration, and ` + "`serialspan status`" + ` shows the mistake.
`)
	defaults := configs.Default()
	v := reflect.ValueOf(defaults)
	for i := range v.NumField() {
		if key := v.Type().Field(i).Tag.Get("mapstructure"); key != "-" {
			r.section(v.Type().Field(i), v.Field(i), key)
		}
	}
}

func (r *reference) section(field reflect.StructField, v reflect.Value, key string) {
	fmt.Fprintf(&r.out, "\n## %s\n\n", key)
	inner := field.Type
	if inner.Kind() == reflect.Slice {
		inner = inner.Elem()
		fmt.Fprintf(&r.out, "A list; `%s`. ", variable(key))
	}
	about := r.meanings["Config."+field.Name].text
	fmt.Fprintf(&r.out, "%s\n\n| key | type | default | environment | meaning |\n|---|---|---|---|---|\n", about)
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
		if !strings.Contains(key, "[]") {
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
	case reflect.TypeFor[configs.Age]():
		return "duration, or `off`"
	case reflect.TypeFor[client.FileMode]():
		return "octal"
	case reflect.TypeFor[[]netip.AddrPort]():
		return "list of IP:PORT"
	case reflect.TypeFor[[]string](), reflect.TypeFor[client.Sources]():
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

// meaning is what the comment of a field says about its key.
type meaning struct {
	text    string
	initial string // the default, "" where the comment doesn't say it
}

// meanings returns the comments of all fields, by "Type.Field", each in one line. The types
// are in it too, without a text.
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

// TestEveryKeyHasAMeaning: each key has a comment, and that is written for people who
// know the key: "The node's name", not "Name is the node's name".
func TestEveryKeyHasAMeaning(t *testing.T) {
	all := meanings(t)
	var walk func(v reflect.Type)
	walk = func(v reflect.Type) {
		for i := range v.NumField() {
			field := v.Field(i)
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
