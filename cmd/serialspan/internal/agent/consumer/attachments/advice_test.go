package attachments

import (
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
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

// status advises "hangup: auto" only where the program may poll or listen, which excludes a printer or a board.
func TestHangupAdviceByKind(t *testing.T) {
	w := wantedAttachment{spec: client.AttachmentSpec{Device: "lab", PTY: client.File{Link: "/run/lab"}, Hangup: client.HangupOutage}}
	for _, test := range []struct {
		kind         string
		auto, replug bool
	}{
		{"serial", true, true}, {"meter", true, true}, {"printer", false, true}, {"board", false, true},
		{"thread", false, true}, {"zwave", false, false}, {"zigbee", false, false},
	} {
		device := registry.Device{Kind: test.kind}
		auto, replug := mayAdvise(use.HangupNever, w.spec, device), mayAdvise(use.HangupReplug, w.spec, device)
		if auto != test.auto || replug != test.replug {
			t.Errorf("got auto %t and replug %t, want %+v", auto, replug, test)
		}

		advice := w.strandedAdvice(use.HangupNever, device)
		if strings.Contains(advice, "--hangup auto") != test.auto {
			t.Errorf("%s: the advice is %q, want --hangup auto in it: %t", test.kind, advice, test.auto)
		}
	}
}

// With "hangup: auto", a hang-up means a real loss, which no other value would have prevented.
func TestStrandedAdviceWithDefault(t *testing.T) {
	w := wantedAttachment{spec: client.AttachmentSpec{Device: "lab", PTY: client.File{Link: "/run/lab"}}}
	if got, want := w.strandedAdvice(use.HangupNever, registry.Device{Kind: "serial"}), "restart the program"; got != want {
		t.Errorf("the advice is %q, want %q", got, want)
	}
}
