package session_test

import (
	"bytes"
	"encoding/hex"
	"testing"

	"github.com/serialspan/serialspan/bridge/session"
)

// The Zigbee assist is requested with key 39, which older owners ignore. They would reject a new value for the
// assist key, 16.
func TestZigbeeOnTheWire(t *testing.T) {
	open := session.Open{Protocol: 1, Device: "radio", ID: session.ID{1}, Window: 1, Zigbee: true}
	if frame, err := session.AppendOpen(nil, open); !bytes.HasSuffix(frame, []byte("\x18\x27\xf5")) {
		t.Errorf("AppendOpen = %x, %v, want it to end with 1827f5", frame, err)
	}
	open.Assist = session.AssistZigbee
	if _, err := session.AppendOpen(nil, open); err == nil {
		t.Error("AppendOpen accepted AssistZigbee, want an error")
	}

	frame, err := session.AppendAccept(nil, session.Accept{Protocol: 1, ID: open.ID, Window: 1, NoZigbee: "a\x1bb"})
	if !bytes.HasSuffix(frame, []byte("\x18\x28\x63a\x1bb")) {
		t.Fatalf("AppendAccept = %x, %v, want it to end with 182863611b62", frame, err)
	}
	if accept, err := session.ParseAccept(frame[session.HeaderSize:]); accept.NoZigbee != "a b" {
		t.Errorf("ParseAccept = %+v, %v, want NoZigbee %q", accept, err, "a b")
	}

	end := session.NewEnd(0)
	if err := end.Connect(0, 0, session.DefaultWindow); err != nil {
		t.Fatal(err)
	}
	if ok, err := end.Control(session.Control{Kind: session.KindZigbeeCommand, Number: 2, Frame: "\x07\x00\x01\x05\x00", ClockMillis: 10_000}); !ok {
		t.Fatal(err)
	}
	const golden = "0500190000000000000000" + "a4011820" + "0a02" + "0b450700010500" + "0c192710"
	if have := hex.EncodeToString(end.Output(0, nil)); have != golden {
		t.Errorf("got  %s\nwant %s", have, golden)
	}
}
