package homeassistant_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/homeassistant"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
)

// The stick's frames are acknowledged for a client only while that client is in protocol mode.
func TestProtocolMode(t *testing.T) {
	const data0, ack1 = "\x00\x42\x21\xa8\x5c\x2c\xa0\x7e", "\x81\x60\x59\x7e"
	const raw, protocol = 0, 1
	setMode := func(zha *testClient, mode byte) {
		zha.send(152, []byte{0x10, mode})
		if have := zha.receive(147); !strings.HasSuffix(string(have), "\x18\x00") {
			zha.t.Fatalf("response to mode %d = %x, want success", mode, have)
		}
	}

	for name, c := range map[string]struct {
		prepare func(zha *testClient)
		want    string
	}{
		"protocol mode": {func(zha *testClient) { setMode(zha, protocol) }, ack1},
		"no mode":       {func(*testClient) {}, ""},
		"back in raw mode": {func(zha *testClient) {
			setMode(zha, protocol)
			setMode(zha, raw)
		}, ""},
		"opened again": {func(zha *testClient) {
			setMode(zha, protocol)
			zha.send(144, []byte{0x10, 1})
			zha.receive(147)
			zha.send(144, nil)
			zha.receive(147)
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newFixture(t, sharedBoard, "zigbee")
				defer h.Close()
				h.Plug(bridgetest.USB("/dev/ttyACM1", "1cf1", "0030", "", "1-2"))
				time.Sleep(5 * time.Second)
				h.offer(func(o *homeassistant.Offer) { o.Device = "garage-zigbee" })
				zha := h.connect("ZHA")
				zha.send(144, nil)
				zha.receive(147)
				c.prepare(zha)

				stick := h.Port("/dev/ttyACM1")
				_, _ = stick.FromDevice.Write([]byte(rstack + data0))
				if have := zha.receive(139); !strings.HasSuffix(string(have), rstack+data0) {
					t.Fatalf("the client got %x, want the stick's bytes", have)
				}
				zha.send(140, append([]byte{0x12, byte(len(rst))}, rst...))
				time.Sleep(time.Second)

				have := make([]byte, 64)
				n, _ := stick.ToDevice.Read(have)
				if string(have[:n]) != c.want+rst {
					t.Errorf("the stick got %x, want %x", have[:n], c.want+rst)
				}
			})
		})
	}
}
