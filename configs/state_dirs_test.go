package configs_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/serialspan/serialspan/configs"
)

func possibleStateDirs(t *testing.T, text string, settings ...configs.Setting) (dir string, all []string) {
	dir = t.TempDir()
	file := filepath.Join(dir, configs.FileName)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return dir, configs.PossibleStateDirs(file, settings...)
}

func TestStateDirOfAnInvalidFile(t *testing.T) {
	for text, want := range map[string]string{
		"node:\n  state_dir: my dir # here\n rules: [":      "my dir",
		"node:\r\n  state_dir: \"a, \\\"b\\\"\"\r\n\tx":     `a, "b"`,
		"node: {state_dir: 'a#b', name: x":                  "a#b",
		"node: {name: x, state_dir: a}\n}":                  "a",
		`{"node": {"state_dir": "a", "name": "x"`:           "a",
		"# state_dir: old\nnode:\n  state_dir: new\n  - x:": "new",
		"node:\n  stat_dir: a\n":                            "state",
	} {
		if dir, got := possibleStateDirs(t, text); got[0] != filepath.Join(dir, want) {
			t.Errorf("the directories for %q are %q, want %q first", text, got, want)
		}
	}

	t.Setenv("SERIALSPAN_NODE_STATE_DIR", "variable")
	dir, got := possibleStateDirs(t, "state_dir: file", configs.Setting{Key: "node.state_dir", Value: "flag"})
	want := []string{"flag", "variable", "file", "state"}
	for i := range want {
		want[i] = filepath.Join(dir, want[i])
	}
	if want = append(want, configs.Default().Node.StateDir); !slices.Equal(got, want) {
		t.Errorf("the directories are %q, want %q", got, want)
	}
}

func FuzzPossibleStateDirs(f *testing.F) {
	f.Add("node: {state_dir: \"a\\\"")
	f.Add("state_dir: ''")
	f.Fuzz(func(t *testing.T, text string) {
		_, all := possibleStateDirs(t, text)
		if len(all) < 2 || len(all) > 3 || slices.ContainsFunc(all, func(dir string) bool { return !filepath.IsAbs(dir) }) {
			t.Errorf("the directories are %q, want two or three absolute paths", all)
		}
	})
}
