package configs

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/mesh/identity"
)

// Items are new items for a list of a configuration file.
type Items struct {
	Key  string // the key of the list, such as "devices.rules"
	Text string // YAML lines: items that begin with "- ", and optional comments between them
}

// Insert adds items to lists in a configuration file. The rest of the file is unchanged, including
// comments. The new items go before the existing ones, because the first rule that matches a device
// applies. If the result is not a valid configuration, Insert doesn't change the file, and the error holds
// every Problem.
func Insert(file string, all ...Items) error {
	file, err := filepath.Abs(file)
	if err != nil {
		return fmt.Errorf("change configuration: %w", err)
	}
	data, restore, err := readToEdit(file)
	if err != nil {
		return fmt.Errorf("change configuration: %w", err)
	}

	for _, items := range all {
		if data, err = insert(data, items); err != nil {
			return fmt.Errorf("change configuration %q: %w", file, err)
		}
	}
	if _, err := merge(data, file, nil); err != nil {
		return fmt.Errorf("change configuration %q: the result would be invalid, so nothing was changed: %w", file, err)
	}

	if err := identity.ReplaceFile(file, restore(data)); err != nil {
		return fmt.Errorf("change configuration: %w", err)
	}
	return nil
}

// emptyBraces matches a line up to the end of its first {} or { }.
var emptyBraces = regexp.MustCompile(`^([^{]*)\{\s*\}`)

// insert returns data with the items added at the start of their list.
func insert(data []byte, items Items) ([]byte, error) {
	if strings.TrimSpace(items.Text) == "" {
		return data, nil
	}
	node, err := parse(data, "")
	if err != nil {
		return nil, err
	}

	lines := strings.SplitAfter(strings.TrimSuffix(string(data), "\n")+"\n", "\n")
	lines = lines[:len(lines)-1]
	at, indent := len(lines), 0 // where the next key would go
	isEmptyMapping := node != nil && node.Kind == yaml.MappingNode && len(node.Content) == 0
	if isEmptyMapping && node.Line <= len(lines) {
		lines[node.Line-1] = emptyBraces.ReplaceAllString(lines[node.Line-1], "$1") // YAML allows no keys after {}
	}

	words := strings.Split(items.Key, ".")
	for node != nil && len(words) > 0 {
		isInlineAndNotEmpty := node.Style&yaml.FlowStyle != 0 && len(node.Content) > 0
		if node.Kind != yaml.MappingNode || isInlineAndNotEmpty {
			return nil, fmt.Errorf("line %d is not in block style (one key per line); add %s there by hand", node.Line, items.Key)
		}

		key, value := entryOf(node, words[0])
		if key == nil {
			if len(node.Content) > 0 && len(words) < strings.Count(items.Key, ".")+1 {
				at, indent = node.Content[0].Line-1, node.Content[0].Column-1
			}
			break
		}
		if value.Line > len(lines)+1 || key.Line > len(lines) { // YAML has other line breaks besides "\n"
			return nil, fmt.Errorf("the file has unusual line breaks; add %s by hand", items.Key)
		}

		at, indent = key.Line, key.Column+1
		words = words[1:]
		switch {
		case value.Kind == yaml.ScalarNode && value.ShortTag() == "!!null":
			value = nil
		case len(value.Content) > 0:
		case value.Line == key.Line: // [] or {}
			rest := lines[key.Line-1]
			lines[key.Line-1] = rest[:value.Column-1] + strings.TrimLeft(rest[value.Column-1:], "[]{} ")
			value = nil
		}
		node = value
	}

	if len(words) == 0 && node != nil {
		if node.Kind != yaml.SequenceNode || node.Style&yaml.FlowStyle != 0 {
			return nil, fmt.Errorf("the list on line %d does not start each item with \"- \"; add to %s there by hand", node.Line, items.Key)
		}
		at, indent = node.Line-1, node.Column-1
	}

	var b strings.Builder
	for _, word := range words {
		b.WriteString(strings.Repeat(" ", indent) + word + ":\n")
		indent += 2
	}
	for line := range strings.Lines(strings.TrimRight(items.Text, "\n") + "\n") {
		b.WriteString(strings.Repeat(" ", indent) + line)
	}
	return []byte(strings.Join(slices.Insert(lines, at, b.String()), "")), nil
}
