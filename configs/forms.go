package configs

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/configs/internal/yamlfile"
	"github.com/serialspan/serialspan/mesh/spelling"
)

// normalize replaces alternative spellings of values with the canonical ones. It leaves invalid values for
// check to report.
func (c *Config) normalize() {
	c.Mesh.Listen = spelling.Listen(c.Mesh.Listen, "", "udp")
	c.Mesh.WebSocket.Listen = spelling.Listen(c.Mesh.WebSocket.Listen, "", "tcp")
	c.Mesh.WebSocket.URL = lowerScheme(c.Mesh.WebSocket.URL)
	c.ESPHome.Listen = spelling.Listen(c.ESPHome.Listen, "", "tcp")
	if spelling.Word(c.ESPHome.Key) == NoKey {
		c.ESPHome.Key = NoKey
	}

	if spelling.OnOff(c.HTTP.Listen) == "off" {
		c.HTTP.Listen = "off"
	}
	c.HTTP.Listen = strings.Replace(spelling.Listen(c.HTTP.Listen, "127.0.0.1", "http"), "localhost:", "127.0.0.1:", 1)

	for i, host := range c.Cluster.Join {
		if withPort, err := JoinAddress(host); err == nil {
			c.Cluster.Join[i] = withPort
		}
	}
	for i := range c.Devices.Rules {
		c.Devices.Rules[i].normalize()
	}
	for i := range c.Attachments {
		c.Attachments[i] = c.Attachments[i].Canonical()
	}
}

func (r *Rule) normalize() {
	m := &r.Match
	m.VID = spelling.Hex(m.VID, 4)
	m.PID = spelling.Hex(m.PID, 4)
	m.Interface = spelling.Hex(m.Interface, 2)
	m.Path = portPath(m.Path)
	r.Profile = spelling.Word(r.Profile)
	var settings line.Settings
	if settings.UnmarshalText([]byte(r.Line)) == nil {
		r.Line = settings.String()
	}
	if g, err := profile.ParseGateway(r.Connect); err == nil {
		r.Connect = g.String()
	}
}

func lowerScheme(url string) string {
	if scheme, rest, ok := strings.Cut(url, "://"); ok {
		return strings.ToLower(scheme) + "://" + rest
	}
	return url
}

// oneOf returns the item of words that text is a spelling of, or "" if there is none.
func oneOf(text string, words []string) string {
	word := spelling.OnOff(text)
	if word == "warning" {
		word = "warn"
	}
	if slices.Contains(words, word) {
		return word
	}
	return ""
}

// asMapping returns n as a mapping. n may be a mapping, a string that contains a mapping, or a list whose
// only item is a mapping. Otherwise asMapping returns nil, and adds a problem unless n is an empty string.
func (w *walker) asMapping(n *yaml.Node, key string) *yaml.Node {
	if n.Kind == yaml.SequenceNode && len(n.Content) == 1 && n.Content[0].Kind == yaml.MappingNode {
		return n.Content[0]
	}
	mapping, err := yamlfile.Mapping(n)
	switch {
	case err != nil:
		wrong := err.(*yamlfile.Error)
		w.report(key, "%s", wrong.Cause).advise("%s", wrong.Next)
	case mapping.Kind == yaml.MappingNode:
		return mapping
	case n.Kind != yaml.ScalarNode || n.Value != "": // an empty field in a web form means that the key is not set
		w.add(w.place(n), key, "expected a mapping, got %s", kindName(n))
	}
	return nil
}

// shortForm reads a mapping that is abbreviated to a single value. A client.File may be written as just
// its link, and rs485 and usb as a boolean. ok is false if n is not such an abbreviation.
func (w *walker) shortForm(n *yaml.Node, t reflect.Type, key string) (value any, ok bool) {
	if n.Kind != yaml.ScalarNode || strings.HasPrefix(strings.TrimSpace(n.Value), "{") {
		return nil, false
	}
	on, isBool := spelling.Bool(n.Value)
	switch {
	case isBool && t == reflect.TypeFor[RS485]():
		return map[string]any{"on": on}, true
	case isBool && isUSB(key) && on:
		return map[string]any{"link": client.UsualLink}, true
	case isBool && isUSB(key):
		return nil, true
	case t != reflect.TypeFor[client.File]():
		return nil, false
	}
	link, _ := w.withoutMisplacedSecret(n, key+".link") // cannot fail, because links match keptKeys
	return map[string]any{"link": link}, true
}

func isUSB(key string) bool { return strings.HasSuffix(key, "]."+string(client.KindUSB)) }

// pairs returns the keys and values of a mapping, alternating. It includes the entries that merge keys (<<) add.
func pairs(n *yaml.Node) []*yaml.Node {
	var own, merged []*yaml.Node
	for i := 0; i+1 < len(n.Content); i += 2 {
		sources := []*yaml.Node{n.Content[i+1]}
		if sources[0].Kind == yaml.SequenceNode {
			sources = sources[0].Content
		}
		isNoMapping := func(s *yaml.Node) bool { return resolved(s).Kind != yaml.MappingNode }
		if n.Content[i].Tag != "!!merge" || slices.ContainsFunc(sources, isNoMapping) {
			own = append(own, n.Content[i], n.Content[i+1])
			continue
		}
		for _, source := range sources {
			merged = append(merged, pairs(resolved(source))...)
		}
	}
	if merged == nil {
		return own
	}

	has := map[string]bool{}
	for i := 0; i < len(own); i += 2 {
		has[own[i].Value] = true
	}
	for i := 0; i < len(merged); i += 2 {
		if !has[merged[i].Value] {
			has[merged[i].Value] = true
			own = append(own, merged[i], merged[i+1])
		}
	}
	return own
}

// resolved returns the target of n if n is an alias, and otherwise n itself.
func resolved(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

// commaList splits text at commas, and returns the parts as a YAML list.
func commaList(text string, line int) *yaml.Node {
	list := &yaml.Node{Kind: yaml.SequenceNode, Line: line}
	for _, word := range strings.SplitN(strings.TrimSuffix(strings.TrimSpace(text), ","), ",", maxItems+1) {
		list.Content = append(list.Content, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: strings.TrimSpace(word), Line: line})
	}
	return list
}

// unknownKeyAdvice suggests a fix for the unknown key name in section. known lists the valid keys of that section.
func unknownKeyAdvice(section string, name, value *yaml.Node, known []string) string {
	if slices.Contains(known, "line") {
		if advice := yamlfile.LineAdvice(name.Value, value.Value); advice != "" {
			return advice
		}
	}
	if key, rest, ok := strings.Cut(name.Value, ":"); ok && slices.Contains(known, key) {
		return fmt.Sprintf("add a space after the colon: %s: %s", key, rest)
	}
	if spelling.IsPort(name.Value) && slices.Contains(known, "line") {
		return "inside { } a comma ends the value, so put it in quotes: line: \"9600,8,N,1\""
	}
	return sectionAdvice(section, name.Value, suggestion(name.Value, known))
}
