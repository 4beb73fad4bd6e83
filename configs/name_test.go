package configs_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/serialspan/serialspan/configs"
)

func TestSetNodeName(t *testing.T) {
	for _, row := range []struct{ what, before, after, variable string }{
		{what: "plain", before: "node:\n  name: pi # ours\n", after: "node:\n  name: \"shed\" # ours\n"},
		{what: "quoted", before: "node: {labels: {zone: höhe}, name: 'pi'}\n", after: "node: {labels: {zone: höhe}, name: \"shed\"}\n"},
		{what: "no name", before: "node:\n    state_dir: s\n", after: "node:\n    name: \"shed\"\n    state_dir: s\n"},
		{what: "no name, one line", before: "node: {state_dir: s}\n", after: "node: {name: \"shed\", state_dir: s}\n"},
		{what: "no node", before: "log: {level: debug}", after: "log: {level: debug}\nnode:\n  name: \"shed\"\n"},
		{what: "not understood", before: "node:\n  name: >-\n    pi\n"},
		{what: "the environment takes precedence", before: "node: {name: pi}\n", variable: "pi"},
	} {
		t.Run(row.what, func(t *testing.T) {
			t.Setenv("SERIALSPAN_NODE_NAME", row.variable)
			file := filepath.Join(t.TempDir(), configs.FileName)
			if err := os.WriteFile(file, []byte(row.before), 0o644); err != nil {
				t.Fatal(err)
			}

			err := configs.SetNodeName(file, "shed")
			want := row.after
			if want == "" {
				want = row.before
			}
			if got, _ := os.ReadFile(file); string(got) != want || (err == nil) != (row.after != "") {
				t.Errorf("the file has %q, want %q; error: %v", got, want, err)
			}
		})
	}
}
