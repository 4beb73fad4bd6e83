package homeassistant_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
)

// In an outage, two commands wait behind a change of the line settings. Only the fresh one may arrive.
func TestStaleCommandBehindRequest(t *testing.T) {
	const configure, write, open, response = 138, 140, 144, 147 // message types of ESPHome's serial proxy
	synctest.Test(t, func(t *testing.T) {
		rule := profile.Rule{Match: profile.Match{VID: bridgetest.Zwave.Hardware.VID}, MaxStale: time.Second}
		h := newFixture(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}, "serial")
		defer h.Close()
		program := h.connect("ZHA")
		program.send(open, nil)
		program.receive(response)

		h.Set(func() { h.Down = true })
		h.Cut()
		program.send(configure, []byte{0x10, 0x80, 0x4b, 0x28, 1, 0x30, 8}) // 9600n81
		program.send(write, []byte("\x12\x06unlock"))
		time.Sleep(5 * time.Second)
		program.send(write, []byte("\x12\x05fresh"))
		h.Set(func() { h.Down = false })
		h.Changed()
		time.Sleep(5 * time.Second)

		toDevice := h.Port(bridgetest.Zwave.Path).ToDevice
		if got, _ := bridgetest.ReadExactly(toDevice, toDevice.Len()); string(got) != "fresh" {
			t.Errorf("the device got %q, want only the fresh command", got)
		}
	})
}
