package yamlfile_test

import (
	"bytes"
	"errors"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/configs/internal/yamlfile"
)

// A parse error must refer to a line of the input, and a parsed tree must stay within the size limit when its
// aliases are expanded. The error messages are tested in package configs.
func FuzzParse(f *testing.F) {
	for _, text := range []string{"a: &a [b]\nc: *a\n", "&a [*a]", "a: {{.B}}-c\n", "a: []\n- b\n", "a: '{b: c}'", "\xff\xfea\x00", "a: \"b\nc: d\n", "'{'", "a\n---\nb"} {
		f.Add([]byte(text))
	}

	f.Fuzz(func(t *testing.T, data []byte) {
		root, err := yamlfile.Parse(data)
		if err != nil {
			lines := bytes.Count(yamlfile.Clean(data), []byte("\n")) + 1
			if wrong, ok := errors.AsType[*yamlfile.Error](err); !ok || wrong.Line > lines && !bytes.ContainsAny(yamlfile.Clean(data), "\u0085\u2028\u2029") {
				t.Fatalf("Parse returned %v, want a *yamlfile.Error within the input's %d lines", err, lines)
			}
			return
		}

		nodes := 0
		var visit func(n *yaml.Node)
		visit = func(n *yaml.Node) {
			if nodes++; nodes > 2*yamlfile.MaxNodes {
				t.Fatal("the tree is too large")
			}
			if n.Alias != nil {
				n = n.Alias
			}
			if mapping, err := yamlfile.Mapping(n); err == nil {
				n = mapping
			}
			for _, child := range n.Content {
				visit(child)
			}
		}

		if root != nil {
			visit(root)
		}
	})
}
