package homeassistant_test

import (
	"bytes"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/homeassistant"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/registry"
)

const nak, can = "\x15", "\x18"

// expect checks that the stick receives want, and then makes it send answer.
func (h *fixture) expect(want, answer string) {
	h.T.Helper()
	port := h.Port(bridgetest.Zwave.Path)
	if have, err := bridgetest.ReadExactly(port.ToDevice, len(want)); err != nil || string(have) != want {
		h.T.Fatalf("the stick got %x, %v, want %x", have, err, want)
	}
	if _, err := port.FromDevice.Write([]byte(answer)); err != nil {
		h.T.Fatal(err)
	}
	synctest.Wait()
}

// offer applies change to the server's only Offer.
func (h *fixture) offer(change func(*homeassistant.Offer)) {
	o := h.server.Statuses()[0].Offer
	change(&o)
	h.server.Set([]homeassistant.Offer{o})
	synctest.Wait()
}

// A factory-new stick has the home ID 0. It is offered anyway, even if it rejects the first requests with NAK and
// CAN.
func TestNewStick(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFixture(t, publish.Config{}, "zwave")
		defer h.Close()

		began := time.Now()
		h.expect(nak+askHome, nak)
		h.expect(askHome, can)
		h.expect(askHome, ack+"\x01\x08\x01\x20\x00\x00\x00\x00\x01\xd7")
		if status := h.server.Statuses()[0]; status.Hidden || status.Silent || time.Since(began) > 2*time.Second {
			t.Fatalf("status after %v = %+v, want neither hidden nor silent within 2s", time.Since(began), status)
		}

		ha := h.connect("Home Assistant 2026.11")
		ha.send(9, nil)
		if !bytes.Contains(ha.receive(10), []byte{0xb8, 1, 1}) || string(ha.receive(129)) != "\x08\x02\x12\x04\x00\x00\x00\x00" {
			t.Error("Home Assistant did not get the Z-Wave feature flag and home ID 0")
		}

		h.expect(ack, "")
		time.Sleep(time.Hour)
		if n := h.Port(bridgetest.Zwave.Path).ToDevice.Len(); n > 0 {
			t.Errorf("the stick got %d more bytes, want no further requests", n)
		}
	})
}

// A stick that does not respond is hidden and reported as silent until it does.
func TestSilentStick(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFixture(t, publish.Config{}, "zwave")
		defer h.Close()
		h.expect(nak+askHome+askHome, "")
		time.Sleep(5 * time.Second)
		if status := h.server.Statuses()[0]; !status.Hidden || !status.Silent {
			t.Errorf("status = %+v, want hidden and silent", status)
		}
		h.expect(nak+askHome, ack+home)
		if status := h.server.Statuses()[0]; status.Hidden || status.Silent {
			t.Errorf("status after a response = %+v, want neither hidden nor silent", status)
		}
	})
}

// A Zigbee coordinator's TCP port is announced only on the address where it listens. The stick keeps its USB
// identity, which Home Assistant may have stored.
func TestCoordinator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFixture(t, publish.Config{}, "zigbee")
		defer h.Close()
		at := netip.MustParseAddr("192.0.2.1")
		h.offer(func(o *homeassistant.Offer) {
			o.Announce, o.Coordinator, o.CoordinatorAddress, o.Radio = true, 6638, at, "ezsp"
			o.Stick.Hardware = registry.Hardware{VID: "10c4", PID: "ea60", Serial: "A53X7K"}
			o.Stick.USB = registry.USB{Maker: "Nabu Casa", Release: 0x7f, Class: 0xff, Port: 1}
		})
		if all := h.server.Statuses()[0].Records; len(all) != 1 || all[0].Address != at || all[0].Port != 6638 {
			t.Errorf("mDNS records = %+v, want one for %v port 6638", all, at)
		}
		ha := h.connect("Home Assistant 2026.11")
		ha.send(154, nil)
		if have := ha.receive(155); !bytes.Contains(have, []byte("\x22\x09Nabu Casa\x32\x06A53X7K")) || !bytes.HasSuffix(have, []byte{0x18, 0x7f, 0x28, 0xff, 1, 0x30, 1}) {
			t.Errorf("USB identity = %x, want the stick's maker, serial number, release, class and port", have)
		}
	})
}

// TestTTYOfAMultiport: Home Assistant gets the interface and the port number, as in /dev/serial/by-id.
func TestTTYOfAMultiport(t *testing.T) {
	identity := func(usbInterface string) (answer []byte) {
		synctest.Test(t, func(t *testing.T) {
			h := newFixture(t, publish.Config{}, "zigbee")
			defer h.Close()
			h.offer(func(o *homeassistant.Offer) {
				o.Stick.Hardware = registry.Hardware{VID: "9710", PID: "7840", Interface: usbInterface}
				o.Stick.USB = registry.USB{Port: 2}
			})
			ha := h.connect("Home Assistant 2026.11")
			ha.send(154, nil)
			answer = ha.receive(155)
		})
		return answer
	}
	if have, want := identity("01.2"), identity("01"); !bytes.Equal(have, want) || bytes.Equal(have, identity("00")) {
		t.Errorf("identity %x, want %x", have, want)
	}
}

func TestFailedAcceptKeepsTheListener(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFixture(t, publish.Config{}, "zigbee")
		defer h.Close()
		h.conns <- nil
		synctest.Wait()
		if s := h.server.Statuses()[0]; s.Err != nil || !strings.Contains(s.Problem, "too many open files") {
			t.Errorf("error = %v and problem = %q, want only a problem about too many open files", s.Err, s.Problem)
		}
		began := time.Now()
		h.connect("ZHA")
		if s := h.server.Statuses()[0]; s.Problem != "" || time.Since(began) > 100*time.Millisecond {
			t.Errorf("problem after %v = %q, want none within 100ms", time.Since(began), s.Problem)
		}
	})
}

// ZHA closes a port that is reported as disconnected, so an unplug is reported only after 15 s.
func TestReplug(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFixture(t, publish.Config{}, "zigbee")
		defer h.Close()
		plugged, unplugged := homeassistant.DeviceState{Connected: true, Link: homeassistant.Direct}, homeassistant.DeviceState{Link: homeassistant.Direct}
		zha := h.connect("ZHA")
		isConnected := func() bool { return bytes.Contains(zha.receive(155), []byte{0x18, 1}) }
		zha.send(154, nil)
		if !isConnected() {
			t.Error("the stick is initially reported as disconnected")
		}

		zha.send(144, nil)
		zha.receive(147)
		h.setState(unplugged)
		time.Sleep(14 * time.Second)
		h.setState(plugged)
		time.Sleep(time.Minute)
		zha.send(7, nil)
		zha.receive(8) // no disconnect may arrive before the ping response

		h.setState(unplugged)
		if began := time.Now(); isConnected() || time.Since(began) != 15*time.Second {
			t.Errorf("got a USB state after %v, want a disconnect after 15s", time.Since(began))
		}
	})
}

// Whether a port without USB IDs has DTR and RTS is known only after its first open. They must be offered from
// then on.
func TestOutputsLearnedLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFixture(t, publish.Config{}, "serial")
		defer h.Close()
		h.offer(func(o *homeassistant.Offer) { o.Stick.Capabilities = nil })
		ha := h.connect("Home Assistant 2026.11")
		var offered []bool
		for _, has := range []bool{false, true} {
			h.setState(homeassistant.DeviceState{Connected: true, Link: homeassistant.Direct, HasModemLines: has})
			ha.send(149, nil)
			offered = append(offered, bytes.HasSuffix(ha.receive(150), []byte{0x18, 3}))
		}
		if !slices.Equal(offered, []bool{false, true}) {
			t.Errorf("DTR and RTS offered = %v, want [false true]", offered)
		}
	})
}

// A client that sets DTR and RTS before opening the port gets only one response to that request.
func TestOutputsBeforeOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFixture(t, publish.Config{}, "serial")
		defer h.Close()
		zha := h.connect("ZHA")
		zha.send(141, []byte{0x10, 1})
		zha.receive(147)
		zha.send(144, nil)
		zha.receive(147)
		time.Sleep(time.Second)
		zha.send(7, nil)
		zha.receive(8)
	})
}
