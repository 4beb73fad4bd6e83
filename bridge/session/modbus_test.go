package session_test

import (
	"encoding/hex"
	"testing"

	"github.com/serialspan/serialspan/bridge/session"
)

func TestModbusRequestOnTheWire(t *testing.T) {
	const golden = "05001d0000000000000000" + "a6010d051903840a020b44010741e20c1927100d01"
	request := session.Control{Kind: session.KindRequest, Millis: 900, Number: 2, Frame: "\x01\x07\x41\xe2", ClockMillis: 10_000, Replaces: 1}
	end := session.NewEnd(0)
	if err := end.Connect(0, 0, session.DefaultWindow); err != nil {
		t.Fatal(err)
	}
	if ok, err := end.Control(request); !ok {
		t.Fatal(err)
	}
	frame := end.Output(0, nil)
	if got := hex.EncodeToString(frame); got != golden {
		t.Errorf("got  %s\nwant %s", got, golden)
	}
	if _, back, err := session.ParseControl(frame[session.HeaderSize:]); back != request {
		t.Errorf("ParseControl = %+v, %v, want %+v", back, err, request)
	}
}
