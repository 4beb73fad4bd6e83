package recipe

import (
	"regexp"
	"strings"

	"github.com/serialspan/serialspan/tests/internal/manual"
	"github.com/serialspan/serialspan/tests/internal/observe"
)

// EditConfig inserts a block of the manual into the file that init or join wrote, and checks the result.
func (h FreshHost) EditConfig(block string) {
	h.Recipe.T.Helper()
	const path = "/etc/serialspan/serialspan.yaml"
	edited, err := manual.EditConfig(h.Output("cat "+path), block)
	if err != nil {
		h.Recipe.T.Fatalf("edit the configuration of %s: %v", h.Namespace.Name, err)
	}

	h.Must(`printf %s "$0" >"$1.new"; mv "$1.new" "$1"; serialspan config check`, edited, path)
}

// JoinThrough joins a member's cluster with an invitation, and starts the agent.
func (h FreshHost) JoinThrough(member FreshHost) {
	h.Recipe.T.Helper()
	h.Must(`serialspan join "$0" --name "$1"`, observe.Invitation.FindString(member.Output("serialspan invite")), h.Namespace.Name)
	h.StartAgent()
}

// NodeID returns the NodeID that "nodes --json" shows for this host.
func (h FreshHost) NodeID() string {
	h.Recipe.T.Helper()
	printed := h.Output("serialspan nodes --json")
	match := regexp.MustCompile(`"name": "` + h.Namespace.Name + `",\s+"id": "(\w+)"`).FindStringSubmatch(printed)
	if match == nil {
		h.Recipe.T.Fatalf("nodes --json printed %q, want the NodeID of %s", printed, h.Namespace.Name)
	}
	return match[1]
}

// WantConsoleRefused checks that the device's allow list prevents this host from opening it.
func (h FreshHost) WantConsoleRefused(device string) {
	h.Recipe.T.Helper()
	h.Awaits("serialspan devices", device)
	printed, err := h.Command("serialspan", "console", "--take", device).CombinedOutput()
	if err == nil || !strings.Contains(string(printed), "allow") {
		h.Recipe.T.Errorf("%s opening %s: got %q (%v), want a refusal that mentions allow", h.Namespace.Name, device, printed, err)
	}
}
