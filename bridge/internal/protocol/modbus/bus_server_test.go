package modbus_test

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
)

// serverBus is a bus to a Modbus TCP server.
type serverBus struct {
	*bus
	wire *modbus.ServerWire
}

func newServerBus() serverBus {
	b := newBus(modbus.Config{Server: true})
	wire := modbus.NewServerWire(&b.Config, 0x1200)
	b.Wire = wire
	return serverBus{b, wire}
}

// says delivers a response with the transaction ID of the latest request.
func (b serverBus) says(after time.Duration, answer []byte) {
	b.pass(after)
	b.hear(0, modbus.TCP(binary.BigEndian.Uint16(b.sent), answer))
}

// saysZero delivers a response with transaction ID 0.
func (b serverBus) saysZero(after time.Duration, answer []byte) { b.hear(after, modbus.TCP(0, answer)) }

func (b serverBus) reopen(after time.Duration) {
	b.pass(after)
	b.Reopen(b.now)
	b.step()
}

// warmUp completes a first read, advances the clock to 10 s and clears the recorded events.
func (b serverBus) warmUp(says func(time.Duration, []byte)) {
	b.add("", 0, readOf(1, 0, 1))
	says(10*ms, valueOf(1, 0))
	if b.wire.LacksNumbers() {
		says(510*ms, valueOf(1, 0))
	}
	b.pass(10*time.Second - b.now)
	b.events = nil
}

func (b serverBus) leaves(after time.Duration, from string) {
	b.pass(after)
	b.Cancel(b.now, func(r request) bool { return r.From == from })
}

func TestBusToAServer(t *testing.T) {
	one, two := readOf(1, 1, 1), readOf(1, 2, 1)
	for name, test := range map[string]struct {
		play   func(b serverBus)
		events string
		answer []byte // the last response, or nil to skip the check
	}{
		"the next frame does not complete one that was given up": {play: func(b serverBus) {
			b.add("a", 1, one)
			b.add("b", 1, readOf(2, 1, 1))
			b.hear(10*ms, modbus.TCP(0x1201, valueOf(1, 1))[:9])
			b.pass(10 * time.Second)
			for _, c := range modbus.TCP(0x1202, valueOf(2, 1)) {
				b.hear(0, []byte{c})
			}
		}, events: "0s send a1, 10s timeout a1, 10s send b1, 10.01s answered b1"},
		"nor one that is under way": {play: func(b serverBus) {
			b.warmUp(b.says)
			b.add("a", 1, one)
			b.hear(10*ms, modbus.TCP(0x1202, valueOf(1, 1))[:10])
			b.hear(10*ms, modbus.TCP(0x7777, valueOf(1, 2)))
		}, events: "10s send a1, 20s timeout a1"},
		"a client has left, and the next read is sent twice": {play: func(b serverBus) {
			b.warmUp(b.says)
			b.add("a", 1, one)
			b.leaves(time.Second, "a")
			b.add("b", 1, two)
			b.says(10*ms, valueOf(1, 1)) // late response from a simple gateway
			b.says(110*ms, valueOf(1, 2))
		}, events: "10s send a1, 11s timeout a1, 11s send b1, 11.01s send b1, 11.12s answered b1", answer: valueOf(1, 2)},
		"the answer to the repeat counts, however slow it is": {play: func(b serverBus) {
			b.warmUp(b.says)
			b.add("a", 1, one)
			b.leaves(time.Second, "a")
			b.add("b", 1, two)
			b.says(2*time.Second, valueOf(1, 1))
			b.says(3*time.Second, valueOf(1, 2))
		}, events: "10s send a1, 11s timeout a1, 11s send b1, 13s send b1, 16s answered b1", answer: valueOf(1, 2)},
		"requests do not pile up at a server that stalls": {play: func(b serverBus) {
			b.warmUp(b.says)
			for _, from := range []string{"a", "b", "c"} {
				b.add(from, 1, one)
				b.leaves(time.Second, from)
			}
		}, events: "10s send a1, 11s timeout a1, 11s send b1, 13s cancelled c1, 21s timeout b1"},
		"after two reads were given up, a slow answer to the repeat does not count": {play: func(b serverBus) {
			b.add("a", 1, one)
			b.add("a", 2, one)
			b.add("b", 1, two)
			b.reopen(20 * time.Second)
			b.says(10*ms, valueOf(1, 1))
			b.reopen(100 * ms)
			b.says(1900*ms, valueOf(1, 2))
		}, events: "0s send a1, 10s timeout a1, 10s send b1, 20s timeout b1, 20s send a2, 20.21s send a2, 22.01s timeout a2"},
		"two rivals cost one connection, and a waiting write is sent once, after connect_pause": {play: func(b serverBus) {
			b.warmUp(b.says)
			b.wire.ConnectPause = 2 * time.Second
			b.add("a", 1, one)
			b.leaves(time.Second, "a")
			b.add("b", 1, one)
			b.add("c", 1, two)
			b.says(10010*ms, valueOf(1, 1))
			b.add("d", 1, writeOf(1, 1))
			b.reopen(990 * ms)
			b.says(2010*ms, writeOf(1, 1))
			b.says(10*ms, valueOf(1, 2))
		}, events: "10s send a1, 11s timeout a1, 11s send b1, 21s timeout b1, 21s send c1, 24s send d1, 24.01s answered d1, 24.01s send c1, 24.02s answered c1", answer: valueOf(1, 2)},
		"a gateway stalls again before it has caught up": {play: func(b serverBus) {
			b.warmUp(b.says)
			b.add("a", 1, one)
			b.leaves(time.Second, "a")
			b.add("b", 1, one)
			b.add("c", 1, one)
			b.says(10010*ms, valueOf(1, 1))
			b.reopen(990 * ms)
			b.add("d", 1, two)
			b.says(2*time.Second, valueOf(1, 1))
			b.says(10*ms, valueOf(1, 1))
			b.says(10*ms, valueOf(1, 2))
			b.says(8*time.Second, valueOf(1, 2))
		}, events: "10s send a1, 11s timeout a1, 11s send b1, 21s timeout b1, 21s send c1, 21.01s answered c1, 22s send d1, 32s send d1, 32.02s answered d1", answer: valueOf(1, 2)},
		"a stall ends just before a timeout, and the gateway still gets time to catch up": {play: func(b serverBus) {
			b.warmUp(b.says)
			b.add("a", 1, one)
			b.leaves(time.Second, "a")
			b.add("b", 1, one)
			b.add("c", 1, two)
			b.says(19990*ms, valueOf(1, 1))
			b.reopen(20 * ms)
			b.says(10*ms, valueOf(1, 1))
			b.says(30*ms, valueOf(1, 2))
			b.says(150*ms, valueOf(1, 2))
		}, events: "10s send a1, 11s timeout a1, 11s send b1, 21s timeout b1, 21s send c1, 31.05s send c1, 31.2s answered c1", answer: valueOf(1, 2)},
		"the older of two rivals still counts after three timeouts": {play: func(b serverBus) {
			b.warmUp(b.says)
			b.add("a", 1, one)
			b.leaves(3*time.Second, "a")
			b.add("b", 1, two)
			b.pass(28 * time.Second)
			b.add("c", 1, two)
			b.says(10*ms, valueOf(1, 1))
			b.reopen(990 * ms)
			b.says(10*ms, valueOf(1, 2))
		}, events: "10s send a1, 13s timeout a1, 13s send b1, 23s timeout b1, 41s send c1, 42s send c1, 42.01s answered c1", answer: valueOf(1, 2)},
		"a slow answer to a repeat leaves the other one owed": {play: func(b serverBus) {
			b.warmUp(b.says)
			b.next("a", 1, one)
			b.pass(time.Second)
			b.next("a", 2, one)
			b.says(time.Second, valueOf(1, 1))
			b.add("b", 1, two)
			b.says(9100*ms, valueOf(1, 1))
		}, events: "10s send a1, 11s timeout a1, 11s send a2, 12s answered a2, 12s send b1, 21.1s send b1, 31.1s timeout b1"},
		"so does a prompt one, until an answer of another size": {play: func(b serverBus) {
			b.warmUp(b.says)
			b.next("a", 1, one)
			b.pass(time.Second)
			b.next("a", 2, one)
			b.says(50*ms, valueOf(1, 1))
			b.add("b", 1, two)
			b.says(time.Second, valueOf(1, 1))
			b.says(10*ms, valueOf(1, 2))
			b.add("c", 1, readOf(1, 3, 2))
			b.says(10*ms, frame("01 03 04 0003 0004"))
			b.add("d", 1, one)
			b.says(10*ms, valueOf(1, 1))
		}, events: "10s send a1, 11s timeout a1, 11s send a2, 11.05s answered a2, 11.05s send b1, 12.05s send b1, 12.06s answered b1, " +
			"12.06s send c1, 12.07s answered c1, 12.07s send d1, 12.08s answered d1"},
		"no read is overtaken while another answer is owed": {play: func(b serverBus) {
			b.warmUp(b.says)
			for n := range uint64(2) {
				b.next("a", 2*n+1, one)
				b.pass(time.Second)
				b.next("a", 2*n+2, one)
				b.says(10*time.Second*time.Duration(n)+10*ms, valueOf(1, 1))
			}
		}, events: "10s send a1, 11s timeout a1, 11s send a2, 11.01s answered a2, 11.01s send a3, 21.01s timeout a3, 21.01s send a4, 22.02s answered a4"},
		"a client asks again": {play: func(b serverBus) {
			b.warmUp(b.says)
			b.queue(request{From: "a", Client: 1, Number: 1, Frame: one})
			b.pass(time.Second)
			b.queue(request{From: "a", Client: 1, Number: 2, Frame: one})
			b.says(10*ms, valueOf(1, 1))
		}, events: "10s send a1, 11s timeout a1, 11s send a2, 11.01s answered a2"},
		"a client with several open requests still waits": {play: func(b serverBus) {
			b.warmUp(b.says)
			for n, pause := range []time.Duration{0, 0, time.Second} {
				b.pass(pause)
				b.queue(request{From: "a", Client: 1, Number: uint64(n + 1), Frame: one, Until: 12 * time.Second})
			}
			b.says(2*time.Second, valueOf(1, 1))
		}, events: "10s send a1, 12s unsent a2, 12s unsent a3, 13s answered a1"},
		"a write is awaited although its client has left": {play: func(b serverBus) {
			b.warmUp(b.says)
			b.add("a", 1, writeOf(1, 1))
			b.leaves(time.Second, "a")
			b.add("b", 1, one)
		}, events: "10s send a1, 20s timeout a1, 20s send b1, 30s timeout b1"},
		"the confirmation of a write that was given up": {play: func(b serverBus) {
			b.add("a", 1, writeOf(1, 7))
			b.add("b", 1, frame("01 06 0258 0007"))
			b.says(11*time.Second, writeOf(1, 7))
		}, events: "0s send a1, 10s timeout a1, 10s send b1, 20s timeout b1"},
		"a read meets a close twice": {play: func(b serverBus) {
			b.add("a", 1, one)
			b.reopen(100 * ms)
			b.reopen(100 * ms)
		}, events: "0s send a1, 100ms send a1, 200ms timeout a1"},
		"the reads before a write take turns with another client's": {play: func(b serverBus) {
			for n := range uint64(3) {
				b.add("a", n+1, one)
			}
			b.add("a", 4, writeOf(1, 1))
			b.add("b", 1, one)
			for range 4 {
				b.says(time.Second, valueOf(1, 1))
			}
			b.says(time.Second, writeOf(1, 1))
		}, events: "0s send a1, 1s answered a1, 1s send b1, 2s answered b1, 2s send a2, 3s answered a2, 3s send a3, 4s answered a3, 4s send a4, 5s answered a4"},
		"a write meets a close": {play: func(b serverBus) {
			b.add("a", 1, writeOf(1, 1))
			b.reopen(100 * ms)
		}, events: "0s send a1, 100ms timeout a1"},
		"a write waits for the close after an answer": {play: func(b serverBus) {
			for range 2 {
				b.add("a", 1, one)
				b.says(10*ms, valueOf(1, 1))
			}
			b.reopen(100 * ms)
			b.add("a", 2, one)
			b.add("a", 3, writeOf(1, 1))
			b.says(10*ms, valueOf(1, 1))
			b.reopen(200 * ms)
			b.says(10*ms, writeOf(1, 1))
		}, events: "0s send a1, 10ms answered a1, 10ms send a1, 20ms answered a1, 120ms send a2, 130ms answered a2, 330ms send a3, 340ms answered a3"},
		"a constant number counts the second time": {play: func(b serverBus) {
			b.add("a", 1, one)
			b.saysZero(10*ms, valueOf(1, 1))
			b.saysZero(510*ms, valueOf(1, 1))
			b.add("a", 2, two)
			b.saysZero(time.Second, valueOf(1, 2))
		}, events: "0s send a1, 510ms send a1, 770ms answered a1, 770ms send a2, 1.52s answered a2", answer: valueOf(1, 2)},
		"another client's answer comes first": {play: func(b serverBus) {
			b.add("a", 1, one)
			b.hear(10*ms, modbus.TCP(7, valueOf(1, 2)))
			b.says(300*ms, valueOf(1, 1))
		}, events: "0s send a1, 310ms answered a1", answer: valueOf(1, 1)},
		"two answers for the previous process come first": {play: func(b serverBus) {
			b.add("a", 1, one)
			b.hear(10*ms, modbus.TCP(7, valueOf(1, 2)))
			b.hear(2*time.Second, modbus.TCP(8, valueOf(1, 3)))
		}, events: "0s send a1, 510ms send a1, 2.26s timeout a1"},
		"without numbers, a copy comes before the answer": {play: func(b serverBus) {
			b.warmUp(b.saysZero)
			b.add("a", 1, two)
			b.saysZero(ms, valueOf(1, 0))
			b.saysZero(10*ms, valueOf(1, 2))
		}, events: "10s send a1, 10.011s answered a1", answer: valueOf(1, 2)},
		"without numbers, a server that doubles gets time for its copy": {play: func(b serverBus) {
			b.warmUp(b.saysZero)
			b.saysZero(0, valueOf(1, 0))
			b.add("a", 1, one)
			b.add("a", 2, two)
			b.saysZero(10*ms, valueOf(1, 1))
			b.saysZero(300*ms, valueOf(1, 1))
		}, events: "10s send a1, 10.01s answered a1, 10.31s send a2, 20.31s timeout a2"},
		"without numbers, nothing counts after another client's answer": {play: func(b serverBus) {
			b.warmUp(b.saysZero)
			b.saysZero(0, valueOf(1, 9))
			b.add("a", 1, one)
			b.saysZero(10*ms, valueOf(1, 8))
		}, events: "10s send a1, 20s timeout a1"},
		"without numbers, the size must fit": {play: func(b serverBus) {
			b.warmUp(b.saysZero)
			b.add("a", 1, two)
			b.saysZero(10*ms, frame("01 03 04 0003 0004"))
		}, events: "10s send a1, 20s timeout a1"},
		"without numbers, a late answer comes on the next connection": {play: func(b serverBus) {
			b.warmUp(b.saysZero)
			b.add("a", 1, one)
			b.add("b", 1, two)
			b.reopen(10100 * ms)
			b.saysZero(5*time.Second, valueOf(1, 1))
			b.saysZero(10*ms, valueOf(1, 2))
		}, events: "10s send a1, 20s timeout a1, 25.1s send b1, 25.11s answered b1", answer: valueOf(1, 2)},
		"without numbers, a request that is given up ends the connection": {play: func(b serverBus) {
			b.warmUp(b.saysZero)
			b.add("a", 1, one)
			b.add("b", 1, readOf(2, 1, 1))
			b.reopen(11 * time.Second)
			b.saysZero(10*ms, valueOf(2, 1))
		}, events: "10s send a1, 20s timeout a1, 21s send b1, 21.01s answered b1"},
		"after a crash, an answer for the previous process has no effect": {play: func(b serverBus) {
			b.ExpectLateResponses(0)
			b.add("a", 1, one)
			b.saysZero(10*ms, valueOf(1, 2))
			b.pass(30*time.Second - b.now)
			b.add("a", 2, one)
			b.saysZero(10*ms, valueOf(1, 1))
			b.saysZero(510*ms, valueOf(1, 1))
		}, events: "0s unsent a1, 30s send a2, 30.51s send a2, 30.77s answered a2", answer: valueOf(1, 1)},
	} {
		b := newServerBus()
		test.play(b)
		b.pass(time.Minute)

		if got := strings.Join(b.events, ", "); got != test.events || test.answer != nil && !bytes.Equal(b.answer, test.answer) {
			t.Errorf("%s:\ngot  %s, last answer % x\nwant %s", name, got, b.answer, test.events)
		}
	}
}

func TestLateResponseFromUnit255(t *testing.T) {
	b := newBus(modbus.Config{})
	b.warmUpUnits(1, 2, 255)
	b.add("a", 1, readOf(1, 1, 1))
	b.add("b", 1, readOf(2, 1, 1))
	b.hear(1100*ms, valueOf(255, 11))
	b.hear(50*ms, valueOf(2, 21))
	if !bytes.Equal(b.answer, valueOf(2, 21)) {
		t.Errorf("last response = % x, want that of unit 2; events: %v", b.answer, b.events)
	}
}

func TestPartialFrameIsAFault(t *testing.T) {
	b := newServerBus()
	b.add("a", 1, readOf(1, 1, 1))
	partial := modbus.TCP(0x1201, valueOf(1, 1))[:10]
	b.hear(10*ms, slices.Clone(partial))
	b.pass(11 * time.Second)
	if all := b.Faults(b.now); len(all) != 1 || all[0].Kind != modbus.Misfit || !bytes.Equal(all[0].Response.Frame, partial) {
		t.Errorf("faults = %+v, want one Misfit with the frame % x", all, partial)
	}
}
