package device_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// Z-Wave Serial API frames and acknowledgements.
const (
	askHome  = "\x01\x03\x00\x20\xdc"
	home     = "\x01\x08\x01\x20\xc0\xff\xee\x01\x01\x07"
	ack, can = "\x06", "\x18"
)

// assisted opens the stick with the given assist mode.
func assisted(t *testing.T, f *bridgetest.Fixture, as byte, assist session.Assist) *bridgetest.Peer {
	t.Helper()
	synctest.Wait()
	p, err := f.TryOwner(identity.NodeID{as}, session.Open{Device: "garage-zwave", Assist: assist})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// says makes the stick send text, and returns what the stick has received since the last call.
func says(t *testing.T, port *bridgetest.Port, text string) string {
	t.Helper()
	if _, err := port.FromDevice.Write([]byte(text)); err != nil {
		t.Fatal(err)
	}
	return hears(t, port)
}

// hears returns what the stick has received since the last call.
func hears(t *testing.T, port *bridgetest.Port) string {
	t.Helper()
	synctest.Wait()
	text, err := bridgetest.ReadExactly(port.ToDevice, port.ToDevice.Len())
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// TestAssistStick checks that the owner acknowledges the stick's frames immediately, and filters out the program's
// own, later ACK.
func TestAssistStick(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		p := assisted(t, f, 1, session.AssistStick)
		if p.Accept.Assist != session.AssistStick {
			t.Errorf("assist mode = %d, want AssistStick", p.Accept.Assist)
		}

		port := f.Port(bridgetest.Zwave.Path)
		p.Write([]byte(askHome))
		if have := hears(t, port); have != askHome {
			t.Errorf("stick received %x, want %x", have, askHome)
		}
		if have := says(t, port, ack+home); have != ack {
			t.Errorf("stick received %x after its response, want an ACK", have)
		}

		p.Write([]byte(ack))
		if have := hears(t, port); have != "" {
			t.Errorf("stick received %x after the program's ACK, want nothing", have)
		}
		if have := p.Got(); have != ack+home {
			t.Errorf("program received %x, want %x", have, ack+home)
		}

		const menu = "\r\nGecko Bootloader"
		if have := says(t, port, menu+ack); have != "" || p.Got() != ack+home+menu+ack {
			t.Errorf("boot loader received %x and program %x, want nothing and %x", have, p.Got(), ack+home+menu+ack)
		}
		p.Write([]byte("1" + ack))
		if have := hears(t, port); have != "1"+ack {
			t.Errorf("boot loader received %x, want %x", have, "1"+ack)
		}
		p.Close()
	})
}

// TestAssistBoth checks that the owner retransmits a rejected frame until the stick acknowledges it or the program
// closes the device.
func TestAssistBoth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		p := assisted(t, f, 1, session.AssistBoth)
		port := f.Port(bridgetest.Zwave.Path)

		p.Write([]byte(askHome))
		if have := hears(t, port) + says(t, port, can); have != askHome {
			t.Errorf("stick received %x, want %x", have, askHome)
		}
		time.Sleep(100 * time.Millisecond)
		if have := hears(t, port); have != askHome {
			t.Errorf("stick received %x after 100 ms, want the retransmission %x", have, askHome)
		}

		says(t, port, ack+home)
		time.Sleep(time.Minute)
		if have := hears(t, port); have != "" || p.Got() != home {
			t.Errorf("after its ACK, stick received %x and program %x, want nothing and %x", have, p.Got(), home)
		}

		p.Write([]byte(askHome))
		synctest.Wait()
		p.Close()
		time.Sleep(time.Minute)
		if have := hears(t, port); have != askHome {
			t.Errorf("stick received %x after the close, want %x once", have, askHome)
		}
	})
}

// TestAssistAway: a frame that was sent while the stick was unplugged does not reach it later.
func TestAssistAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		p := assisted(t, f, 1, session.AssistStick)

		f.Unplug()
		synctest.Wait()
		p.Write([]byte(askHome))
		synctest.Wait()
		time.Sleep(5 * time.Second)
		f.Plug(bridgetest.Zwave)
		time.Sleep(10 * time.Second)

		if have := hears(t, f.Port(bridgetest.Zwave.Path)); have != "" {
			t.Errorf("stick received %x after the replug, want nothing", have)
		}
		if told := p.Told(session.KindLoss); len(told) != 1 || told[0].Lost != uint64(len(askHome)) {
			t.Errorf("loss reports = %+v, want one of %d bytes", told, len(askHome))
		}
		p.Close()
	})
}

// TestAssistUnplugged checks that a command in flight when the stick is unplugged gets a failure response, as does
// a command sent just afterwards.
func TestAssistUnplugged(t *testing.T) {
	const command, cannot = "\x01\x05\x00\x13\x00\x07\xee", "\x01\x04\x01\x13\x00\xe9"
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		p := assisted(t, f, 1, session.AssistBoth)

		p.Write([]byte(command))
		says(t, f.Port(bridgetest.Zwave.Path), ack)
		f.Unplug()
		synctest.Wait()
		if have := p.Got(); have != cannot {
			t.Errorf("program received %x, want the failure response %x", have, cannot)
		}

		p.Write([]byte(command))
		synctest.Wait()
		if have := p.Got(); have != cannot+cannot {
			t.Errorf("program received %x, want two failure responses", have)
		}

		f.Plug(bridgetest.Zwave)
		time.Sleep(10 * time.Second)
		if have := hears(t, f.Port(bridgetest.Zwave.Path)); have != "" {
			t.Errorf("stick received %x after the replug, want nothing", have)
		}
		p.Close()
	})
}

// TestAssistShared checks that the assist is refused on a shared device, where two programs would acknowledge the
// same frame.
func TestAssistShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, busy(profile.BusyShare), bridgetest.Zwave)
		defer f.Close()
		p := assisted(t, f, 1, session.AssistStick)
		if have := says(t, f.Port(bridgetest.Zwave.Path), home); p.Accept.Assist != session.AssistNone || have != "" {
			t.Errorf("assist mode is %d and stick received %x, want AssistNone and nothing", p.Accept.Assist, have)
		}
		p.Close()
	})
}
