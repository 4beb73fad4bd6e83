package attachments

import (
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/registry"
)

func TestModbusProblem(t *testing.T) {
	plain := registry.Device{Name: "meter", RuleLine: "115200n81"}
	bus := plain
	bus.Capabilities = []string{session.CapabilityModbus}
	slow := client.AttachmentSpec{Line: line.Settings{Baud: 9600, DataBits: 8}}

	for _, row := range []struct {
		spec   client.AttachmentSpec
		device registry.Device
		want   string
	}{
		{slow, bus, "line 9600n81 has no effect"},
		{slow, plain, ""},
		{client.AttachmentSpec{Line: line.Default()}, bus, ""},
		{client.AttachmentSpec{AnswerWithin: 1}, bus, ""},
		{client.AttachmentSpec{AnswerWithin: 1}, plain, "answer_within has no effect"},
		{client.AttachmentSpec{Modbus: ":502"}, plain, "Modbus TCP clients get no responses"},
	} {
		if got, _, _ := strings.Cut(ModbusProblem(row.spec, row.device, "attic").Cause, ","); got != row.want {
			t.Errorf("ModbusProblem(%+v, %+v) = %q, want %q", row.spec, row.device, got, row.want)
		}
	}

	plain.Hardware.Path = "tcp://inverter:502"
	if got := ModbusProblem(client.AttachmentSpec{Modbus: ":502"}, plain, "attic").Next; !strings.Contains(got, "use modbus://") {
		t.Errorf("problem for a gateway without a protocol is %q, want advice to use modbus://", got)
	}
}
