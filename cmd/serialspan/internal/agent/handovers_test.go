package agent_test

import (
	"bytes"
	"testing"
)

// The agent clears the saved Zigbee frame numbers at startup, so that it cannot reuse stale ones after a crash.
func TestHandoverIsReadOnce(t *testing.T) {
	f := newLoopbackFixture(t, base)
	f.putState("zigbee.json", `{"sticks": {"radio": "oA=="}}`)
	f.start()
	for _, name := range []string{"zigbee.json", "zigbee.json.copy"} {
		if content := f.state(name); bytes.Contains(content, []byte("radio")) {
			t.Errorf("%s contains %q, want the stick's entry removed", name, content)
		}
	}
}
