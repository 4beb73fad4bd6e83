package configs

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/mesh/identity"
)

// SetNodeName sets node.name in a configuration file. The rest of the file is unchanged, including
// comments. If the name would not be in effect afterwards, SetNodeName changes nothing and returns an
// error.
func SetNodeName(file, name string) error {
	data, restore, err := readToEdit(file)
	if err != nil {
		return fmt.Errorf("set node.name: %w", err)
	}
	root, err := parse(data, file)
	if err != nil {
		return fmt.Errorf("set node.name: %w", err)
	}

	data = []byte(withNodeName(string(data), root, strconv.Quote(name)))
	config, err := merge(data, file, nil)
	if err != nil {
		return fmt.Errorf("set node.name in %q: the result would be invalid: %w", file, err)
	}
	if config.Node.Name != name {
		return fmt.Errorf("set node.name in %q: %s takes precedence", file, config.Place("node.name"))
	}

	if err := identity.ReplaceFile(file, restore(data)); err != nil {
		return fmt.Errorf("set node.name: %w", err)
	}
	return nil
}

// withNodeName returns the text of a configuration with node.name set to quoted. root is the parsed text.
func withNodeName(text string, root *yaml.Node, quoted string) string {
	node := valueOf(root, "node")
	if node == nil || len(node.Content) == 0 {
		return strings.TrimSuffix(text, "\n") + "\nnode:\n  name: " + quoted + "\n"
	}

	// If the section has no name yet, insert it before the first key.
	at := node.Content[0]
	length := 0
	put := "name: " + quoted + ", "
	if old := valueOf(node, "name"); old != nil {
		at = old
		length = len(old.Value)
		put = quoted
		if old.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle) != 0 {
			length += 2
		}
	} else if node.Style&yaml.FlowStyle == 0 {
		put = "name: " + quoted + "\n" + strings.Repeat(" ", at.Column-1)
	}

	lines := strings.Split(text, "\n")
	if at.Line > len(lines) { // YAML has other line breaks besides "\n"
		return text
	}
	line := []rune(lines[at.Line-1])
	begin := min(at.Column-1, len(line))
	lines[at.Line-1] = string(slices.Replace(line, begin, min(begin+length, len(line)), []rune(put)...))
	return strings.Join(lines, "\n")
}

// valueOf returns the value of a key in a mapping, nil if there is none.
func valueOf(mapping *yaml.Node, key string) *yaml.Node {
	_, value := entryOf(mapping, key)
	return value
}
