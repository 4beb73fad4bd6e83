package ash

import (
	"bytes"
	"testing"
)

// onWire returns a frame with this control byte. A DATA frame carries an EZSP command.
func onWire(control byte) string {
	f := frame{control: control}
	if f.isData() {
		f.data = []byte{7, 0, 1, 5, 0}
	}
	return string(f.appendTo(nil))
}

func TestTap(t *testing.T) {
	// step has bytes from the stick or from the host, and what the stick must then receive.
	type step struct{ stick, host, want string }
	started, first := step{stick: rstack}, step{stick: onWire(0x00), want: ack1}
	const text = "Gecko Bootloader\r\n1. upload gbl\r\n~BL > "

	for name, steps := range map[string][]step{
		"frames in sequence": {started, first, {stick: onWire(0x10) + onWire(0x20), want: onWire(0x82) + onWire(0x83)}},
		"a frame in pieces":  {started, {stick: onWire(0x00)[:3]}, {stick: onWire(0x00)[3:], want: ack1}},
		"a retransmission":   {started, first, {stick: onWire(0x08), want: ack1}},
		"a damaged frame": {
			started, {stick: "\x01" + onWire(0x00)[1:]}, {stick: onWire(0x10)},
			{host: onWire(0xa0), want: onWire(0xa0)}, {stick: onWire(0x08), want: ack1},
		},
		"a command that crosses a report": {started, first, {host: onWire(0x00), want: onWire(0x01)}},
		"a command in pieces":             {started, {host: onWire(0x00)[:3]}, first, {host: onWire(0x00)[3:], want: onWire(0x01)}},
		"a reset":                         {started, first, {host: rst + "1", want: rst + "1"}, {stick: onWire(0x10)}, started, first},
		"a failed stick":                  {started, {host: "\x1a"}, {stick: failed + onWire(0x00), host: rst[1:], want: rst}},
		"frames before a reset":           {{stick: onWire(0x00)}, {host: onWire(0x03), want: onWire(0x03)}},
		"a different protocol":            {{stick: text}, {host: text, want: text}},
		"the stick's own ACKs":            {started, {stick: ack1}},
	} {
		t.Run(name, func(t *testing.T) {
			var tap Tap
			for i, s := range steps {
				if have := append(tap.FromStick([]byte(s.stick)), tap.FromHost([]byte(s.host))...); string(have) != s.want {
					t.Fatalf("step %d: the stick gets %x, want %x", i, have, s.want)
				}
			}
		})
	}
}

func TestTapNumbersWrap(t *testing.T) {
	var tap Tap
	tap.FromStick([]byte(rstack))
	for n := range byte(2 * numbers) {
		next := (n + 1) % numbers
		have := append(tap.FromStick([]byte(onWire(n%numbers<<4))), tap.FromHost([]byte(onWire(0x28|n%numbers)))...)
		if want := onWire(controlACK|next) + onWire(0x28|next); string(have) != want {
			t.Fatalf("after frame %d, the stick gets %x, want %x", n, have, want)
		}
	}
}

func FuzzTap(f *testing.F) {
	f.Add([]byte(rstack+onWire(0x00)), []byte(onWire(0x00)+rst))
	f.Add([]byte(onWire(0x00)), []byte("text"))
	f.Fuzz(func(t *testing.T, stick, host []byte) {
		var tap Tap
		acks, toStick := tap.FromStick(stick), tap.FromHost(host)
		if !new(Restarts).Find(stick) && (len(acks) > 0 || !bytes.Equal(toStick, host)) {
			t.Errorf("without a RSTACK, the stick gets %x and %x, want only %x", acks, toStick, host)
		}
		if held := max(len(tap.fromStick.Held), len(tap.fromHost.Held)); held > maxHeld {
			t.Errorf("the tap holds %d bytes", held)
		}
	})
}
