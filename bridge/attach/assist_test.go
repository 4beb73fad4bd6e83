package attach_test

import (
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/use"
)

// A request, its response and the ACK of the Z-Wave Serial API.
const (
	zwaveAsk  = "\x01\x03\x00\x20\xdc"
	zwaveHome = "\x01\x08\x01\x20\xc0\xff\xee\x01\x01\x07"
	zwaveACK  = "\x06"
)

// A PTY's Z-Wave assist continues across a clean restart of the agent. After a crash, the agent cannot know
// whether a firmware update is in progress, so the assist stays off until the program reopens the PTY.
func TestAssistOverRestart(t *testing.T) {
	r := newRestartFixture(t)
	r.end()
	r.spec.Assist = client.AssistZWave
	r.start()
	app := r.open()
	r.becomes(use.Connected)

	mustWrite(t, app, []byte(zwaveAsk[:2]))
	r.restart()
	mustWrite(t, app, []byte(zwaveAsk[2:]))
	wantRead(t, app, []byte(zwaveACK))
	wantRead(t, r.stick, []byte(zwaveAsk))

	mustWrite(t, r.stick, []byte(zwaveACK+zwaveHome))
	wantRead(t, r.stick, []byte(zwaveACK))
	wantRead(t, app, []byte(zwaveHome))
	if s := r.status(); s.Assist != use.AssistOn {
		t.Errorf("assist after a restart is %v, want on", s.Assist)
	}

	r.crash(same)
	r.becomes(use.Connected)
	mustWrite(t, app, []byte(zwaveAsk))
	wantRead(t, r.stick, []byte(zwaveAsk))
	for range 2 {
		mustWrite(t, r.stick, []byte(zwaveACK+zwaveHome))
		wantRead(t, app, []byte(zwaveACK+zwaveHome))
		if s := r.status(); s.Assist != use.AssistOff {
			t.Errorf("assist after a crash is %v, want off", s.Assist)
		}
		r.restart()
		r.becomes(use.Connected)
	}

	_ = app.Close()
	r.becomes(use.Ready)
	app = r.open()
	mustWrite(t, app, []byte(zwaveAsk))
	wantRead(t, app, []byte(zwaveACK))
}
