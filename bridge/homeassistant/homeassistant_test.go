package homeassistant_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/homeassistant"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/registry"
)

// A client configures the port, writes and reads. A second client is told who has the port, and can open it after
// the first disconnects.
func TestSerial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFixture(t, publish.Config{}, "serial")
		defer h.Close()
		port := h.Port(bridgetest.Zwave.Path)
		a, b := h.connect("Home Assistant 2026.11"), h.connect("ZHA")

		a.send(144, nil)
		if have := a.receive(147); string(have) != opened {
			t.Fatalf("response to open = %x, want %x", have, opened)
		}

		a.send(138, []byte{0x10, 0x80, 0x4b, 0x28, 1, 0x30, 8}) // 9600n81
		if have := a.receive(147); !bytes.Equal(have, []byte{8, 0, 0x10, 3, 0x18, 0}) || port.Line().String() != "9600n81" {
			t.Errorf("response to configure = %x with the port at %v, want success and 9600n81", have, port.Line())
		}

		a.send(140, []byte("\x12\x02hi"))
		if have, err := bridgetest.ReadExactly(port.ToDevice, 2); err != nil || string(have) != "hi" {
			t.Errorf("the device got %q, %v, want hi", have, err)
		}
		if _, err := port.FromDevice.Write([]byte("ho")); err != nil {
			t.Fatal(err)
		}
		if have := a.receive(139); string(have) != "\x08\x00\x12\x02ho" {
			t.Errorf("the client got %q, want a data message with ho", have)
		}

		a.send(144, []byte{0x10, 2})
		if have := a.receive(147); !bytes.Equal(have, []byte{8, 0, 0x10, 2, 0x18, 1}) {
			t.Errorf("response to flush = %x, want status 1 (assumed success)", have)
		}

		b.send(144, nil)
		if have := string(b.receive(147)); !strings.Contains(have, "in use by Home Assistant 2026.11 (memory)") {
			t.Errorf("response to the second client = %q, want it to name the first", have)
		}

		a.send(5, nil)
		a.receive(6)
		b.send(144, nil)
		if have := b.receive(147); string(have) != opened {
			t.Errorf("response to open after the first client left = %x, want %x", have, opened)
		}
		if !a.isClosed() {
			t.Error("the connection is still open after a disconnect request")
		}
	})
}

// TestInUse: a client never takes the device from another user, and is told who has it.
func TestInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFixture(t, publish.Config{}, "serial")
		defer h.Close()
		console := h.OpenRaw(h.Consumer(3, 5*time.Second), "garage-zwave", session.TakeNormal)
		a := h.connect("ZHA")
		a.send(144, nil)
		if have := string(a.receive(147)); !strings.Contains(have, "in use: held by ") || !strings.Contains(have, "\x18\x05") {
			t.Errorf("response to open = %q, want the status \"in use\" and the holder", have)
		}
		if err := console.Close(); err != nil {
			t.Fatal(err)
		}
		synctest.Wait() // let the owner see the close
		a.send(144, nil)
		if have := a.receive(147); string(have) != opened {
			t.Errorf("response to opening a free device = %x, want %x", have, opened)
		}
	})
}

// The server reads the home ID before any client connects. Each message carries one frame, and the agent
// acknowledges the stick's frames itself. If another program uses the stick, Home Assistant is disconnected and no
// longer sees it, but Z-Wave JS still does.
func TestZWave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFixture(t, publish.Config{}, "zwave")
		defer h.Close()
		frames := h.stick()
		time.Sleep(time.Second)
		if status := h.server.Statuses()[0]; status.HomeID != 0xc0ffee01 || status.Hidden {
			t.Fatalf("status = %+v, want a visible stick with home ID 0xc0ffee01", status)
		}

		js, ha := h.connect("zwave-js"), h.connect("Home Assistant 2026.11")
		if !ha.isShown() || !js.isShown() {
			t.Error("the stick is hidden, want it visible to both clients")
		}

		js.send(129, nil)
		js.receive(151)
		js.send(128, []byte("\x0a\x05"+askHome))
		for _, want := range []string{"\x0a\x01" + ack, "\x0a\x0a" + home} {
			if have := string(js.receive(128)); have != want {
				t.Errorf("message %x, want %x", have, want)
			}
		}
		if all := frames(); all[len(all)-1] != ack {
			t.Errorf("last data at the stick = %q, want an ACK", all[len(all)-1])
		}

		second := h.connect("zwave-js")
		second.send(129, nil)
		second.receive(151)
		if !second.isClosed() {
			t.Error("a second Z-Wave JS client was not disconnected")
		}

		js.conn.Cut()
		synctest.Wait()
		h.setState(homeassistant.DeviceState{Connected: true, User: "server", Link: homeassistant.Direct})
		time.Sleep(11 * time.Second)
		if !ha.isClosed() || h.connect("Home Assistant 2026.11").isShown() || !h.connect("zwave-js").isShown() {
			t.Error("while another program uses the stick, want Home Assistant disconnected and the stick visible only to Z-Wave JS")
		}
	})
}

// A client stays connected through an outage longer than the hold time, and can use the device afterwards.
func TestOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFixture(t, publish.Config{}, "zwave")
		defer h.Close()
		frames := h.stick()
		js := h.connect("zwave-js")
		js.send(129, nil)
		js.receive(151)

		h.Set(func() { h.Down = true })
		h.Cut()
		time.Sleep(time.Minute)
		h.Set(func() { h.Down = false })
		h.Changed()
		time.Sleep(5 * time.Second)

		before := len(frames())
		js.send(128, []byte("\x0a\x05"+askHome))
		js.receive(128)
		if have := string(js.receive(128)); have != "\x0a\x0a"+home || len(frames()) != before+2 {
			t.Errorf("after the outage, the client got %x and the stick %q, want the home ID, and the request and an ACK", have, frames()[before:])
		}
	})
}

// TestEntities: Home Assistant gets the device's state, and can reset the device.
func TestEntities(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFixture(t, publish.Config{}, "zwave")
		defer h.Close()
		frames := h.stick()
		time.Sleep(time.Second) // the stick is hidden until its home ID is known
		ha := h.connect("Home Assistant 2026.11")

		ha.send(11, nil)
		var ids []string
		var button []byte
		for _, number := range []uint64{12, 18, 18, 16, 12, 61} {
			body := ha.receive(number)
			ids = append(ids, string(body[2:2+body[1]]))
			button = body[2+body[1]:][:5] // field 2 is the entity's key; the button comes last
		}
		ha.receive(19)
		if want := []string{"connected", "in_use_by", "link", "round_trip", "silent", "reset"}; !slices.Equal(ids, want) {
			t.Errorf("entities %q, want %q", ids, want)
		}

		ha.send(20, nil)
		for _, number := range []uint64{21, 27, 27, 25, 21} {
			ha.receive(number)
		}
		h.setState(homeassistant.DeviceState{Connected: true, Link: homeassistant.Relayed, RoundTrip: 1234 * time.Microsecond})
		if have := string(ha.receive(27)); !strings.HasSuffix(have, "relayed") {
			t.Errorf("state of the link entity = %q, want relayed", have)
		}

		time.Sleep(time.Second)
		h.setState(homeassistant.DeviceState{Connected: true, Link: homeassistant.Relayed, RoundTrip: 1234 * time.Microsecond, IsSilent: true})
		if have := string(ha.receive(21)); !strings.HasSuffix(have, "\x10\x01") { // field 2 is true
			t.Errorf("state of the silent entity = %q, want true", have)
		}

		button[0] = 0x0d // the button command has the key in field 1
		ha.send(62, button)
		time.Sleep(time.Second)
		if all := frames(); !slices.Contains(all, softReset) {
			t.Errorf("the stick got %q, want a soft reset", all)
		}
	})
}

// Connections that never send a hello time out, so they cannot lock out real clients for long. A client that did
// send one may stay idle.
func TestSilentConnectionsTimeOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFixture(t, publish.Config{}, "serial")
		defer h.Close()
		for range 30 {
			_, b := bridgetest.NewStreams(1000)
			h.conns <- b
		}
		time.Sleep(16 * time.Second)
		quiet := h.connect("zwave-js")
		time.Sleep(time.Hour)
		quiet.send(7, nil)
		quiet.receive(8)
	})
}

// A stick's identity is derived from its serial number, or from its name and cluster if it has none.
func TestIdentity(t *testing.T) {
	stick := func(name, serial string) registry.Device {
		return registry.Device{Name: name, Hardware: registry.Hardware{VID: "0403", PID: "6001", Serial: serial, Port: name}}
	}
	id := homeassistant.IdentityOf
	a := id("a", stick("garage-meter", "A5069RR4"))
	if a != id("b", stick("attic-meter", "A5069RR4")) || a == id("a", stick("garage-meter", "A5069RR5")) {
		t.Error("the identity of a stick with a serial number should depend on that number, and not on its name or cluster")
	}
	if b := id("a", stick("garage-meter", "")); b == id("b", stick("garage-meter", "")) || b == id("a", stick("attic-meter", "")) {
		t.Error("the identity of a stick without a serial number should depend on its name and cluster")
	}
	if a.MAC[0]&3 != 2 || a.Host() != "serialspan-"+strings.ToLower(a.Host()[11:]) || len(a.Host()) != 17 {
		t.Errorf("MAC = %x and host = %s, want a local unicast address, and serialspan- with 6 lower-case characters", a.MAC, a.Host())
	}
}
