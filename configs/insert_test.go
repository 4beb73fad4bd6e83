package configs_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/configs"
)

func TestInsert(t *testing.T) {
	const secret = "cluster: {secret_file: s}\n"
	attachment := configs.Items{Key: "attachments", Text: "# was 3333\n- {device: a, tcp: \"127.0.0.1:3333\"}\n"}
	rule := configs.Items{Key: "devices.rules", Text: "- match: {path: /dev/ttyS1}\n  name: a\n"}
	member := configs.Items{Key: "cluster.join", Text: "- \"cloud:51821\"\n"}

	for name, c := range map[string]struct {
		have  string
		items configs.Items
		want  string
	}{
		"the list is missing": {secret, attachment, secret + "attachments:\n  # was 3333\n  - {device: a, tcp: \"127.0.0.1:3333\"}\n"},
		"and what it is in":   {secret, rule, secret + "devices:\n  rules:\n    - match: {path: /dev/ttyS1}\n      name: a\n"},
		"no newline at the end": {
			"cluster: {secret_file: s}", attachment,
			secret + "attachments:\n  # was 3333\n  - {device: a, tcp: \"127.0.0.1:3333\"}\n",
		},
		"empty, with a comment": {
			secret + "attachments: []   # none yet\n# the end\n", attachment,
			secret + "attachments: # none yet\n  # was 3333\n  - {device: a, tcp: \"127.0.0.1:3333\"}\n# the end\n",
		},
		"without a value": {secret + "devices:\n  rules:\n", rule, secret + "devices:\n  rules:\n    - match: {path: /dev/ttyS1}\n      name: a\n"},
		"beside others": {
			secret + "devices:\n    publish: all\n", rule,
			secret + "devices:\n    rules:\n      - match: {path: /dev/ttyS1}\n        name: a\n    publish: all\n",
		},
		"before others, not indented": {
			secret + "devices:\n  rules:\n  # mine\n  - match: {path: /dev/ttyS2}\n", rule,
			secret + "devices:\n  rules:\n  # mine\n  - match: {path: /dev/ttyS1}\n    name: a\n  - match: {path: /dev/ttyS2}\n",
		},
		"a list of words": {
			"cluster:\n  secret_file: s\n  join:\n    - shed:51821\n", member,
			"cluster:\n  secret_file: s\n  join:\n    - \"cloud:51821\"\n    - shed:51821\n",
		},
		"only braces":         {"{}\n", member, "\ncluster:\n  join:\n    - \"cloud:51821\"\n"},
		"braces with a space": {"{ } # or {}\n", member, " # or {}\ncluster:\n  join:\n    - \"cloud:51821\"\n"},
		"nothing to add":      {secret, configs.Items{Key: "attachments"}, secret},
	} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), configs.FileName)
			if err := os.WriteFile(file, []byte(c.have), 0o640); err != nil {
				t.Fatal(err)
			}

			if err := configs.Insert(file, c.items); err != nil {
				t.Fatal(err)
			}

			have, err := os.ReadFile(file)
			if err != nil || string(have) != c.want {
				t.Errorf("file after Insert (read error %v):\n%s\nwant\n%s", err, have, c.want)
			}
			if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o640 {
				t.Errorf("file mode = %v, error %v; want 0640", info.Mode(), err)
			}
		})
	}
}

// If Insert cannot edit a file safely, it returns an error and leaves the file unchanged.
func TestInsertRefuses(t *testing.T) {
	for name, c := range map[string]struct{ have, items, want string }{
		"in one line":   {"cluster: {secret_file: s}\nattachments: [{device: a, pty: /tmp/a}]\n", "- {device: b, pty: /tmp/b}", "by hand"},
		"one is there":  {"cluster: {secret_file: s}\nattachments:\n  - {device: a, pty: /tmp/a}\n", "- {device: b, pty: /tmp/a}", "nothing was changed"},
		"wrong already": {"cluster: {secret_file: s}\nattachment: []\n", "- {device: b, pty: /tmp/a}", "did you mean"},
		"no YAML":       {"cluster: {\n", "- {device: b, pty: /tmp/a}", "not valid YAML"},
	} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), configs.FileName)
			if err := os.WriteFile(file, []byte(c.have), 0o600); err != nil {
				t.Fatal(err)
			}

			if err := configs.Insert(file, configs.Items{Key: "attachments", Text: c.items}); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("Insert returned %v, want an error containing %q", err, c.want)
			}
			if have, err := os.ReadFile(file); err != nil || string(have) != c.have {
				t.Errorf("file = %q, error %v; want it unchanged", have, err)
			}
		})
	}
}
