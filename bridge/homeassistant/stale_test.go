package homeassistant_test

import (
	"fmt"
	"strings"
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

// Z-Wave JS reconnects during an outage, and sends frames without waiting for the response to its open. They must
// age while the open is pending, whenever the outage ends.
func TestStaleCommandBehindOpen(t *testing.T) {
	for _, idle := range []time.Duration{100 * time.Millisecond, 3300 * time.Millisecond} {
		for frames := 1; frames <= 6; frames++ {
			t.Run(fmt.Sprintf("%d frames after %v", frames, idle), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { checkFramesBehindOpen(t, idle, frames) })
			})
		}
	}
}

// checkFramesBehindOpen ends an outage shortly after a reconnected client's last frame. Only that one may arrive.
func checkFramesBehindOpen(t *testing.T, idle time.Duration, frames int) {
	const frame, request, subscribe = 128, 129, "\x08\x00" // from ESPHome's Z-Wave proxy
	const retryInterval = 1600 * time.Millisecond
	rule := profile.Rule{Match: profile.Match{VID: bridgetest.Zwave.Hardware.VID}, MaxStale: 1500 * time.Millisecond}
	h := newFixture(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}, "zwave")
	defer h.Close()
	received := h.stick()
	time.Sleep(time.Second) // the agent asks for the home ID

	first := h.connect("zwave-js")
	first.send(request, []byte(subscribe))
	before := len(received())
	h.Set(func() { h.Silent = true })
	h.Cut()
	first.send(frame, []byte("\x0a\x05"+askHome)) // delays the end of its session, and so the next open
	time.Sleep(11 * time.Second)
	_ = first.conn.Close()
	synctest.Wait()

	second := h.connect("zwave-js")
	second.send(request, []byte(subscribe))
	time.Sleep(idle)
	for range frames - 1 {
		second.send(frame, []byte("\x0a\x05"+askHome))
		time.Sleep(retryInterval)
	}
	second.send(frame, []byte("\x0a\x05"+softReset))
	time.Sleep(300 * time.Millisecond)

	h.Set(func() { h.Silent = false })
	h.Cut()
	h.Changed()
	time.Sleep(10 * time.Second)

	if got := strings.Join(received()[before:], ""); got != softReset {
		t.Errorf("the stick got %x, want only the last frame, %x", got, softReset)
	}
}
