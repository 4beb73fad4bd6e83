package homeassistant_test

import (
	"cmp"
	"context"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/homeassistant"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
)

// Frames of ASH, the serial protocol of Silicon Labs sticks.
const rst, rstack, failed = "\x1a\xc0\x38\xbc\x7e", "\x1a\xc1\x02\x0b\x0a\x52\x7e", "\x1a\xc2\x02\x51\xa8\xbd\x7e"

// During an outage, the Zigbee assist acknowledges commands locally. After the hold time, the client stays
// connected but gets an ASH error, so that it resets its frame numbers.
func TestZigbeeAssist(t *testing.T) {
	const version, ack1 = "\x00\x42\x21\xa8\x5c\x2c\xa0\x7e", "\x81\x60\x59\x7e"
	synctest.Test(t, func(t *testing.T) {
		h := newFixture(t, sharedBoard, "zigbee")
		defer h.Close()
		h.Plug(bridgetest.USB("/dev/ttyACM1", "1cf1", "0030", "", "1-2"))
		time.Sleep(5 * time.Second)
		h.offer(func(o *homeassistant.Offer) { o.Device, o.Assist = "garage-zigbee", session.AssistZigbee })
		zha := h.connect("ZHA")
		zha.send(144, nil)
		zha.receive(147)

		write := func(p string) { zha.send(140, append([]byte{0x12, byte(len(p))}, p...)) }
		want := func(p string) {
			t.Helper()
			if have := zha.receive(139); !strings.HasSuffix(string(have), p) {
				t.Fatalf("the client got %x, want %x", have, p)
			}
		}

		write(rst)
		_, _ = h.Port("/dev/ttyACM1").FromDevice.Write([]byte(rstack))
		want(rstack[:len(rstack)-1])
		want(rstack[len(rstack)-1:])

		h.Set(func() { h.Down = true })
		h.Cut()
		write(version)
		want(ack1)

		for range session.AssistHold/(10*time.Second) + 1 {
			time.Sleep(10 * time.Second)
			zha.send(7, nil) // ping to keep the connection alive
			zha.receive(8)
		}
		write(version)
		want(failed)
	})
}

// staysConnected pings for about length, and reports whether the connection stayed open.
func (g *testClient) staysConnected(length time.Duration) bool {
	for end := time.Now().Add(length); time.Now().Before(end); {
		if _, err := g.conn.Write([]byte{0, 0, 7}); err != nil || g.isClosed() {
			return false
		}
	}
	return true
}

// If a Zigbee stick may have lost power, its client is disconnected when the stick returns, and not before.
func TestZigbeeStickLosesPower(t *testing.T) {
	const hold = 30 * time.Second
	stick := bridgetest.USB("/dev/ttyACM1", "1209", "0001", "K7Q2M9XA", "1-2")
	unplug := func(h *fixture) (end func()) {
		h.Unplug()
		return func() { h.Plug(stick) }
	}
	cut := func(h *fixture) (end func()) {
		h.Set(func() { h.Down = true })
		h.Cut()
		return func() { h.Set(func() { h.Down = false }) }
	}

	for name, c := range map[string]struct {
		kind, path   string
		assist       session.Assist
		fault        func(*fixture) func()
		hold, length time.Duration
		isClosed     bool
	}{
		"short unplug":                    {fault: unplug, length: 3 * time.Second, isClosed: true},
		"unplug beyond hold":              {fault: unplug, length: hold + 10*time.Second, isClosed: true},
		"unplug for many holds":           {fault: unplug, length: 5 * hold, isClosed: true},
		"short unplug beyond hold":        {fault: unplug, hold: 4 * time.Second, length: 5 * time.Second, isClosed: true},
		"outage within hold":              {fault: cut, length: 20 * time.Second},
		"outage beyond hold":              {fault: cut, length: 3 * hold}, // the owner knows that the stick has kept its power
		"short unplug with the assist":    {assist: session.AssistZigbee, fault: unplug, length: 3 * time.Second},
		"short unplug of an RFXtrx":       {kind: "rfxtrx", fault: unplug, length: 3 * time.Second, isClosed: true},
		"short unplug of another device":  {kind: "serial", fault: unplug, length: 3 * time.Second},
		"long unplug of another device":   {kind: "serial", fault: unplug, length: 5 * hold},
		"outage of a gateway beyond hold": {path: "tcp://esp:23", fault: cut, length: 3 * hold},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rule := profile.Rule{Match: profile.Match{Path: cmp.Or(c.path, stick.Path)}, Name: "radio", Kind: cmp.Or(c.kind, "zigbee"), Hold: cmp.Or(c.hold, hold)}
				config := publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}
				config.Ports.Dial = func(context.Context, string, string) (net.Conn, error) {
					near, _ := bridgetest.NewStreams(4096)
					return near, nil
				}
				h := newFixture(t, config, rule.Kind)
				defer h.Close()
				h.mu.Lock()
				h.path = rule.Match.Path
				h.mu.Unlock()
				h.Plug(stick)
				time.Sleep(15 * time.Second)
				h.offer(func(o *homeassistant.Offer) { o.Device, o.Assist = "radio", c.assist })

				open := func() *testClient {
					zha := h.connect("ZHA")
					zha.send(144, nil)
					if have := zha.receive(147); string(have) != opened {
						t.Fatalf("response to open = %x, want %x", have, opened)
					}
					return zha
				}
				zha := open()
				if c.assist == session.AssistZigbee { // the assist starts with an ASH reset
					zha.send(140, append([]byte{0x12, byte(len(rst))}, rst...))
					_, _ = h.Port(stick.Path).FromDevice.Write([]byte(rstack))
					synctest.Wait()
				}

				end := c.fault(h)
				if !zha.staysConnected(c.length) {
					t.Fatal("the client was disconnected before the device returned")
				}

				end()
				if isClosed := !zha.staysConnected(10 * time.Second); isClosed != c.isClosed {
					t.Fatalf("disconnected: %v, want %v", isClosed, c.isClosed)
				}
				if c.isClosed && !open().staysConnected(2*hold) {
					t.Error("the client was disconnected again after it had reconnected")
				}
				h.Only() // fails unless there is exactly one session
			})
		})
	}
}
