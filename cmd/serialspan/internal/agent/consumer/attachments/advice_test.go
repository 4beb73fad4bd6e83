package attachments

import (
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/registry"
)

func TestModbusProblemKeepsCauseAndAdviceApart(t *testing.T) {
	const name, owner = `a; "b`, `it's; c`
	bus := registry.Device{Name: name, RuleLine: "1200e71", Capabilities: []string{session.CapabilityModbus}}

	got := ModbusProblem(client.AttachmentSpec{Line: line.Default()}, bus, owner)
	next := "remove it, or set it in the device's rule on host " + owner
	if !strings.HasSuffix(got.Cause, name+" keeps 1200e71") || got.Next != next {
		t.Errorf("got the cause %q and the next step %q, want the bus's settings and %q", got.Cause, got.Next, next)
	}
}
