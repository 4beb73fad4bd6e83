package configs

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/configs/internal/secrets"
)

// hiddenKey replaces the value of esphome.key in the output. Load rejects it, so an agent that is given a
// copy of the output cannot start with a different key by accident.
const hiddenKey = "(hidden)"

// ShowYAML returns the configuration as YAML, in canonical form and with esphome.key hidden. Sections
// include their default values. Rules and attachments have only the keys that are set.
func (c Config) ShowYAML() ([]byte, error) {
	var out bytes.Buffer
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)
	if err := cmp.Or(encoder.Encode(c.shown()), encoder.Close()); err != nil {
		return nil, fmt.Errorf("write configuration: %w", err)
	}
	return out.Bytes(), nil
}

// ShowJSON is like ShowYAML, but returns JSON. Load accepts JSON too.
func (c Config) ShowJSON() ([]byte, error) {
	var out bytes.Buffer
	if err := json.Indent(&out, append(appendJSON(nil, c.shown()), '\n'), "", "  "); err != nil {
		return nil, fmt.Errorf("write configuration: %w", err)
	}
	return out.Bytes(), nil
}

func (c Config) shown() *yaml.Node {
	if c.ESPHome.Key != "" && c.ESPHome.Key != NoKey {
		c.ESPHome.Key = hiddenKey
	}
	return nodeOf(reflect.ValueOf(c), "")
}

// nodeOf converts v, the value of the given key, to a YAML node.
func nodeOf(v reflect.Value, key string) *yaml.Node {
	switch value := v.Interface().(type) {
	case bool:
		return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!bool", Value: fmt.Sprint(value)}
	case int:
		return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!int", Value: fmt.Sprint(value)}
	case time.Duration, client.Duration, Age:
		return textNode(shortDuration(fmt.Sprint(value)))
	case client.Sources:
		return nodeOf(reflect.ValueOf(strings.Split(strings.ReplaceAll(string(value), " ", ""), ",")), key)
	case client.File:
		if value == (client.File{Link: client.UsualLink}) {
			return nodeOf(reflect.ValueOf(true), key)
		}
	case map[string]string:
		n := &yaml.Node{Kind: yaml.MappingNode}
		for _, name := range slices.Sorted(maps.Keys(value)) {
			n.Content = append(n.Content, textNode(name), nodeOf(reflect.ValueOf(value[name]), key))
		}
		return n
	}

	switch {
	case v.Kind() == reflect.Slice:
		n := &yaml.Node{Kind: yaml.SequenceNode}
		for i := range v.Len() {
			n.Content = append(n.Content, nodeOf(v.Index(i), key+"[]"))
		}
		return n
	case v.Kind() != reflect.Struct || isText(v.Type()):
		return textNode(new(secrets.Set).Hide(fmt.Sprint(v.Interface())))
	}

	n := &yaml.Node{Kind: yaml.MappingNode}
	for i := range v.NumField() {
		field := v.Field(i)
		isInList := strings.Contains(key, "[]")
		// Omit zero values that mean "not set". In a section, false and an empty list are shown, because
		// they may override a default.
		zeroMeansUnset := field.Kind() == reflect.String || field.Kind() == reflect.Struct || field.Type() == reflect.TypeFor[Budget]()
		if field.IsZero() && (isInList || zeroMeansUnset) {
			continue
		}

		name := fieldKey(v.Type().Field(i))
		if field.IsZero() && joinKey(key, name) == defaultAllowKey {
			continue // an empty list would deny access to every device
		}
		if name != "" {
			n.Content = append(n.Content, textNode(name), nodeOf(field, joinKey(key, name)))
		}
	}
	return n
}

// textNode returns a string node. It quotes the text if a YAML 1.1 parser could read it as a boolean or a number.
func textNode(text string) *yaml.Node {
	n := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: text}
	if slices.Contains([]string{"on", "off", "yes", "no", "y", "n"}, strings.ToLower(text)) || strings.Trim(text, "0123456789:._") == "" {
		n.Style = yaml.DoubleQuotedStyle
	}
	return n
}

// shortDuration removes trailing zero units, so that 1h0m0s becomes 1h.
func shortDuration(text string) string {
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}

// appendJSON appends a result of nodeOf as JSON, and keeps the order of the keys.
func appendJSON(out []byte, n *yaml.Node) []byte {
	if n.Kind == yaml.ScalarNode {
		if n.Tag != "!!str" {
			return append(out, n.Value...)
		}
		text, _ := json.Marshal(n.Value) // never fails for a string
		for _, r := range string(text) {
			if unicode.IsControl(r) { // JSON allows unescaped control characters from U+007F up, but YAML does not
				out = fmt.Appendf(out, `\u%04x`, r)
			} else {
				out = utf8.AppendRune(out, r)
			}
		}
		return out
	}

	brackets, between := "[]", ",,"
	if n.Kind == yaml.MappingNode {
		brackets, between = "{}", ",:"
	}
	out = append(out, brackets[0])
	for i, child := range n.Content {
		if i > 0 {
			out = append(out, between[i%2])
		}
		out = appendJSON(out, child)
	}
	return append(out, brackets[1])
}
