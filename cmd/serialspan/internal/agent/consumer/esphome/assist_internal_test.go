package esphome

import (
	"testing"

	"github.com/serialspan/serialspan/bridge/session"
)

func TestAssistFor(t *testing.T) {
	const least = session.AssistStick
	for setting, want := range map[string][3]session.Assist{
		"":       {least, least, least},
		"zwave":  {session.AssistBoth, least, least},
		"zigbee": {least, session.AssistZigbee, least},
		"all":    {session.AssistBoth, session.AssistZigbee, least},
	} {
		if have := [3]session.Assist{assistFor("zwave", setting), assistFor("zigbee", setting), assistFor("serial", setting)}; have != want {
			t.Errorf("esphome.assist %q: %v, want %v", setting, have, want)
		}
	}
}
