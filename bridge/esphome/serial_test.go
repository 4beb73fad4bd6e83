package esphome_test

import (
	"bytes"
	"encoding/hex"
	"testing"

	"github.com/serialspan/serialspan/bridge/esphome"
	"github.com/serialspan/serialspan/bridge/line"
)

// opened returns a server, and a client that has opened its port.
func opened(t *testing.T, d esphome.Device) (*esphome.Server, *esphome.Client) {
	s := esphome.NewServer(d, nil)
	c := s.Connect("")
	c.Input(text(t, 144, ""))
	s.Answer(esphome.KindOpen, esphome.StatusDone, "")
	c.Output()
	return s, c
}

// An error response must echo the request's port number, or the client ignores it and waits 10 s.
func TestAnswerNamesThePort(t *testing.T) {
	_, c := opened(t, meter())
	for number, ask := range map[int]string{144: "00", 138: "03", 141: "04", 152: "05"} {
		wantKinds(t, c.Input(text(t, number, "08 07")))
		wantOutput(t, c, text(t, 147, "08 07 10"+ask+"18 06 22 15"+hex.EncodeToString([]byte("there is no such port"))))
	}
}

// Settings that the device rejected are not treated as current, and are not used for the next open.
func TestFailedSettings(t *testing.T) {
	s, c := opened(t, meter())
	slow, usual := text(t, 138, "10 80 4b 28 01 30 08"), text(t, 138, "10 80 84 07 28 01 30 08")
	for range 2 {
		wantKinds(t, c.Input(append(slow, slow...)), esphome.KindLine, esphome.KindLine)
		wantOutput(t, c)
		s.Answer(esphome.KindLine, esphome.StatusFailed, "")
		s.Answer(esphome.KindLine, esphome.StatusTimeout, "")
		c.Output()
	}

	c.Input(text(t, 144, "10 01"))
	if r := c.Input(text(t, 144, "")); len(r) != 1 || r[0].Line != line.Default() {
		t.Errorf("requests for the next open = %+v, want one with the default settings", r)
	}
	s.Answer(esphome.KindOpen, esphome.StatusDone, "")

	wantKinds(t, c.Input(usual), esphome.KindLine) // forwarded, since the request that timed out may have taken effect
	s.Answer(esphome.KindLine, esphome.StatusDone, "")
	wantKinds(t, c.Input(usual))
	s.DoubtLine()
	wantKinds(t, c.Input(usual), esphome.KindLine)
}

// The server must report the actual DTR and RTS state, because a client changes one line by writing back both.
func TestPins(t *testing.T) {
	s, c := opened(t, meter())
	wantPins := func(bits string) {
		t.Helper()
		c.Output()
		c.Input(text(t, 142, ""))
		wantOutput(t, c, text(t, 143, "08 00 10"+bits+"18 00"))
	}
	wantPins("03")
	s.SetOutputs(line.DTR | line.CTS)
	wantPins("02")
	wantKinds(t, c.Input(text(t, 141, "10 01")), esphome.KindOutputs)
	wantPins("01")
	s.Answer(esphome.KindOutputs, esphome.StatusFailed, "")
	wantPins("02")

	plain := meter()
	plain.Outputs = 0
	s, c = opened(t, plain)
	wantPins("00")
	wantKinds(t, c.Input(text(t, 141, "10 01")))
	s.AddOutputs(line.ModemOutputs)
	wantKinds(t, c.Input(text(t, 141, "10 01")), esphome.KindOutputs)
}

// Home Assistant is notified of a stick that has no Z-Wave network yet, both when it requests the device info and
// when it subscribes to states.
func TestNoNetworkYet(t *testing.T) {
	s := esphome.NewServer(stick(), nil)
	none := text(t, 129, "08 02 12 04 00000000")
	isTold := func(name string, number int) bool {
		c := s.Connect("")
		c.Input(text(t, 1, hex.EncodeToString(append([]byte{10, byte(len(name))}, name...))))
		c.Input(text(t, 9, ""))
		if number != 9 {
			c.Output()
			c.Input(text(t, number, ""))
		}
		return bytes.HasSuffix(c.Output(), none)
	}

	if isTold("Home Assistant", 20) {
		t.Error("Home Assistant was notified before the home ID was known")
	}

	s.SetHome(0)
	if !isTold("Home Assistant", 9) || !isTold("Home Assistant", 20) || isTold("zwave-js", 9) {
		t.Error("the wrong clients were notified; want Home Assistant after both requests, and not zwave-js")
	}

	s.SetHidden(true)
	if isTold("Home Assistant", 20) {
		t.Error("Home Assistant was notified of a hidden stick")
	}
}

func TestProjectOf(t *testing.T) {
	for model, want := range map[string]string{"": "SerialSpan.serial", "ZBT-2": "SerialSpan.ZBT-2", "SkyConnect v1.0": "SerialSpan.SkyConnect v1_0"} {
		if have := esphome.ProjectOf(model); have != want {
			t.Errorf("ProjectOf(%q) = %q, want %q", model, have, want)
		}
	}
}

// Only the client that holds the port can enter protocol mode.
func TestModes(t *testing.T) {
	s, c := opened(t, meter())
	for mode, isProtocol := range map[string]bool{"10 01": true, "": false} {
		r := c.Input(text(t, 152, mode))
		if len(r) != 1 || r[0].Kind != esphome.KindMode || r[0].IsProtocol != isProtocol {
			t.Errorf("requests for the mode %q = %+v", mode, r)
		}
		wantOutput(t, c, text(t, 147, "08 00 10 05 18 00"))
	}

	wantRefusal := func(c *esphome.Client, mode string, status esphome.Status) {
		t.Helper()
		wantKinds(t, c.Input(text(t, 152, mode)))
		if out := c.Output(); !bytes.Contains(out, []byte{0x10, 0x05, 0x18, byte(status)}) {
			t.Errorf("response to the mode %q = %x, want status %d", mode, out, status)
		}
	}
	wantRefusal(c, "10 02", esphome.StatusNotSupported)
	wantRefusal(s.Connect(""), "10 01", esphome.StatusInUse)
	c.Input(text(t, 144, "10 01"))
	wantRefusal(c, "10 01", esphome.StatusInvalid)
}
