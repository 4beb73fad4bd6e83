package security

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"unicode"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestHostileReport: a member's report cannot control the terminal, add lines or offer a repair.
func TestHostileReport(t *testing.T) {
	t.Parallel()
	secret := lab.NewSecret(t)
	target := lab.StartAgent(t, nil, "target", secret, lab.Settings{"mesh": loopback})
	lab.Attack(t, nil, secret, target, "report")
	wait.For(t, "a report", func() error { _, err := target.Run("status", "mallory"); return err })

	isControl := func(r rune) bool { return r != '\n' && !unicode.IsGraphic(r) }
	for _, line := range []string{"status", "ports", "status --json", "ports --json"} {
		data, err := exec.CommandContext(t.Context(), target.Program, append(strings.Fields(line), "mallory", "--socket", target.Socket())...).CombinedOutput()
		out := string(data)
		if err != nil || !strings.Contains(out, `\x1b[2J`) || !strings.Contains(out, "on mallory: ") {
			t.Errorf("%s lacks the escaped text: %q, %v", line, out, err)
		}
		for _, forged := range []string{"\nforged", "accept-board", "target"} {
			if strings.Contains(out, forged) || strings.ContainsFunc(out, isControl) {
				t.Fatalf("%s printed a control character or %q: %q", line, forged, out)
			}
		}
	}
}

// TestHostReport checks who may run `status HOST`. A non-admin is refused. An admin sees the location of a
// configuration error, but not the file's content.
func TestHostReport(t *testing.T) {
	t.Parallel()
	secret := lab.NewSecret(t)
	hub := lab.StartAgent(t, nil, "hub", secret, lab.Settings{"mesh": loopback})
	status, err := hub.Client().Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	start := func(name string) *lab.Agent {
		return lab.StartAgent(t, nil, name, secret, lab.Settings{
			"mesh": loopback, "devices": lab.Device(name+"-meter", lab.NewTTY(t).Path),
			"cluster": lab.Settings{"join": []string{status.Listen}, "admins": []string{status.ID.String()}},
		})
	}
	site, guest := start("site"), start("guest")
	hub.WaitDevice("site-meter")
	guest.WaitDevice("site-meter")

	if out, err := guest.Run("status", "site"); out != "" || !strings.Contains(fmt.Sprint(err), "exit status 4") {
		t.Errorf("status site as a non-admin = %q, %v; want no output and exit status 4", out, err)
	}
	if out := hub.MustRun("ports", "site"); !strings.Contains(out, "settings of site-meter") {
		t.Errorf("ports does not show the settings of site-meter:\n%s", out)
	}

	if err := os.WriteFile(filepath.Join(site.Dir, "serialspan.yaml"), []byte("log: {level: hunter2}\nnode: {hunter2: x}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	wait.For(t, "the site to quote its error locally", func() error {
		if out := site.MustRun("status"); !strings.Contains(out, "hunter2") {
			return fmt.Errorf("status:\n%s", out)
		}
		return nil
	})

	out := hub.MustRun("status", "site") + hub.MustRun("status", "site", "--json")
	if strings.Contains(out, "hunter2") || !strings.Contains(out, "serialspan.yaml:1: log.level: rejected") || !strings.Contains(out, "serialspan.yaml:2: node: rejected") {
		t.Errorf("status site must list both rejected lines without quoting hunter2, got:\n%s", out)
	}
}
