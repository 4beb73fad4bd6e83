package wincom_test

import (
	"bytes"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/kernel/port/wincom"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/seeds"
)

func TestIdentify(t *testing.T) {
	const (
		sonoff  = `USB\VID_10C4&PID_EA60\9A4C0D1E5B`
		ch340   = `USB\VID_1A86&PID_7523\5&2B5C7E&0&2`
		esp     = `USB\VID_303A&PID_1001\F4:12:FA:01:02:03`
		ft232   = `USB\VID_0403&PID_6001\AB0K1234`
		ft2232  = `USB\VID_0403&PID_6010\FT5X7QRS`
		ft2232A = `USB\VID_0403&PID_6010&MI_00\6&1F&0&0000`
		ft2232B = `USB\VID_0403&PID_6010&MI_01\6&1F&0&0001`
		moxa    = `USB\VID_110A&PID_1250\TAIGB1012345`
		radio   = `USB\VID_8087&PID_0026\00E04C000001`
	)
	usb := map[string]wincom.Node{}
	for _, n := range []wincom.Node{
		{ID: sonoff, Product: "Sonoff\x1b Dongle "}, {ID: ch340, Product: "USB Serial"}, {ID: esp, Product: "USB JTAG"}, {ID: ft232, Product: "FT232R"},
		{ID: ft2232, Product: "Dual"}, {ID: ft2232A, Parent: ft2232, Product: "A"}, {ID: ft2232B, Parent: strings.ToLower(ft2232)}, {ID: moxa}, {ID: radio},
	} {
		usb[n.ID] = n
	}

	cases := map[string]struct {
		node wincom.Node
		want string // VID, PID, interface, serial number and product
	}{
		"COM1":  {wincom.Node{ID: `ACPI\PNP0501\0`, Parent: `PCI\VEN_8086\3&1`}, "||||"},
		"COM2":  {wincom.Node{}, "||||"},
		"COM3":  {usb[sonoff], "10c4|ea60|00|9A4C0D1E5B|Sonoff Dongle"},
		"COM4":  {usb[ch340], "1a86|7523|00||USB Serial"},
		"COM5":  {wincom.Node{ID: `USB\VID_303A&PID_1001&MI_00\6&3A&0&0000`, Parent: esp}, "303a|1001|00|F4:12:FA:01:02:03|USB JTAG"},
		"COM6":  {wincom.Node{ID: `FTDIBUS\VID_0403+PID_6001+AB0K1234A\0000`, Parent: ft232}, "0403|6001|00|AB0K1234|FT232R"},
		"COM7":  {wincom.Node{ID: `FTDIBUS\VID_0403+PID_6010+FT5X7QRSA\0000`, Parent: ft2232A}, "0403|6010|00|FT5X7QRS|Dual"},
		"COM8":  {wincom.Node{ID: `FTDIBUS\VID_0403+PID_6010+FT5X7QRSB\0000`, Parent: ft2232B}, "0403|6010|01|FT5X7QRS|Dual"},
		"COM9":  {wincom.Node{ID: `MXUPORT\COM\7&1&0&0000`, Parent: moxa}, "110a|1250|00||"}, // no serial number, because a second port may appear later
		"COM10": {wincom.Node{ID: `BTHENUM\{00001101}\7&2`, Parent: radio}, "||||"},
		"COM11": {wincom.Node{ID: `USB\VID_2341&PID_0043&MI_02\6&9&0&0002`, Parent: `USB\gone`}, "2341|0043|02||"},
	}
	ports := map[string]wincom.Node{}
	for name, c := range cases {
		ports[name] = c.node
	}

	found := wincom.Identify(ports, usb)
	for name, c := range cases {
		p := found[name]
		if have := strings.Join([]string{p.VID, p.PID, p.Interface, p.Serial, p.Product}, "|"); have != c.want || p.Name != name {
			t.Errorf("%s is %s %s, want %s", name, p.Name, have, c.want)
		}
	}

	ports["COM12"] = wincom.Node{ID: `FTDIBUS\VID_0403+PID_6001+AB0K1234B\0000`, Parent: ft232}
	if found = wincom.Identify(ports, usb); found["COM6"].Serial != "" || found["COM12"].Serial != "" {
		t.Errorf("one serial number stands for two ports: %+v and %+v", found["COM6"], found["COM12"])
	}
}

func TestState(t *testing.T) {
	for _, c := range []struct {
		line    line.Settings
		outputs line.ModemLines
		want    wincom.State
	}{
		{line.Settings{Baud: 250000, DataBits: 8}, line.DTR | line.RTS, wincom.State{Baud: 250000, Flags: 0x1091, DataBits: 8}},
		{line.Settings{Baud: 300, DataBits: 7, Parity: line.ParityEven, StopBits: line.StopTwo}, 0, wincom.State{Baud: 300, Flags: 0x81, DataBits: 7, Parity: 2, StopBits: 2}},
		{line.Settings{Baud: 50, DataBits: 5, Parity: line.ParitySpace, StopBits: line.StopOneAndHalf}, line.RTS, wincom.State{Baud: 50, Flags: 0x1081, DataBits: 5, Parity: 4, StopBits: 1}},
		{line.Settings{Baud: 9600, DataBits: 8, Parity: line.ParityOdd, Flow: line.FlowRTSCTS}, line.RTS, wincom.State{Baud: 9600, Flags: 0x2085, DataBits: 8, Parity: 1}},
		{line.Settings{Baud: 9600, DataBits: 8, Parity: line.ParityMark, Flow: line.FlowXONXOFF}, line.DTR, wincom.State{Baud: 9600, Flags: 0x391, DataBits: 8, Parity: 3}},
	} {
		if have := wincom.StateOf(c.line, c.outputs); have != c.want || have.Line() != c.line {
			t.Errorf("%v with %v is %+v, and reads as %v; want %+v", c.line, c.outputs, have, have.Line(), c.want)
		}
	}

	if have := (wincom.State{}).Line(); !have.IsZero() {
		t.Errorf("Line of an empty state = %v, want zero", have)
	}
	if have := wincom.Inputs(0x90); have != line.CTS|line.DCD {
		t.Errorf("Inputs(MS_CTS_ON|MS_RLSD_ON) = %v, want CTS and DCD", have)
	}
}

func TestStepsResetNoBoard(t *testing.T) {
	states := []line.ModemLines{0, line.DTR, line.RTS, line.DTR | line.RTS}
	for _, from := range states {
		for _, to := range states {
			pins, usbser := from, from // usbser.sys applies RTS only when DTR is set
			for _, step := range wincom.Steps(from, to) {
				if pins = pins&^step | to&step; step == line.DTR {
					usbser = pins
				}
				if pins == line.RTS && from != pins && to != pins {
					t.Errorf("from %v to %v only RTS is on for a moment", from, to)
				}
			}
			if pins != to || usbser != to {
				t.Errorf("from %v to %v the lines end as %v, and with usbser.sys as %v", from, to, pins, usbser)
			}
		}
	}
}

func TestQueueKeepsEveryByte(t *testing.T) {
	for seed := range seeds.Few(t, 40) {
		random := rand.New(rand.NewPCG(seed, 0))
		var q wincom.Queue
		var taken, sent, batch []byte
		s, buffer := line.Settings{Baud: random.Uint32N(500_000)}, make([]byte, wincom.QueueSize)
		for i := range 50 {
			size := random.IntN(1 << random.IntN(14))
			p := bytes.Repeat([]byte{byte(i), byte(size), 7}, size)[:size]
			taken = append(taken, p[:q.Add(p)]...)
			n := random.IntN(len(batch) + 1)
			sent = append(sent, batch[:n]...)
			q.End(batch[n:], s, time.Time{})
			batch = q.Begin(buffer, s, time.Time{})

			if !bytes.HasPrefix(taken[len(sent):], batch) {
				t.Fatalf("the batch of %d bytes does not continue after the %d sent", len(batch), len(sent))
			}
			if want := len(taken) - len(sent); q.Len() != want {
				t.Fatalf("Len = %d, want %d", q.Len(), want)
			}
			if q.Len() > wincom.QueueSize {
				t.Fatalf("Len = %d, want at most %d", q.Len(), wincom.QueueSize)
			}
			if least := min(q.Len(), 256); len(batch) < least {
				t.Fatalf("the batch has %d bytes, want at least %d", len(batch), least)
			}
		}

		q.Purge()
		if q.End(batch, s, time.Time{}); q.Len() != 0 {
			t.Fatalf("Len after Purge = %d, want 0", q.Len())
		}
	}
}

func TestQueueWaitsForTheChip(t *testing.T) {
	var q wincom.Queue
	s, now := line.Settings{Baud: 1200}, time.Unix(1, 0) // 10 ms per character
	write := func(size int) {
		for q.Add(make([]byte, size)); q.Len() > 0; q.End(nil, s, now) {
			q.Begin(make([]byte, wincom.QueueSize), s, now)
		}
	}
	if write(10); q.IsSent(now.Add(99*time.Millisecond)) || !q.IsSent(now.Add(100*time.Millisecond)) {
		t.Error("10 characters must take 100 ms")
	}
	if write(4000); q.IsSent(now.Add(5*time.Second)) || !q.IsSent(now.Add(5120*time.Millisecond)) {
		t.Error("a long write must count as sent after 5.12 s, the time for 512 characters in the chip")
	}
}

func TestDriversHaveTheNamesOfLinux(t *testing.T) {
	for service, want := range map[string]string{"usbser": "cdc_acm", "CH341SER_A64": "ch341", "Serial": "serial", "": ""} {
		if have := wincom.Identify(map[string]wincom.Node{"COM3": {Driver: service}}, nil)["COM3"].Driver; have != want {
			t.Errorf("the driver of the service %q is %q, want %q", service, have, want)
		}
	}
}
