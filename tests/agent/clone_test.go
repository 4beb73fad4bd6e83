package agent

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestClonedDisk starts a clone of the owner while a session is open. Members must report the clone, and the
// session must continue without gaps. The clone joins through the consumer, which runs the latest release.
func TestClonedDisk(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	before := releases.NewestProgram(t)
	network := lab.NewNetwork(t, "server", "laptop", "shed", "copy")
	secret, radio := lab.NewSecret(t), lab.NewTTY(t)
	server := lab.StartAgentBy(t, before, network.Host("server"), "server", secret, nil)
	join := lab.Settings{"join": []string{network.Host("server").Addr.String()}}
	laptop := lab.StartAgent(t, network.Host("laptop"), "laptop", secret, lab.Settings{"cluster": join})
	shed := lab.StartAgent(t, network.Host("shed"), "shed", secret, lab.Settings{"cluster": join, "devices": lab.Device("lock", radio.Path)})

	server.WaitDevice("lock")
	laptop.WaitDevice("lock")
	link := filepath.Join(server.Dir, "lock")
	server.MustRun("attach", "lock", "--pty", link)
	app := lab.OpenTTY(t, link)
	server.WaitAttachment(link, client.AttachmentConnected)

	disk := filepath.Join(t.TempDir(), "state")
	if out, err := exec.Command("cp", "-a", filepath.Join(shed.Dir, "state"), disk).CombinedOutput(); err != nil {
		t.Fatalf("copy the disk: %v: %s", err, out)
	}
	clone := lab.StartAgent(t, network.Host("copy"), "shed", secret, lab.Settings{"cluster": join, "node": lab.Settings{"state_dir": disk}})

	says := func(a *lab.Agent, text string) {
		t.Helper()
		wait.For(t, fmt.Sprintf("status on %s to say %q", a.Name, text), func() error {
			lab.Exchange(t, app, radio, 1<<10)
			status, err := a.Client().Status(t.Context())
			if problems := strings.Join(status.Problems, "\n"); err == nil && !strings.Contains(problems, text) {
				return fmt.Errorf("it says %q", problems)
			}
			return err
		})
	}
	says(clone, "another host at "+network.Host("shed").Addr.String())
	says(shed, "a copy at "+network.Host("copy").Addr.String())
	says(laptop, "a copy at "+network.Host("copy").Addr.String())

	if out := clone.MustRun("separate"); !strings.Contains(out, "now a separate member: shed-2") {
		t.Errorf("separate printed %q, want it to name the new member shed-2", out)
	}
	observe.WaitPath(t, clone, "shed", "direct")
	lab.Exchange(t, app, radio, 1<<10)
	if s := observe.SessionOf(t, server.Client(), "lock"); s.Gaps > 0 {
		t.Errorf("the session has %d gaps, want 0", s.Gaps)
	}
}
