package agent

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	hostsystem "github.com/serialspan/serialspan/mesh/system"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/recipe"
)

// volatileHost has /etc on disk and /var/lib in memory, as an OpenWrt router does. It has no machine ID.
type volatileHost struct{ recipe.FreshHost }

func newVolatileHost(t *testing.T) volatileHost {
	t.Helper()
	h := volatileHost{recipe.NewFreshHost(recipe.WithoutPage(t, lab.NewNetwork(t, "barn")), "barn")}

	disk, err := os.MkdirTemp("/var/tmp", "serialspan") // /tmp may be in memory
	if err != nil {
		t.Fatalf("create the host's disk: %v", err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(disk) })
	if hostsystem.IsOnTmpfs(disk) {
		lab.Skip(t, "needs /var/tmp on a disk")
	}

	h.Must(`cp /etc/passwd /etc/group "$0"; mount --bind "$0" /etc`, disk)
	h.reboot()
	return h
}

// reboot empties /var/lib.
func (h volatileHost) reboot() { h.Must("mount -t tmpfs tmpfs /var/lib") }

// withAgent starts an agent with additional environment variables, runs a script, and stops the agent. It
// returns the script's output.
func (h volatileHost) withAgent(script string, env ...string) string {
	h.Recipe.T.Helper()
	agent := h.Command(slices.Concat([]string{"env"}, env, []string{lab.Program(h.Recipe.T), "agent"})...)
	if err := agent.Start(); err != nil {
		h.Recipe.T.Fatalf("start the agent: %v", err)
	}
	defer func() {
		_ = agent.Process.Signal(os.Interrupt)
		_ = agent.Wait()
	}()

	h.Awaits("serialspan nodes >/dev/null && echo is-running", "is-running")
	return h.Output(script)
}

// nodeID runs the agent once, and returns its NodeID.
func (h volatileHost) nodeID() string {
	h.Recipe.T.Helper()
	out := h.withAgent("serialspan status --json")
	var answer client.StatusAnswer
	if err := json.Unmarshal([]byte(out), &answer); err != nil || answer.ID.IsZero() {
		h.Recipe.T.Fatalf("status: got %q (%v), want a NodeID", out, err)
	}
	return answer.ID.String()
}

// A host that was set up with /var/lib in memory keeps its identity across a reboot.
func TestVolatileStateIsAvoided(t *testing.T) {
	t.Parallel()
	h := newVolatileHost(t)
	h.Must("serialspan init --name router")
	before := h.nodeID()

	h.reboot()
	if after := h.nodeID(); after != before {
		t.Errorf("NodeID after the reboot: got %s, want %s", after, before)
	}
}

// State in memory gives one note in status, except on an ephemeral member. doctor mentions it once, and succeeds.
func TestVolatileStateIsNoted(t *testing.T) {
	t.Parallel()
	h := newVolatileHost(t)
	h.Must("serialspan init --name router; sed -i /state_dir/d /etc/serialspan/serialspan.yaml")

	for _, test := range []struct {
		command, ephemeral string
		want               int
	}{
		{"status", "false", 1},
		{"doctor", "false", 1},
		{"status", "true", 0},
	} {
		out := h.withAgent("serialspan "+test.command+" && echo succeeded", "SERIALSPAN_NODE_EPHEMERAL="+test.ephemeral)
		if strings.Count(out, "(tmpfs)") != test.want || !strings.Contains(out, "succeeded") {
			t.Errorf("%s with ephemeral: %s: want success and %d mentions of tmpfs, got:\n%s", test.command, test.ephemeral, test.want, out)
		}
	}
}
