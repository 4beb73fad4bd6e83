package homeassistant_test

import (
	"context"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/esphome"
	"github.com/serialspan/serialspan/bridge/homeassistant"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
)

// A gateway has no DTR or RTS. Only the client of a Zigbee stick can set them nevertheless.
func TestMissingLines(t *testing.T) {
	for kind, want := range map[string]esphome.Status{
		"zigbee": esphome.StatusAssumed,
		"serial": esphome.StatusNotSupported,
		"board":  esphome.StatusNotSupported,
		"rfxtrx": esphome.StatusNotSupported,
	} {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rule := profile.Rule{Match: profile.Match{Path: "tcp://esp:23"}, Name: "radio", Kind: kind}
				config := publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}
				config.Ports.Dial = func(context.Context, string, string) (net.Conn, error) {
					near, _ := bridgetest.NewStreams(4096)
					return near, nil
				}
				h := newFixture(t, config, kind)
				defer h.Close()
				h.mu.Lock()
				h.path = rule.Match.Path
				h.mu.Unlock()
				time.Sleep(15 * time.Second)
				h.offer(func(o *homeassistant.Offer) { o.Device, o.Stick.Capabilities = "radio", nil })

				zha := h.connect("ZHA")
				zha.send(144, nil)
				zha.receive(147)
				zha.send(141, []byte{0x10, 1}) // RTS on
				if have := zha.receive(147); !strings.Contains(string(have), string([]byte{0x10, 4, 0x18, byte(want)})) {
					t.Errorf("response = %x, want status %d", have, want)
				}
			})
		})
	}
}
