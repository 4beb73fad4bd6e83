// Package yamlfile parses hand-written YAML in bounded time and memory. An error names the line of the
// mistake and its likely cause.
//
// A tree that Parse returns has no cycle, and at most MaxNodes nodes if each alias counts as a copy.
// So callers may follow aliases freely. The package opens no file.
package yamlfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/mesh/spelling"
)

const (
	// MaxSize is the maximum size of a file, in bytes.
	MaxSize = 2 << 20
	// MaxNodes is the maximum number of keys, values, lists and mappings. The YAML library needs about 200
	// bytes for each.
	MaxNodes = 300_000
	// nodeBytes is how many bytes of a long value count as one more node.
	nodeBytes = 64
)

// Error is a mistake in a file.
type Error struct {
	Line  int // the line number, from 1; 0 if the error concerns the whole file
	Cause string
	Next  string // what to do
}

// Text returns the cause and the next step, without the line number.
func (e *Error) Text() string { return e.Cause + "; " + e.Next }

func (e *Error) Error() string {
	if e.Line == 0 {
		return e.Text()
	}
	return fmt.Sprintf("line %d: %s", e.Line, e.Text())
}

// Parse returns the root of the only document in data, or nil if there is no document. data may be in any
// encoding that spelling.Text accepts. The error is an *Error.
func Parse(data []byte) (*yaml.Node, error) {
	if len(data) > MaxSize {
		return nil, &Error{Cause: fmt.Sprintf("longer than %d bytes", MaxSize), Next: "make it shorter"}
	}
	data = Clean(data)
	if err := checkCharacters(data); err != nil {
		return nil, err
	}
	if estimate(data) > MaxNodes {
		return nil, tooMany(0)
	}

	in := &lineReader{rest: data}
	root, err := decode(in)
	if _, ours := errors.AsType[*Error](err); err != nil && !ours {
		err = explain(data, in.lines, err)
	}
	if err != nil || root == nil {
		return nil, err
	}

	if _, err := (counter{}).count(root); err != nil {
		return nil, err
	}
	return root, nil
}

// pastedIndent matches a line's indentation and the space after its key. Text that was copied from a web
// page may have no-break spaces there.
var pastedIndent = regexp.MustCompile(`(?m)^[ \x{a0}-]*(?:\w+:\x{a0}[ \x{a0}]*)?`)

// Clean converts data to UTF-8, and replaces no-break spaces in indentation and after keys. The line and
// column numbers that Parse returns refer to this cleaned text.
func Clean(data []byte) []byte {
	data = spelling.Text(data)
	if !bytes.Contains(data, []byte("\u00a0")) {
		return data
	}
	return pastedIndent.ReplaceAllFunc(data, func(indent []byte) []byte { return bytes.ReplaceAll(indent, []byte("\u00a0"), []byte(" ")) })
}

// decode returns the first document. Any further documents must be empty.
func decode(in io.Reader) (*yaml.Node, error) {
	decoder := yaml.NewDecoder(in)
	var root *yaml.Node
	for {
		var document yaml.Node
		switch err := decoder.Decode(&document); {
		case errors.Is(err, io.EOF):
			return root, nil
		case err != nil:
			return nil, err
		case root == nil:
			root = document.Content[0]
		case !IsNull(document.Content[0]):
			return nil, &Error{Line: document.Line, Cause: "a second document begins here", Next: "keep one"}
		}
	}
}

// IsNull reports whether n is an empty value, ~ or null.
func IsNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null" }

// Mapping parses a string node that contains a flow mapping, such as "{serial: A1B2}". The new nodes get
// the line number of the string. Any other node is returned unchanged. The error is an *Error.
func Mapping(n *yaml.Node) (*yaml.Node, error) {
	if !holdsMapping(n) {
		return n, nil
	}
	inner, err := decode(strings.NewReader(n.Value))
	if err != nil || inner.Kind != yaml.MappingNode || !moveTo(inner, n.Line) {
		return nil, &Error{Line: n.Line, Cause: fmt.Sprintf("%.80q is not a mapping", n.Value), Next: "use the form {key: value, key: value}, without aliases"}
	}
	return inner, nil
}

func holdsMapping(n *yaml.Node) bool {
	return n.Kind == yaml.ScalarNode && strings.HasPrefix(strings.TrimSpace(n.Value), "{")
}

// moveTo sets the line number of n and all its descendants. It returns false if it finds an alias, because
// Parse has not counted that alias towards MaxNodes.
func moveTo(n *yaml.Node, line int) bool {
	n.Line = line
	for _, child := range n.Content {
		if !moveTo(child, line) {
			return false
		}
	}
	return n.Kind != yaml.AliasNode
}

func tooMany(line int) error {
	return &Error{Line: line, Cause: fmt.Sprintf("more than %d keys and values, counting each alias as a copy", MaxNodes), Next: "make the file smaller"}
}

// estimate estimates the number of nodes in data from its punctuation. This is needed because the YAML
// library has no limit of its own, and builds the whole tree before we can count its nodes.
func estimate(data []byte) (nodes int) {
	for line := range bytes.Lines(data) {
		if bytes.HasPrefix(bytes.TrimLeft(line, " \t"), []byte("#")) {
			continue
		}

		keyed := false // the item after the last comma has been counted
		for i, c := range line {
			isAlone := i+1 == len(line) || line[i+1] <= ' '
			switch {
			case c == ':' && isAlone, c == '?' && isAlone:
				nodes += 2
				keyed = true
			case c == ',' && !keyed:
				nodes += 2 // in a mapping, "a," is a key and its empty value
			case c == ',':
				keyed = false
			case c == '[', c == '{', c == '-' && isAlone:
				nodes++
			}
		}
	}
	return nodes
}

// counter maps each anchored node to its number of nodes. A node is added only once it has been counted
// completely, so an alias to a missing entry is a cycle.
type counter map[*yaml.Node]int

// count returns the number of nodes of n with all aliases expanded.
func (c counter) count(n *yaml.Node) (int, error) {
	if n.Kind == yaml.AliasNode {
		if c[n.Alias] == 0 {
			return 0, &Error{Line: n.Line, Cause: fmt.Sprintf("the alias *%.40s is inside its own anchor", n.Value), Next: "replace it with a value"}
		}
		return c[n.Alias], nil
	}

	total := 1 + len(n.Value)/nodeBytes
	if holdsMapping(n) {
		total += estimate(bytes.ReplaceAll([]byte(n.Value), []byte("#"), nil))
	}
	for _, child := range n.Content {
		nodes, err := c.count(child)
		if err != nil {
			return 0, err
		}
		total += nodes
		if total > MaxNodes {
			return 0, tooMany(child.Line)
		}
	}

	if n.Anchor != "" {
		c[n] = total
	}
	return total, nil
}
