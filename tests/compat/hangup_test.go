package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestPromiseDowngradeWithHangup follows "Going back to 0.6.0" in docs/reference/older-versions.md.
func TestPromiseDowngradeWithHangup(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	before, host := lab.ProgramOf(t, releases.V060), lab.NewNetwork(t, "server").Host("server")
	const filed, changed, plain = "127.0.0.1:2001", "127.0.0.1:2002", "127.0.0.1:2003"
	agent := lab.StartAgentBy(t, lab.Program(t), host, "server", lab.NewSecretBy(t, before), lab.Settings{
		"devices":     lab.Device("gps", lab.NewTTY(t).Path),
		"attachments": []lab.Settings{{"device": "gps", "hangup": "replug", "tcp": filed}},
	})
	agent.WaitDevice("gps")

	agent.MustRun("attach", "gps", "--tcp", changed, "--read-only", "--hangup", "never")
	agent.MustRun("attach", "gps", "--tcp", plain, "--hangup", "auto")
	if listed := agent.MustRun("attachments", "--json"); strings.Count(listed, `"hangup"`) != 2 {
		t.Errorf("got %s, want two attachments with the key", listed)
	}

	config := filepath.Join(agent.Dir, "serialspan.yaml")
	check := func() ([]byte, error) {
		return host.Command(t.Context(), before, "--config", config, "config", "check").CombinedOutput()
	}
	if printed, err := check(); err == nil || !strings.Contains(string(printed), "hangup") {
		t.Errorf("0.6.0 printed %q and returned %v, want an error that names the key", printed, err)
	}

	text, err := os.ReadFile(config)
	if err == nil {
		err = os.WriteFile(config, []byte(strings.Replace(string(text), `"hangup": "replug",`, "", 1)), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	if printed, err := check(); err != nil {
		t.Fatalf("0.6.0 rejects the file without the key: %v\n%s", err, printed)
	}
	agent.MustRun("attach", "gps", "--tcp", changed, "--hangup", "auto")

	agent.Stop()
	agent.Program = before
	agent.Start()
	agent.WaitControl()
	wait.For(t, "0.6.0 to start all attachments", func() error {
		all, err := agent.Client().Attachments(t.Context())
		if err != nil || len(all) != 3 {
			return fmt.Errorf("it has %+v, %v", all, err)
		}
		for _, a := range all {
			if a.State != client.AttachmentReady || a.ReadOnly != (a.Where == changed) {
				return fmt.Errorf("it has %+v", a)
			}
		}
		return nil
	})

	// The current CLI omits the default value, so the old agent accepts the request.
	agent.Program = lab.Program(t)
	agent.MustRun("attach", "gps", "--tcp", plain, "--hangup", "auto")
}
