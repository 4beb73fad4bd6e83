package radio

import (
	"os/exec"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
)

// TestSetup builds the binary, installs the npm clients, and checks that they all start.
func TestSetup(t *testing.T) {
	lab.NeedTools(t, "node", "npm")
	clients := exec.CommandContext(t.Context(), "node", "--input-type=module", "--eval", `import "zwave-js"`)
	clients.Dir = nodejs.Modules(t)
	zigbee := exec.CommandContext(t.Context(), "node", "--eval", `require("zigbee-herdsman/dist/adapter/transport")`)
	zigbee.Dir = nodejs.ZigbeeModules(t)
	for _, cmd := range []*exec.Cmd{exec.CommandContext(t.Context(), lab.Program(t), "version"), clients, zigbee} {
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("run %s: %v\n%s", cmd, err, out)
		}
	}
}
