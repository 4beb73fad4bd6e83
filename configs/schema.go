package configs

import (
	"encoding"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/configs/internal/yamlfile"
	"github.com/serialspan/serialspan/mesh/spelling"
)

var (
	durationType        = reflect.TypeFor[time.Duration]()
	addrPortType        = reflect.TypeFor[netip.AddrPort]()
	textUnmarshalerType = reflect.TypeFor[encoding.TextUnmarshaler]()
)

// fieldKey returns the key of a struct field, "" if it has none in the file.
func fieldKey(f reflect.StructField) string {
	key := f.Tag.Get("mapstructure")
	if key == "-" {
		return ""
	}
	return key
}

// isText reports whether t implements encoding.TextUnmarshaler, and so is written as a single scalar.
func isText(t reflect.Type) bool { return reflect.PointerTo(t).Implements(textUnmarshalerType) }

// leaf is a configuration key that holds a value, as opposed to a section with further keys. A whole list
// or map is one leaf.
type leaf struct {
	key   string // "node.state_dir"
	field reflect.StructField
	value reflect.Value
}

// variable returns the name of the leaf's environment variable.
func (l leaf) variable() string {
	return variablePrefix + strings.ToUpper(strings.ReplaceAll(l.key, ".", "_"))
}

// leaves lists the leaves of a Config in the order of the schema.
func leaves(config Config) []leaf { return leavesOf(reflect.ValueOf(config), "") }

func leavesOf(v reflect.Value, prefix string) []leaf {
	var all []leaf
	for i := range v.NumField() {
		field := v.Type().Field(i)
		key := fieldKey(field)
		switch {
		case key == "":
		case field.Type.Kind() == reflect.Struct && !isText(field.Type):
			all = append(all, leavesOf(v.Field(i), prefix+key+".")...)
		default:
			all = append(all, leaf{key: prefix + key, field: field, value: v.Field(i)})
		}
	}
	return all
}

// walker converts YAML nodes into the plain values that the loader merges. It also checks each node
// against its Go type.
type walker struct {
	*places
	source string
	keys   map[reflect.Type]keys
}

func newWalker(where *places, source string) *walker {
	return &walker{places: where, source: source, keys: map[reflect.Type]keys{}}
}

func (w *walker) place(n *yaml.Node) place { return place{w.source, n.Line} }

// value converts n to a plain value for type t. It returns nil if n is null or invalid, and adds a problem
// if n is invalid.
func (w *walker) value(n *yaml.Node, t reflect.Type, key, oneof string) any {
	n = resolved(n)
	w.at[key] = w.place(n)
	if t == reflect.TypeFor[client.Sources]() {
		return w.sources(n, key)
	}
	if yamlfile.IsNull(n) && (isAllow(key) || isStandby(key)) {
		return []any{} // the list's items are commented out; an empty list differs from a missing list
	}
	if yamlfile.IsNull(n) {
		return nil
	}

	if t != durationType && !isText(t) {
		switch t.Kind() {
		case reflect.Struct:
			if value, ok := w.shortForm(n, t, key); ok {
				return value
			}
			if isUSB(key) {
				return w.usb(n, t, key)
			}
			return w.mapping(n, t, key)
		case reflect.Map:
			return w.words(n, key)
		case reflect.Slice:
			return w.list(n, t.Elem(), key, oneof)
		}
	}

	switch {
	case n.Kind == yaml.MappingNode && len(n.Content) == 2 && n.Content[0].Kind == yaml.MappingNode:
		w.add(w.place(n), key, "YAML reads an unquoted template as a mapping").advise("put it in quotes, such as \"{{.Node}}\"")
		return nil
	case n.Kind != yaml.ScalarNode:
		w.add(w.place(n), key, "expected a single value, got %s", kindName(n))
		return nil
	}
	return w.scalar(n, t, key, oneof)
}

// keys describes the configuration keys of a struct. known lists them in order, and fields maps each to its field.
type keys struct {
	known  []string
	fields map[string]reflect.StructField
}

func (w *walker) keysOf(t reflect.Type) keys {
	k, ok := w.keys[t]
	if ok {
		return k
	}
	k.fields = map[string]reflect.StructField{}
	for field := range t.Fields() {
		if key := fieldKey(field); key != "" {
			k.fields[key] = field
			k.known = append(k.known, key)
		}
	}
	w.keys[t] = k
	return k
}

func (w *walker) mapping(n *yaml.Node, t reflect.Type, key string) any {
	n = w.asMapping(n, key)
	if n == nil {
		return nil
	}

	k, all := w.keysOf(t), pairs(n)
	out := map[string]any{}
	seen := map[string]int{} // index in all
	for i := 0; i+1 < len(all) && !w.isFull(); i += 2 {
		name, value := all[i], all[i+1]
		word := name.Value
		if word == "true" && t == reflect.TypeFor[RS485]() {
			word = "on" // a YAML 1.1 tool has rewritten the key "on" as "true"
		}

		full := joinKey(key, word)
		field, ok := k.fields[word]
		first, twice := seen[word]
		switch {
		case !ok:
			w.add(w.place(name), full, "unknown key").advise("%s", unknownKeyAdvice(key, name, value, k.known))
		case twice:
			w.add(w.place(name), full, "duplicate key, first set on line %d", all[first].Line).
				advise("%s", duplicateKeyAdvice(all[first], all[first+1], value))
		default:
			seen[word] = i
			if v := w.value(value, field.Type, full, field.Tag.Get("oneof")); v != nil {
				out[word] = v
			}
		}
	}
	return out
}

func suggestion(word string, known []string) string {
	if best := nearest(word, known); best != "" {
		return fmt.Sprintf("did you mean %q?", best)
	}
	return "use one of: " + strings.Join(known, ", ")
}

// sectionAdvice returns advice to move an unknown key to the section that has a key of that name. If no
// other section has one, it returns the argument otherwise.
func sectionAdvice(section, word, otherwise string) string {
	for _, l := range leaves(Config{}) {
		if i := strings.LastIndexByte(l.key, '.'); i > 0 && l.key[i+1:] == word && l.key[:i] != section {
			return fmt.Sprintf("it belongs in %s: move %q under %q", l.key[:i], word+":", l.key[:i]+":")
		}
	}
	return otherwise
}

// words reads a mapping with user-defined keys and string values, such as node.labels.
func (w *walker) words(n *yaml.Node, key string) any {
	n = w.asMapping(n, key)
	if n == nil {
		return nil
	}
	all := pairs(n)
	if len(all) > 2*maxItems {
		w.add(w.place(n), key, "has %d keys", len(all)/2).advise("use at most %d", maxItems)
		return nil
	}

	out := map[string]any{}
	for i := 0; i+1 < len(all); i += 2 {
		name, value := all[i], all[i+1]
		full := joinKey(key, name.Value)
		if _, twice := out[name.Value]; twice {
			w.add(w.place(name), full, "duplicate key").advise("keep one")
			continue
		}
		if name.Value != strings.ToLower(name.Value) {
			// viper would silently change the key to lower case.
			w.add(w.place(name), full, "contains upper-case letters").advise("use lower case")
			continue
		}
		if v := w.value(value, reflect.TypeFor[string](), full, ""); v != nil {
			out[name.Value] = v
		}
	}
	return out
}

// list reads a list. A single item may be written without a list around it: join: server, or attachments:
// {device: garage-zwave, …}.
func (w *walker) list(n *yaml.Node, elem reflect.Type, key, oneof string) any {
	hasKeys := elem.Kind() == reflect.Struct && !isText(elem)
	isWord := n.Kind == yaml.ScalarNode
	splitsAtCommas := !hasKeys && key != "control.link_dirs"
	switch {
	case isWord && splitsAtCommas && n.Value != "": // a path in link_dirs may contain a comma
		n = commaList(n.Value, n.Line)
	case isWord && !hasKeys, hasKeys && (n.Kind == yaml.MappingNode || strings.HasPrefix(strings.TrimSpace(n.Value), "{")):
		n = &yaml.Node{Kind: yaml.SequenceNode, Line: n.Line, Content: []*yaml.Node{n}}
	}

	if n.Kind != yaml.SequenceNode {
		w.add(w.place(n), key, "expected a list, got %s", kindName(n)).advise("use [ … ] or lines that begin with \"- \"")
		return nil
	}
	if len(n.Content) > maxItemsAt(key) {
		w.add(w.place(n), key, "has %d items", len(n.Content)).advise("use at most %d", maxItemsAt(key))
		return nil
	}

	out := []any{}
	for i, item := range n.Content {
		if w.isFull() {
			return nil
		}
		at := fmt.Sprintf("%s[%d]", key, i)
		v := w.value(item, elem, at, oneof)
		item = resolved(item)
		isEmpty := yamlfile.IsNull(item) || (item.Kind == yaml.ScalarNode && item.Value == "")
		if v == nil && isEmpty {
			w.add(w.place(item), at, "is empty").advise("remove it")
		}
		out = append(out, v)
	}

	if slices.Contains(out, nil) {
		return nil // an item was invalid, and dropping it would shift the indices of the others
	}
	return out
}

// sources reads a list of addresses as the text of a client.Sources.
func (w *walker) sources(n *yaml.Node, key string) any {
	if yamlfile.IsNull(n) { // a list whose items are commented out must not let everybody in
		n = &yaml.Node{Kind: yaml.SequenceNode, Line: n.Line}
	}
	items, ok := w.list(n, reflect.TypeFor[string](), key, "").([]any)
	if !ok {
		return nil
	}
	var words []string
	for _, item := range items {
		words = append(words, item.(string))
	}
	text := strings.Join(words, ",")
	if text == "" {
		w.add(w.place(n), key, "is empty").advise("list the addresses that may connect, or remove it to allow all")
	}
	return text
}

func (w *walker) scalar(n *yaml.Node, t reflect.Type, key, oneof string) any {
	text, ok := w.withoutMisplacedSecret(n, key)
	switch {
	case !ok:
		return nil
	case oneof != "":
		words := strings.Fields(oneof)
		if word := oneOf(text, words); word != "" {
			return word
		}
		w.add(w.place(n), key, "%q is not supported", text).advise("use one of: %s", strings.Join(words, ", "))
		return nil
	case t == durationType:
		d, ok := spelling.Duration(text)
		mayBeZero := strings.Contains(key, ".rs485.") // for other keys, zero would mean the default
		isTooShort := d < 0 || (d == 0 && !mayBeZero)
		if !ok || isTooShort || d > maxAge {
			w.add(w.place(n), key, "%q is not a duration between 0 and 24h", text).advise("%s", spelling.DurationAdvice(text, "15s or 500ms"))
			return nil
		}
		return d
	case t == addrPortType:
		if _, err := netip.ParseAddrPort(text); err != nil {
			w.add(w.place(n), key, "%q is not a valid IP:PORT", text).advise("use an address such as 203.0.113.7:%d", DefaultPort)
			return nil
		}
		return text
	case isText(t):
		parsed := reflect.New(t)
		if err := parsed.Interface().(encoding.TextUnmarshaler).UnmarshalText([]byte(text)); err != nil {
			w.reportError(key, err)
			return nil
		}
		return text
	case t.Kind() == reflect.Bool:
		on, ok := spelling.Bool(text)
		if !ok {
			w.add(w.place(n), key, "%q is neither true nor false", text)
			return nil
		}
		return on
	case t.Kind() == reflect.Int:
		number, err := strconv.Atoi(strings.TrimSpace(text))
		if err != nil || number <= 0 {
			w.add(w.place(n), key, "%q is not a positive integer", text)
			return nil
		}
		return number
	}

	return text
}

func joinKey(prefix, key string) string {
	if prefix == "" {
		return key
	}
	return prefix + "." + key
}

func kindName(n *yaml.Node) string {
	switch n.Kind {
	case yaml.MappingNode:
		return "a mapping"
	case yaml.SequenceNode:
		return "a list"
	}
	return fmt.Sprintf("%q", n.Value)
}

// duplicateKeyAdvice returns advice for a key that occurs twice in a mapping, typically because a snippet
// was pasted at the end of the file. first is the first occurrence of the key. firstValue and secondValue
// are the values of the two occurrences.
func duplicateKeyAdvice(first, firstValue, secondValue *yaml.Node) string {
	second, target := first.Value, first
	firstValue = resolved(firstValue)
	secondValue = resolved(secondValue)

	// If the second "devices:" contains only "rules:", its items belong under the first "rules:".
	for secondValue.Kind == yaml.MappingNode && len(secondValue.Content) == 2 && secondValue.Content[1].Kind != yaml.ScalarNode {
		key, value := entryOf(firstValue, secondValue.Content[0].Value)
		if key == nil {
			break
		}
		target = key
		firstValue = resolved(value)
		secondValue = secondValue.Content[1]
	}

	what := "keys"
	switch secondValue.Kind {
	case yaml.SequenceNode:
		what = "items"
	case yaml.MappingNode:
	default:
		return "keep one"
	}
	return fmt.Sprintf("move these %s under %q on line %d, and delete this %q", what, target.Value+":", target.Line, second+":")
}

// entryOf returns a key of a mapping and its value, or nil.
func entryOf(mapping *yaml.Node, word string) (key, value *yaml.Node) {
	for i := 0; mapping != nil && mapping.Kind == yaml.MappingNode && i+1 < len(mapping.Content); i += 2 {
		if mapping.Content[i].Value == word {
			return mapping.Content[i], mapping.Content[i+1]
		}
	}
	return nil, nil
}
