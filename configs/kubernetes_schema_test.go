package configs_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/configs"
)

// ruleTemplateFile has the keys of a SerialDevice's spec.rule, for the chart's CustomResourceDefinition.
const ruleTemplateFile = "../deploy/helm/serialspan/templates/_rule.tpl"

// durationPattern matches a number with a unit, or several. The agent checks the units.
const durationPattern = `^([0-9]+([.][0-9]+)? ?[a-zµ]+ ?)+$`

// ruleTemplate generates ruleTemplateFile. Kubernetes accepts only one type for a key, so the schema has the usual
// form of each value, and not all that Load accepts.
func ruleTemplate(t *testing.T, meanings map[string]meaning) []byte {
	t.Helper()
	var out bytes.Buffer
	out.WriteString(`{{- /* Made by "go test ./configs -run TestReference -update"; do not edit. */ -}}` + "\n")
	out.WriteString(`{{- define "serialspan.ruleKeys" -}}` + "\n")

	keys := kubernetesSchemaMaker(meanings).properties(reflect.TypeFor[configs.Rule]())
	delete(keys, "name")
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		text, err := json.Marshal(keys[key])
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&out, "%s: %s\n", key, text)
	}
	out.WriteString("{{- end }}\n")
	return out.Bytes()
}

type kubernetesSchemaMaker map[string]meaning

func (m kubernetesSchemaMaker) properties(t reflect.Type) object {
	properties := object{}
	for field := range t.Fields() {
		key := field.Tag.Get("mapstructure")
		schema := m.value(field.Type, strings.Fields(field.Tag.Get("oneof")))
		if schemaOfKey, isSpecial := kubernetesTypes[t.Name()+"."+field.Name]; isSpecial {
			schema = maps.Clone(schemaOfKey)
		}
		if text := m[t.Name()+"."+field.Name].text; text != "" {
			schema["description"] = strings.NewReplacer("names from cluster.nodes", "names of Kubernetes nodes", "{{", "{ {").Replace(text)
		}
		maps.Copy(schema, kubernetesLimits[t.Name()+"."+field.Name])
		properties[key] = schema
	}

	if on, ok := properties["on"]; ok {
		properties["true"] = on // kubectl reads YAML 1.1, in which the key "on" is a boolean
	}
	return properties
}

// untyped makes the API server accept any type. It needs that for "off", which kubectl turns into false.
const untyped = "x-kubernetes-preserve-unknown-fields"

// kubernetesTypes has the fields with two usual forms, by TYPE.FIELD.
var kubernetesTypes = map[string]object{
	"Rule.Line":    {"x-kubernetes-int-or-string": true},
	"Rule.Standby": {untyped: true},
}

// kubernetesLimits has what the fields' types do not say, by TYPE.FIELD.
var kubernetesLimits = map[string]object{
	"Match.VID":    {"pattern": "^[0-9a-fA-F]{4}$"},
	"Match.PID":    {"pattern": "^[0-9a-fA-F]{4}$"},
	"Match.Serial": {"minLength": 1},
	"Match.Port":   {"minLength": 1},
	"Match.Path":   {"minLength": 1, "description": "A built-in serial port, such as /dev/ttyS1"},
	"Rule.Connect": {"pattern": "^(tcp|rfc2217|modbus|esphome)://", "description": "The address of a gateway: tcp://, rfc2217:// or modbus://HOST:PORT, or esphome://HOST/PORTNAME."},
	"Rule.KeyFile": {"pattern": `^/etc/serialspan-keys/[-\w.]+[.]key$`, "description": "With esphome://, /etc/serialspan-keys/NAME.key, where NAME.key is a key in the agents' Secret."},
	"Rule.Allow":   {"minItems": 1, "description": "The hosts that may open the device: names of Kubernetes nodes, NodeIDs, all or none. Default: devices.default_allow, else every member."},
	"Rule.Match": {"description": "The keys that the port must have.", "x-kubernetes-validations": []object{{
		"rule":    "has(self.serial) || has(self.port) || has(self.path)",
		"message": "add serial, port or path, so that only one adapter can match; see kubectl describe serialhosts",
	}}},
}

func (m kubernetesSchemaMaker) value(t reflect.Type, words []string) object {
	switch {
	case slices.Contains(words, "on"):
		return object{untyped: true, "enum": []any{"on", "off", true, false}}
	case len(words) > 0:
		return object{"type": "string", "enum": words}
	case t == reflect.TypeFor[configs.Age]():
		return object{untyped: true}
	case t == reflect.TypeFor[configs.Size]():
		return object{"x-kubernetes-int-or-string": true}
	case t == reflect.TypeFor[time.Duration]():
		return object{"type": "string", "pattern": durationPattern}
	case t.Kind() == reflect.Struct:
		return object{"type": "object", "properties": m.properties(t)}
	case t.Kind() == reflect.Bool:
		return object{"type": "boolean"}
	case t.Kind() == reflect.Slice:
		return object{"type": "array", "items": m.value(t.Elem(), nil)}
	case t.Kind() == reflect.String:
		return object{"type": "string"}
	}
	panic("no Kubernetes schema for the type " + t.String())
}
