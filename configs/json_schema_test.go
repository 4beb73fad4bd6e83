package configs_test

import (
	"cmp"
	"encoding"
	"encoding/json"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/configs"
)

// object is a JSON Schema.
type object = map[string]any

// jsonSchema generates serialspan.schema.json. The schema accepts the same structure and keywords as Load. It does
// not validate free-form strings or constraints between keys.
func jsonSchema(t *testing.T, meanings map[string]meaning) []byte {
	t.Helper()
	root := schemaMaker(meanings).mapping(reflect.TypeFor[configs.Config]())
	root["$schema"] = "http://json-schema.org/draft-07/schema#"
	root["title"] = "serialspan.yaml"
	root["$comment"] = `Made by "go test ./configs -run TestReference -update"; do not edit.`
	text, err := json.MarshalIndent(root, "", " ")
	if err != nil {
		t.Fatal(err)
	}
	return append(text, '\n')
}

type schemaMaker map[string]meaning

// mapping returns the schema of a struct. A pattern applies only to strings, and properties only to objects.
func (m schemaMaker) mapping(t reflect.Type) object {
	properties := object{}
	for field := range t.Fields() {
		key := field.Tag.Get("mapstructure")
		if key == "-" {
			continue
		}
		schema, about := m.value(field.Type, strings.Fields(field.Tag.Get("oneof"))), m[t.Name()+"."+field.Name]
		if about.initial != "" {
			about.text += " Default: " + about.initial + "."
		}
		schema["description"] = cmp.Or(about.text, "The keys that a device must have.")
		properties[key] = schema
	}

	schema := object{"type": []string{"object", "string", "null"}, "pattern": `^\s*(\{|$)`, "properties": properties, "additionalProperties": false}
	switch t {
	case reflect.TypeFor[client.File](), reflect.TypeFor[configs.RS485]():
		schema["type"] = []string{"object", "string", "boolean", "null"}
		delete(schema, "pattern")
	case reflect.TypeFor[profile.Match]():
		return object{"anyOf": []object{schema, {"type": "array", "items": schema, "maxItems": 1}}}
	case reflect.TypeFor[client.AttachmentSpec]():
		schema["required"] = []string{"device"}
	}

	if on, ok := properties["on"]; ok {
		schema["patternProperties"] = object{"^true$": on} // YAML 1.1 parses the key "on" as true
	}
	return schema
}

func (m schemaMaker) value(t reflect.Type, words []string) object {
	scalar := []string{"string", "number", "boolean", "null"} // Load treats 007 and yes as strings
	switch t {
	case reflect.TypeFor[profile.Busy]():
		words = []string{"kick", "refuse", "wait", "share"}
	case reflect.TypeFor[client.Assist]():
		words = []string{string(client.AssistZWave), string(client.AssistZigbee)}
	case reflect.TypeFor[client.Hangup]():
		words = []string{"auto", string(client.HangupOutage), string(client.HangupReplug), string(client.HangupNever)}
	case reflect.TypeFor[client.Sources](), reflect.TypeFor[[]netip.AddrPort]():
		t = reflect.TypeFor[[]string]()
	}

	switch {
	case len(words) > 0:
		return wordSchema(words)
	case t.Kind() == reflect.Bool:
		schema := wordSchema([]string{"on", "off"})
		schema["anyOf"].([]object)[0] = object{"type": "boolean"}
		return schema
	case t.Kind() == reflect.Int64: // a duration, which needs a unit
		return object{"type": []string{"string", "boolean", "null"}, "pattern": `^[^\d]*$|\d\s*[^\d\s.,]`, "examples": []string{"15s", "500ms"}}
	case reflect.PointerTo(t).Implements(reflect.TypeFor[encoding.TextUnmarshaler]()):
	case t.Kind() == reflect.Struct:
		return m.mapping(t)
	case t.Kind() == reflect.Map:
		return object{"type": []string{"object", "string", "null"}, "additionalProperties": object{"type": scalar}}
	case t.Kind() == reflect.Slice:
		item := m.value(t.Elem(), nil)
		return object{"anyOf": []object{{"type": "array", "items": item}, item}}
	}
	return object{"type": scalar}
}

// wordSchema returns a schema that suggests words for completion, and also accepts their alternative spellings.
func wordSchema(words []string) object {
	all, others := slices.Clone(words), []any{nil}
	if slices.Contains(words, "on") {
		all, others = append(all, "true", "yes", "y", "1"), append(others, true, 1)
	}
	if slices.Contains(words, "off") {
		all, others = append(all, "false", "no", "n", "0"), append(others, false, 0)
	}
	if slices.Contains(words, "warn") {
		all = append(all, "warning")
	}

	var pattern strings.Builder // JSON Schema patterns have no case-insensitive flag
	for _, r := range strings.Join(all, "|") {
		if unicode.IsLetter(r) {
			pattern.WriteString("[" + string(r) + string(unicode.ToUpper(r)) + "]")
		} else {
			pattern.WriteRune(r)
		}
	}
	return object{"anyOf": []object{{"enum": words}, {"type": "string", "pattern": "^(" + pattern.String() + ")$"}, {"enum": others, "doNotSuggest": true}}}
}
