package agent

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestKeptHistory checks that, with keep_history, a device's history survives a crash and an unplug, and that only
// allowed hosts can read it. The file must be private, and deleted when keep_history is removed.
func TestKeptHistory(t *testing.T) {
	t.Parallel()
	const said = "Kernel panic at three"
	router, secret := lab.NewTTY(t), lab.NewSecret(t)
	start := func(name string, join []string, rules ...lab.Settings) *lab.Agent {
		return lab.StartAgent(t, nil, name, secret, lab.Settings{
			"mesh": lab.Settings{"listen": "127.0.0.1:0", "kubespan": "off"}, "http": lab.Settings{"listen": "off"},
			"cluster": lab.Settings{"join": join}, "devices": lab.Settings{"rules": append([]lab.Settings{}, rules...)},
		})
	}
	desk := start("desk", []string{})
	status, err := desk.Client().Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	plugged := filepath.Join(t.TempDir(), "stick")
	if err := os.Symlink(router.Path, plugged); err != nil {
		t.Fatal(err)
	}
	edge := start("edge", []string{status.Listen}, lab.Settings{"match": lab.Settings{"path": plugged}, "name": "router", "history": "64kB", "keep_history": true})

	path, config := filepath.Join(edge.Dir, "state", "history", "router.history"), filepath.Join(edge.Dir, "serialspan.yaml")
	read := func(path string) []byte {
		t.Helper()
		content, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return content
	}
	restartWith := func(old, new string) {
		t.Helper()
		edge.Stop()
		if err := os.WriteFile(config, []byte(strings.Replace(string(read(config)), old, new, 1)), 0o600); err != nil {
			t.Fatal(err)
		}
		edge.Start()
		edge.WaitControl()
	}
	wantHistory := func(on *lab.Agent, want string) {
		t.Helper()
		wait.For(t, "the history on "+on.Name, func() error {
			if out, err := on.Run("history", "router", "--text", "--since", "1h"); !regexp.MustCompile(want).MatchString(fmt.Sprint(out, err)) {
				return fmt.Errorf("history = %q, %v; want a match for %q", out, err, want)
			}
			return nil
		})
	}

	wantHistory(edge, "<nil>") // history succeeds once the port is open
	if _, err := io.WriteString(router, "\x1b[31m"+said+"\x1b[0m\r\n"); err != nil {
		t.Fatal(err)
	}
	wait.For(t, "the write", func() error {
		if stored, err := os.ReadFile(path); !bytes.Contains(stored, []byte(said+"\x1b[0m\r\n")) {
			return fmt.Errorf("the file has %q, %v", stored, err)
		}
		return nil
	})

	edge.Kill()
	if err := os.Remove(plugged); err != nil {
		t.Fatal(err)
	}
	edge.Start()
	edge.WaitControl()
	wantHistory(desk, `\d `+said+`\n.* \*\*\* gap in data from the device.*\n.* \*\*\* the agent has restarted, or has published the device anew\n`)
	if info, err := os.Stat(path); err != nil || info.Mode() != 0o600 {
		t.Errorf("stat of the history file = %v, %v; want mode 0600", info, err)
	}

	report := filepath.Join(edge.Dir, "report.tar.gz")
	edge.MustRun("bugreport", report, "--config", config)
	unpacked, err := gzip.NewReader(bytes.NewReader(read(report)))
	if err != nil {
		t.Fatal(err)
	}
	if all, err := io.ReadAll(unpacked); err != nil || !bytes.Contains(all, []byte("keep_history")) || bytes.Contains(all, []byte(said)) {
		t.Errorf("bug report has the configuration: %t, has the history: %t, error: %v; want only the configuration", bytes.Contains(all, []byte("keep_history")), bytes.Contains(all, []byte(said)), err)
	}

	if status, err = edge.Client().Status(t.Context()); err != nil {
		t.Fatal(err)
	}
	restartWith(`"keep_history"`, fmt.Sprintf(`"allow": [%q], "keep_history"`, status.ID))
	wantHistory(desk, `^serialspan history .*access refused`)
	wantHistory(edge, said)

	restartWith(`"keep_history": true,`, "")
	wantHistory(edge, "^<nil>$")
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("stat of the history file after removing keep_history = %v, want it not to exist", err)
	}
}
