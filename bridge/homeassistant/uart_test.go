package homeassistant_test

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/homeassistant"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
)

var sharedBoard = publish.Config{Policy: profile.Policy{Rules: []profile.Rule{
	{Name: "board", Match: profile.Match{Path: bridgetest.Pinned.Path}, Busy: profile.BusyShare},
}}}

// openBoard returns a client that has opened a device with modem lines.
func openBoard(t *testing.T) (*fixture, *testClient) {
	h := newFixture(t, sharedBoard, "serial")
	h.Plug(bridgetest.Pinned)
	time.Sleep(5 * time.Second)
	h.offer(func(o *homeassistant.Offer) { o.Device = "board" })
	zha := h.connect("ZHA")
	zha.send(144, nil)
	if have := zha.receive(147); string(have) != opened {
		t.Fatalf("response to open = %x, want %x", have, opened)
	}
	return h, zha
}

func TestConfigureAfterChangeByOtherConsumer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, zha := openBoard(t)
		defer h.Close()
		h.DialOwner(session.Open{Device: "board"}).Control(session.Control{Kind: session.KindLine, Line: "300n81"})
		synctest.Wait()
		zha.send(138, []byte{0x10, 0x80, 0x4b, 0x28, 1, 0x30, 8}) // 9600n81
		if have := zha.receive(147); !bytes.Equal(have, []byte{8, 0, 0x10, 3, 0x18, 0}) {
			t.Errorf("response to configure = %q, want success", have)
		}
	})
}

// A client's DTR and RTS are restored after the owner restarts, even if that takes longer than the hold time.
func TestOutputsOutliveTheOwner(t *testing.T) {
	for _, outage := range []time.Duration{0, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			h, zha := openBoard(t)
			defer h.Close()
			port := h.Port(bridgetest.Pinned.Path)
			zha.send(141, []byte{0x10, 1})
			zha.receive(147)
			want, _ := port.Modem()

			h.Set(func() { h.Down = true })
			h.RestartOwner(sharedBoard)
			_ = port.SetModem(line.ModemOutputs, line.ModemOutputs) // reopening a real tty raises both lines
			time.Sleep(outage)
			h.Set(func() { h.Down = false })
			time.Sleep(4 * time.Second)

			if on, _ := h.Port(bridgetest.Pinned.Path).Modem(); on != want || want&line.ModemOutputs != line.RTS {
				t.Errorf("after %v, %v are on, want %v", outage, on, want)
			}
		})
	}
}
