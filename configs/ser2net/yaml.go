package ser2net

import (
	"errors"
	"fmt"
	"iter"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/configs/internal/yamlfile"
)

// define is the value of a ser2net "define" statement, or the error that prevented reading it.
type define struct {
	text string
	err  error
}

// errExternal is the error for a value that ser2net reads from another file. The import does not read such
// files, because they hold passwords and the translation is printed.
var errExternal = errors.New("a value comes from another file, which import does not read; put the value directly in the configuration")

// documentNodes is the number of nodes that each document adds towards maxNodes, to account for the cost
// of its parser.
const documentNodes = 10

var (
	documentMark = regexp.MustCompile(`^(---|\.\.\.)(\s|$)`)
	aliasName    = regexp.MustCompile(`\*([0-9A-Za-z_-]+)`)
)

// readYAML reads the documents of a file one by one.
func (r *reader) readYAML(text string) error {
	var document strings.Builder
	first, number := 1, 0
	for line := range strings.Lines(text) {
		number++
		if documentMark.MatchString(line) {
			if err := r.readDocument(document.String(), first); err != nil {
				return err
			}
			document.Reset()
			first = number
			line = line[3:]
		}
		if strings.HasPrefix(line, "%YAML") {
			line = "\n"
		}
		document.WriteString(" " + line)
	}
	return r.readDocument(document.String(), first)
}

// readDocument reads a document whose lines are indented by one space. first is the number of its first
// line in the file.
func (r *reader) readDocument(text string, first int) error {
	if strings.TrimSpace(text) == "" {
		return nil
	}

	// In ser2net, an alias may refer to an anchor in a different document or file, which the YAML parser
	// would reject. So the document is parsed as the second item of a list. The first item defines a
	// placeholder anchor for each alias.
	var anchors strings.Builder
	seen := map[string]bool{}
	for _, alias := range aliasName.FindAllString(text, maxNodes) {
		if !seen[alias] {
			seen[alias] = true
			anchors.WriteString("&" + alias[1:] + " x,")
		}
	}

	offset := first - 3
	root, err := yamlfile.Parse([]byte("- [" + anchors.String() + "]\n-\n" + text))
	if e, ok := errors.AsType[*yamlfile.Error](err); ok && e.Line > 0 {
		e.Line = max(first, e.Line+offset)
	}
	if err != nil {
		return err
	}

	r.nodes += documentNodes + count(root)
	if err := r.checkLimits(); err != nil {
		return err
	}

	top := root.Content[len(root.Content)-1]
	if top.Kind != yaml.MappingNode && !yamlfile.IsNull(top) {
		return errNoConnections
	}
	for key, value := range pairs(top) {
		if err := r.readStatement(strings.ToLower(key.Value), value); err != nil {
			return fmt.Errorf("line %d: %w", key.Line+offset, err)
		}
		if err := r.checkLimits(); err != nil {
			return err
		}
	}
	return nil
}

func count(n *yaml.Node) int {
	total := 1
	for _, child := range n.Content {
		total += count(child)
	}
	return total
}

// pairs yields the keys and values of a mapping. A key may be repeated, as "connection" is in version 1.
func pairs(n *yaml.Node) iter.Seq2[*yaml.Node, *yaml.Node] {
	return func(yield func(key, value *yaml.Node) bool) {
		for i := 0; n.Kind == yaml.MappingNode && i+1 < len(n.Content); i += 2 {
			if !yield(n.Content[i], n.Content[i+1]) {
				return
			}
		}
	}
}

// readStatement reads a top-level key. In version 1, each key holds one item, which is named by its
// anchor. In version 2, the key is plural, such as "connections", and holds a mapping from names to items.
func (r *reader) readStatement(key string, value *yaml.Node) error {
	kind, isPlural := strings.CutSuffix(key, "s")
	switch kind {
	case "include":
		pattern, err := r.scalar(value)
		if err != nil {
			return fmt.Errorf("include: %w", err)
		}
		return r.include(pattern)
	case "define", "default", "delete_default", "connection", "rotator", "admin", "led":
	default:
		return fmt.Errorf("%.40q is not a ser2net key; check its spelling and indentation", key)
	}

	if !isPlural {
		if kind == "connection" && value.Kind != yaml.MappingNode {
			return errors.New("the connection has no keys; indent its accepter and connector below it")
		}
		r.marker = '*'
		r.readItem(kind, value.Anchor, value)
		return nil
	}

	r.marker = '='
	if value.Kind != yaml.MappingNode && !yamlfile.IsNull(value) {
		return fmt.Errorf("%s is not a mapping; add NAME: before each item", key)
	}
	for name, item := range pairs(value) {
		r.readItem(kind, name.Value, item)
	}
	return nil
}

func (r *reader) readItem(kind, name string, n *yaml.Node) {
	switch kind {
	case "define":
		text, err := r.scalar(n)
		r.defines[name] = define{text, err}
		r.defines[n.Anchor] = define{text, err}
	case "default", "delete_default":
		r.hasLateDefault = r.hasLateDefault || r.isAfterInclude
		r.readDefault(kind, name, n)
	case "connection":
		r.readConnection(name, n)
	case "rotator":
		r.addRotator(name)
	case "admin":
		r.addAdmin()
	}
	if n.Kind == yaml.MappingNode && n.Anchor != "" {
		r.defines[n.Anchor] = define{text: n.Anchor}
	}
}

func (r *reader) readDefault(kind, name string, n *yaml.Node) {
	fields := map[string]string{"name": name}
	var problem error
	for key, value := range pairs(n) {
		field := strings.ToLower(key.Value)
		text, err := r.scalar(value)
		if field != "name" && field != "value" && field != "class" {
			err = fmt.Errorf("%.40q is not name, value or class", key.Value)
		}
		fields[field] = text
		if err != nil {
			problem = err
		}
	}

	name = fields["name"]
	switch {
	case errors.Is(problem, errExternal) && name != "" && defaultClasses[name] == "":
		// The value is in another file, but the translation does not use this default. An example is the
		// default "password".
		r.defaults.set(fields["class"], name, "")
	case problem != nil:
		r.defaults.refuse(fmt.Errorf("the default %.40q: %w", name, problem))
	case kind == "default" && n.Kind != yaml.MappingNode:
		r.defaults.refuse(fmt.Errorf("the default %.40q has no \"value\" key", name))
	case kind == "default" && fields["value"] == "" && isTranslated(name):
		r.defaults.refuse(fmt.Errorf("the default %s has no value; add a value, or remove the default", name))
	case kind == "default":
		r.defaults.set(fields["class"], name, fields["value"])
	case n.Kind == yaml.SequenceNode:
		for _, class := range n.Content {
			r.defaults.remove(class.Value, name)
		}
	case fields["class"] != "":
		r.defaults.remove(fields["class"], name)
	}
}

func (r *reader) readConnection(name string, n *yaml.Node) {
	c, seen := connection{name: name}, map[string]bool{}
	for key, value := range pairs(n) {
		field := strings.ToLower(key.Value)
		if field == "options" && (value.Kind == yaml.MappingNode || yamlfile.IsNull(value)) {
			r.readOptions(&c, value)
			continue
		}

		text, err := r.scalar(value)
		if err != nil {
			c.refuse(fmt.Errorf("%.40s: %w", field, err))
		}
		switch field {
		case "accepter":
			c.accepter = text
		case "connector":
			c.connector = text
		case "timeout":
			c.timeout = text
		case "enable":
			c.disabled = strings.EqualFold(text, "off")
			if !c.disabled && !strings.EqualFold(text, "on") {
				c.refuse(fmt.Errorf("enable is %.40q; use on or off", text))
			}
		default:
			c.refuse(fmt.Errorf("%.40q is not a connection key; check its spelling and indentation", key.Value))
		}

		if seen[field] && (field == "accepter" || field == "connector") {
			c.refuse(fmt.Errorf("it has %s twice; remove one", field))
		}
		seen[field] = true
	}

	r.add(c)
}

func (r *reader) readOptions(c *connection, n *yaml.Node) {
	for key, value := range pairs(n) {
		text, err := r.scalar(value)
		if errors.Is(err, errExternal) && unsupported[strings.ToLower(key.Value)] != "" {
			text, err = "the file's content", nil // a placeholder, because the note does not depend on the value
		}
		if err != nil {
			c.refuse(fmt.Errorf("%.40s: %w", key.Value, err))
		}
		if text != "" {
			text = "=" + text
		}
		c.options = append(c.options, key.Value+text)
	}
}

// scalar returns the text of a value or an alias, with its references filled in.
func (r *reader) scalar(n *yaml.Node) (string, error) {
	switch n.Kind {
	case yaml.AliasNode:
		return r.lookUp(n.Value)
	case yaml.ScalarNode:
		return r.fill(n.Value)
	}
	return "", errors.New("it is a list or a mapping; use a single value")
}

func (r *reader) lookUp(name string) (string, error) {
	d, ok := r.defines[name]
	if !ok || name == "" {
		return "", fmt.Errorf("%.40q is not defined; import the file that defines it and includes this one", name)
	}
	r.expanded += len(d.text)
	if r.expanded > maxExpanded {
		return "", r.checkLimits()
	}
	return d.text, d.err
}

// fill expands the references in text. It replaces *(NAME) with the defined text, and the escapes ** with
// *, *(* with *( and *{* with *{. Version 2 uses = instead of *.
func (r *reader) fill(text string) (string, error) {
	marker := "="
	if r.marker == '*' {
		marker = "*"
	}

	var b strings.Builder
	for {
		before, after, found := strings.Cut(text, marker)
		b.WriteString(before)
		switch {
		case !found:
			return b.String(), nil
		case strings.HasPrefix(after, "("+marker), strings.HasPrefix(after, "{"+marker):
			b.WriteString(marker + after[:1])
			text = after[2:]
		case strings.HasPrefix(after, "{"):
			return "", errExternal
		case strings.HasPrefix(after, "("):
			name, rest, closed := strings.Cut(after[1:], ")")
			if !closed {
				return "", fmt.Errorf("%s( has no closing parenthesis", marker)
			}
			value, err := r.lookUp(name)
			if err != nil {
				return "", err
			}
			b.WriteString(value)
			text = rest
		default:
			b.WriteString(marker)
			text = strings.TrimPrefix(after, marker)
		}
	}
}
