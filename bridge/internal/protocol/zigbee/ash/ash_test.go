package ash

import (
	"bytes"
	"encoding/hex"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// ASH frames as defined in Silicon Labs UG101.
const (
	rst    = "\x1a\xc0\x38\xbc\x7e"
	rstack = "\x1a\xc1\x02\x0b\x0a\x52\x7e"
	failed = "\x1a\xc2\x02\x51\xa8\xbd\x7e"
	ack1   = "\x81\x60\x59\x7e"
)

const (
	unlock = "\x07\x00\x01\x34\x00door"
	answer = "\x07\x80\x01\x34\x00\x00"
	report = "\x00\x90\x01\x45\x00lamp"
	menu   = "\r\nGecko Bootloader\r\n1. upload gbl\r\nBL > \x00"
)

func wire(control byte, data string) string {
	return string(frame{control, []byte(data)}.appendTo(nil))
}

// pipe is one direction of a session.
type pipe struct {
	messages    []message
	sent, taken uint64
	isFull      bool
}

func (p *pipe) Offer(b []byte) int {
	if p.OfferLasting(b) == 0 {
		return 0
	}
	return len(b)
}

func (p *pipe) OfferLasting(b []byte) uint64 { return p.add(message{plain: slices.Clone(b)}) }

func (p *pipe) OfferControl(c session.Control) bool { return p.add(message{control: c}) != 0 }

func (p *pipe) Offsets() (sent, acknowledged uint64) { return p.sent, p.taken }

func (p *pipe) add(m message) uint64 {
	if p.isFull {
		return 0
	}
	p.messages = append(p.messages, m)
	p.sent++
	return p.sent
}

func (p *pipe) take() (all []message) {
	all, p.messages, p.taken = p.messages, nil, p.sent
	return all
}

// fixture connects the two halves of the assist. The test acts as both the host and the stick.
type fixture struct {
	t               testing.TB
	now, ownerAhead time.Duration
	hostSide        *HostSide
	stickSide       *StickSide
	down, up        pipe
	isHeld          bool // the network is stalled
	handover        []byte
	host, stick     []byte // bytes received by the host and the stick
}

func newFixture(t testing.TB) *fixture {
	b := &fixture{t: t, hostSide: &HostSide{IsConnected: true}, stickSide: NewStickSide(1), ownerAhead: time.Hour}
	b.hostSide.Accepted(0, session.Accept{Zigbee: true, ClockMillis: millis(b.ownerAhead)})
	return b
}

// newActiveFixture returns a fixture that has completed an ASH reset, so the assist is active.
func newActiveFixture(t testing.TB) *fixture {
	b := newFixture(t)
	b.reset()
	return b
}

func (b *fixture) reset() {
	b.t.Helper()
	b.fromHost(rst)
	b.fromStick(rstack[:3])
	b.fromStick(rstack[3:])
	b.want("a reset", rstack, rst)
	if !b.hostSide.IsOn() || !b.stickSide.IsOn() {
		b.t.Fatal("the assist is not active after a reset")
	}
}

func (b *fixture) settle() {
	for owner := b.now + b.ownerAhead; ; {
		b.hostSide.Flush(b.now, &b.down)
		b.host = append(b.host, b.hostSide.ToHost()...)
		b.hostSide.Wrote(len(b.hostSide.ToHost()))
		b.stick = append(b.stick, b.stickSide.Flush(owner, &b.up)...)
		if b.isHeld || len(b.down.messages)+len(b.up.messages) == 0 {
			return
		}
		for _, m := range b.down.take() {
			b.stick = append(b.stick, b.stickSide.FromHost(m.plain)...)
			if b.stickSide.Control(m.control); m.control.Kind == session.KindZigbeeAdopt {
				b.stickSide.Adopt(owner, m.control, b.handover)
			}
		}
		for _, m := range b.up.take() {
			b.hostSide.FromOwner(b.now, m.plain)
			b.hostSide.Control(b.now, m.control)
		}
	}
}

func (b *fixture) fromHost(p string) {
	if b.hostSide.FromHost(b.now, []byte(p)) {
		b.down.messages = append(b.down.messages, message{plain: []byte(p)})
	}
	b.settle()
}

func (b *fixture) fromStick(p string) {
	b.stickSide.FromStick(b.now+b.ownerAhead, []byte(p))
	b.settle()
}

// wait advances the clock, running the two halves only at the wake-up times they request.
func (b *fixture) wait(d time.Duration) {
	b.t.Helper()
	for end := b.now + d; b.now < end; b.settle() {
		next := min(end, b.hostSide.Wake(b.now), b.stickSide.Wake(b.now+b.ownerAhead)-b.ownerAhead)
		if next <= b.now {
			b.t.Fatalf("at %v a half wants to be woken at %v", b.now, next)
		}
		b.now = next
	}
}

func (b *fixture) want(what, host, stick string) {
	b.t.Helper()
	if string(b.host) != host || string(b.stick) != stick {
		b.t.Fatalf("%s:\nthe host got  %x\nwant          %x\nthe stick got %x\nwant          %x", what, b.host, host, b.stick, stick)
	}
	b.host, b.stick = nil, nil
}

// exchange sends the first command after a reset and delivers its response.
func (b *fixture) exchange(command, answer string) {
	b.t.Helper()
	b.fromHost(wire(0x00, command))
	b.want("a command", ack1, wire(0x00, command))
	b.fromStick(wire(0x01, answer))
	b.want("its answer", wire(0x01, answer), ack1)
	b.fromHost(ack1)
}

func TestGoldenBytes(t *testing.T) {
	for have, want := range map[string]string{
		wire(controlRST, ""): rst[1:], wire(controlRSTACK, "\x02\x0b"): rstack[1:], wire(0x81, ""): ack1, string(errorFrame()): failed,
		wire(0x00, "\x00\x00\x00\x08"): "\x00\x42\x21\xa8\x5c\x2c\xa0\x7e", // the command "version"
	} {
		if have != want {
			t.Errorf("encoded frame = %x, want %x", have, want)
		}
	}
	if have := hex.EncodeToString(record{Count: 300, Command: 2, Frame: []byte(answer)}.encode(126 * time.Millisecond)); have != "ac02027d5e078001340000a1167e" {
		t.Errorf("encoded record = %s, want ac02027d5e078001340000a1167e", have)
	}
}

// TestOtherProtocolsPass checks that non-ASH traffic passes unchanged and without delay, both before the assist
// starts and after it stops.
func TestOtherProtocolsPass(t *testing.T) {
	const spinel = "\x7e\x81\x02\x02\x5e\x80\x7e"
	block := "\x01\x01\xfe" + strings.Repeat("\x11\x7d\xff", 300) + "\x7e" + wire(0x00, unlock) + rst + ack1 + rstack + "\x1a\x1a"
	for name, before := range map[string]func(*fixture){
		"at first": func(*fixture) {},
		"after the command": func(b *fixture) {
			b.reset()
			b.exchange("\x01\x00\x01\x8f\x00\x01", "\x01\x80\x01\x8f\x00\x00")
			b.fromStick(wire(0x11, report)) // the stick's last ASH frame
			b.want("the end of the run", "", "")
		},
		"after a button": func(b *fixture) {
			b.reset()
			b.fromStick(menu)
			b.fromHost("\r\n")
			b.wait(strayAfter)
			b.want("the menu", menu, "\r\n")
		},
		"after a key": func(b *fixture) {
			b.reset()
			b.fromHost("\r\n")
			b.wait(strayAfter)
			b.want("the key", "", "\r\n")
		},
		"after a probe": func(b *fixture) {
			b.reset()
			b.fromHost(spinel[1:])
			b.want("the probe", "", spinel[1:])
		},
		"after a crash": func(b *fixture) {
			b.hostSide.AssumeUnknownRun()
			b.fromHost(block[:700])
			b.want("a block", "", block[:700])
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newFixture(t)
			before(b)

			for _, p := range []string{spinel, "1", block, "\x04"} {
				b.fromHost(p)
				b.want("to the stick", "", p)
				b.fromStick(menu + spinel + "\x13\x06")
				b.want("to the host", menu+spinel+"\x13\x06", "")
			}

			b.reset()
			b.exchange(unlock, answer)
		})
	}
}

// TestNoiseKeepsTheRun checks that the assist stays active despite flow control bytes, corrupted frames from the
// stick and a slow host.
func TestNoiseKeepsTheRun(t *testing.T) {
	b := newActiveFixture(t)
	command := wire(0x00, unlock)
	b.fromHost("\x11\xff")
	b.fromStick("\x13\x11")
	b.wait(time.Minute)
	b.fromHost(command[:4])
	b.wait(2 * time.Second)
	b.fromHost(command[4:])
	b.want("a torn command", ack1, command)
	repeat := wire(0x08, unlock)
	b.fromHost(repeat[:4])
	b.wait(repeatMargin / 2)
	b.fromHost(repeat[4:])
	b.want("its torn repeat", ack1, "")
	b.fromStick("\x55" + wire(0x01, answer))
	b.want("a damaged answer", "", wire(controlNAK, ""))
	b.fromStick(wire(0x09, answer) + wire(0x09, answer))
	b.want("its repeats", wire(0x01, answer), ack1+ack1)
}

// TestTextKeepsTheRun checks that a line of text from the stick causes just one retransmission, as it would on a
// cable.
func TestTextKeepsTheRun(t *testing.T) {
	b := newActiveFixture(t)
	b.fromStick("\r\nassertion: the neighbour table is full\r\n")
	b.wait(time.Minute)
	b.fromStick(wire(0x00, report))
	b.want("the frame after the text", "", wire(controlNAK, ""))
	b.fromStick(wire(0x08, report))
	b.want("its repeat", wire(0x00, report), ack1)
}

// TestASHAfterAssistStopsNeedsReset has the stick keep sending ASH frames after the assist has stopped. The host must get ERROR
// frames until it resets the stick.
func TestASHAfterAssistStopsNeedsReset(t *testing.T) {
	b := newActiveFixture(t)
	b.exchange(unlock, answer)
	b.fromHost("\r")
	b.wait(time.Second)
	b.fromStick(wire(0x11, report))
	b.fromStick(wire(0x19, report))
	b.want("a report", failed, "\r")
	b.fromHost(wire(0x11, unlock))
	b.want("a command", failed, "")
	command := wire(0x21, unlock)
	b.fromHost(command[:4])
	b.wait(time.Second)
	b.fromHost(command[4:])
	b.want("a torn command", failed, "")
	b.reset()
}

// TestFramesGoBeforeTheReset checks that the host receives all queued frames, five at a time, before an
// unsolicited RSTACK.
func TestFramesGoBeforeTheReset(t *testing.T) {
	b := newActiveFixture(t)
	var frames []string
	b.fromHost(wire(controlACK|bitNotReady, ""))
	for i := range byte(7) {
		frames = append(frames, wire(i<<4, report))
	}
	b.fromStick(strings.Join(frames, ""))
	b.stick = nil
	b.wait(notReadyTime - 1)
	b.want("not ready", "", "")
	b.wait(1)
	b.fromStick(rstack)
	b.want("the window", strings.Join(frames[:5], ""), "")
	b.fromHost(wire(controlACK|5, ""))
	b.want("the rest", strings.Join(frames[5:], ""), "")
	b.fromHost(wire(controlACK|7, ""))
	b.want("the reset", rstack, "")
}

func TestAnswerPassesNotReady(t *testing.T) {
	b := newActiveFixture(t)
	b.fromHost(wire(controlACK|bitNotReady, "") + wire(0x00, unlock))
	b.host, b.stick = nil, nil
	b.fromStick(wire(0x01, report) + wire(0x11, answer))
	b.want("not ready", wire(0x01, answer), ack1+wire(controlACK|2, ""))
}

// TestBytesCrossTheRSTACK delays the host's bytes until after the stick's RSTACK. A stale ACK must be dropped, but
// a second RST must reach the stick.
func TestBytesCrossTheRSTACK(t *testing.T) {
	for late, stick := range map[string]string{ack1: "", rst: rst} {
		b := newFixture(t)
		b.fromHost(rst)
		b.isHeld = true
		b.fromHost(late)
		b.fromStick(rstack)
		b.isHeld = false
		b.settle()
		b.want("the reset", rstack, rst+stick)
		if stick != "" {
			b.fromStick(rstack)
			b.want("the second one", rstack, "")
		}
		b.exchange(unlock, answer)
	}
}

// TestTwoRSTACKs sends a power-on RSTACK before the response to RST. The assist must work whether the host skips
// the first RSTACK, or accepts it and sends a command while the stick is still booting.
func TestTwoRSTACKs(t *testing.T) {
	powerOn := "\x1a" + wire(controlRSTACK, "\x02\x02")
	for _, takesFirst := range []bool{false, true} {
		b := newFixture(t)
		b.fromHost(rst)
		b.fromStick(powerOn)
		b.want("the power-on", powerOn, rst)
		if takesFirst {
			b.fromHost(wire(0x00, unlock))
			b.want("an early command", ack1, wire(0x00, unlock))
		}

		b.wait(firstRepeat / 2)
		b.fromStick(rstack[:3])
		b.fromStick(rstack[3:])
		b.want("the answer to RST", rstack, "")
		if takesFirst {
			b.wait(firstRepeat / 2)
			b.fromStick(wire(0x01, answer))
			b.want("the early command's answer", wire(0x00, answer), "\x1a"+wire(0x08, unlock)+ack1)
		} else {
			b.exchange(unlock, answer)
		}

		if !b.hostSide.IsOn() || !b.stickSide.IsOn() {
			t.Errorf("the assist is not active (host accepts the first RSTACK: %v)", takesFirst)
		}
	}
}

// TestDeadline checks that a command delayed past its deadline is refused, even if the owner's clock has drifted.
func TestDeadline(t *testing.T) {
	command, refused := wire(0x00, unlock), wire(0x01, "\x07\x80\x01\x58\x00\x41")
	for _, test := range []struct {
		name        string
		command     string
		idle, held  time.Duration
		drift       time.Duration
		host, stick string
	}{
		{"in time", unlock, 0, 5900 * time.Millisecond, 0, "", command},
		{"too late", unlock, 0, 6 * time.Second, 0, refused, ""},
		{"the owner's clock is fast", unlock, 48 * time.Hour, 0, 17 * time.Second, "", command},
		{"the owner's clock is slow", unlock, 48 * time.Hour, 6 * time.Second, -17 * time.Second, refused, ""},
		{"an old header, in time", "\x00\x00\x00\x08", 0, 8 * time.Second, 0, "", wire(0x00, "\x00\x00\x00\x08")},
		{"an old header, too late", "\x00\x00\x00\x08", 0, 9 * time.Second, 0, failed, ""},
	} {
		b := newActiveFixture(t)
		b.wait(test.idle)
		b.ownerAhead += test.drift

		b.isHeld = true
		b.fromHost(wire(0x00, test.command))
		b.wait(test.held)
		b.isHeld = false
		b.settle()
		b.want(test.name, ack1+test.host, test.stick)
	}
}

// TestUnresponsiveStick: a command is repeated only until its deadline, and then the host gets ERROR.
func TestUnresponsiveStick(t *testing.T) {
	b := newActiveFixture(t)
	b.fromHost(wire(0x00, unlock))
	b.wait(Patience + repeatMargin)
	b.want("before the deadline", ack1, wire(0x00, unlock)+strings.Repeat("\x1a"+wire(0x08, unlock), 3))
	b.fromStick(wire(controlNAK, ""))
	b.wait(ackTimeout)
	b.want("after it", failed, "")
}

// TestFullSession checks that the stick's frame is not acknowledged when there is no room to buffer it.
func TestFullSession(t *testing.T) {
	b := newActiveFixture(t)
	b.up.isFull = true
	for i := range byte(maxOutbox + 1) {
		b.stick = nil
		b.fromStick(wire(i%numbers<<4, report))
	}
	b.want("without room", "", "")
	b.up.isFull = false
	b.settle()
	if b.hostSide.s.Count != maxOutbox {
		t.Errorf("%d frames arrived, want %d", b.hostSide.s.Count, maxOutbox)
	}
}

// TestMissingRecord checks that the host gets an ERROR frame if a report is lost on the way to it.
func TestMissingRecord(t *testing.T) {
	b := newActiveFixture(t)
	b.isHeld = true
	b.fromStick(wire(0x00, report) + wire(0x10, report))
	b.up.messages, b.isHeld = b.up.messages[1:], false
	b.settle()
	b.want("after a purge", failed, ack1+wire(controlACK|2, ""))
}

// TestOldCommandAfterRestart checks that the first command after a long agent restart is refused, because it may
// have been waiting throughout.
func TestOldCommandAfterRestart(t *testing.T) {
	b := newActiveFixture(t)
	var err error
	if b.hostSide, b.now, err = RestoreHostSide(b.hostSide.Save(b.now), 7*time.Second); err != nil {
		t.Fatal(err)
	}
	b.hostSide.IsConnected = true
	b.hostSide.Accepted(b.now, session.Accept{Resumed: true, Zigbee: true, ClockMillis: millis(b.now + b.ownerAhead)})
	b.fromHost(wire(0x00, unlock))
	b.want("the first command", ack1+wire(0x01, string(refusal([]byte(unlock)))), "")
}

// TestSavedStatesOpen checks that state saved by a released version during an active assist can still be restored.
func TestSavedStatesOpen(t *testing.T) {
	saved := func(name string) []byte {
		text, err := os.ReadFile("testdata/" + name + ".hex")
		state, notHex := hex.DecodeString(strings.TrimSpace(string(text)))
		if err != nil || notHex != nil {
			t.Fatalf("load saved state %s: read error %v, hex error %v", name, err, notHex)
		}
		return state
	}

	b := newFixture(t)
	var err error
	if b.hostSide, b.now, err = RestoreHostSide(saved("near"), 0); err != nil {
		t.Fatal(err)
	}

	b.handover = saved("far")
	b.hostSide.Accepted(b.now, session.Accept{Zigbee: true})
	b.settle()
	b.want("an answer that the owner had kept", wire(0x22, answer), "\x1a"+wire(controlNAK|3, ""))
	b.fromHost(wire(controlNAK|1, ""))
	b.want("a repeat", wire(0x1a, report)+wire(0x2a, answer), "")
}

// TestFailures checks that a stick's repeated ERROR frames count as one failure until it is reset.
func TestFailures(t *testing.T) {
	var w Failures
	for i, p := range []string{ack1 + failed[:4], failed[4:], failed, rstack, failed} {
		if have := w.Find([]byte(p)); have != (i == 1 || i == 4) {
			t.Errorf("piece %d: Find = %v, want %v", i, have, !have)
		}
	}
}

// FuzzHalves runs a script of host, stick, network and restart actions. Each step consists of an action byte, a
// length byte and a payload.
func FuzzHalves(f *testing.F) {
	step := func(action byte, p string) string { return string([]byte{action, byte(len(p))}) + p }
	f.Add([]byte(step(0, wire(0, unlock)) + step(1, wire(1, answer)) + step(4, "") + step(5, "") + step(1, menu) + step(2, "xx")))
	f.Add([]byte(step(3, "") + step(6, "\x00"+unlock) + step(7, "\x00"+report) + step(2, "0123456789") + step(5, "") + step(3, "")))
	f.Add([]byte(step(8, string(record{Frame: []byte(report)}.encode(0))) + step(9, "\x06\x01") + step(0, rst) + step(1, rstack)))

	f.Fuzz(func(t *testing.T, script []byte) {
		b := newActiveFixture(t)
		for len(script) >= 2 {
			action, p := script[0]%10, script[2:min(2+int(script[1]), len(script))]
			script = script[2+len(p):]
			padded := append(slices.Clone(p), 0, 0)
			switch action {
			case 0:
				b.fromHost(string(p))
			case 1:
				b.fromStick(string(p))
			case 2:
				b.wait(time.Duration(len(p)) * 700 * time.Millisecond)
			case 3:
				b.isHeld, b.hostSide.IsConnected = !b.isHeld, b.isHeld
			case 4:
				hostSide, _, err := RestoreHostSide(b.hostSide.Save(b.now), 0)
				if err != nil {
					t.Fatal(err)
				}
				b.hostSide = hostSide
				b.hostSide.Accepted(b.now, session.Accept{Resumed: true, Zigbee: true})
			case 5:
				b.handover, b.stickSide, b.up, b.down = b.stickSide.Handover(), NewStickSide(uint64(b.now)), pipe{}, pipe{}
				b.hostSide.Accepted(b.now, session.Accept{Zigbee: true})
			case 6:
				b.fromHost(wire(padded[0], string(p[min(1, len(p)):])))
			case 7:
				b.fromStick(wire(padded[0], string(p[min(1, len(p)):])))
			case 8:
				b.hostSide.FromOwner(b.now, p)
			case 9:
				c := session.Control{Kind: session.KindZigbeeOn + session.Kind(padded[0]%7), Number: uint64(padded[1]), Frame: session.ModbusFrame(p), ClockMillis: 1 << padded[1]}
				b.hostSide.Control(b.now, c)
				b.stickSide.Control(c)
			}

			b.settle()
			if held := max(len(b.hostSide.s.FromHost.Held), len(b.hostSide.s.FromOwner.Held), len(b.stickSide.fromStick.Held)); held > maxHeld || len(b.stickSide.commands) > maxCommands {
				t.Fatalf("%d bytes and %d commands are buffered, want at most %d and %d", held, len(b.stickSide.commands), maxHeld, maxCommands)
			}
		}
	})
}

// FuzzDecoders checks that frames and records round-trip, and that restoring arbitrary state does not panic.
func FuzzDecoders(f *testing.F) {
	b := newActiveFixture(f)
	b.isHeld = true
	b.fromHost(wire(0x00, unlock))
	b.fromStick(wire(0x00, report))
	for _, seed := range [][]byte{b.hostSide.Save(0), b.stickSide.Handover(), []byte(wire(0x25, unlock)), record{Command: 1, Frame: []byte(answer)}.encode(0)} {
		f.Add(seed)
	}

	f.Fuzz(func(t *testing.T, p []byte) {
		raw := append(slices.Clone(p), flag)
		if have, ok := parse(raw); ok {
			if again, _ := parse(have.appendTo(nil)); again.control != have.control || !bytes.Equal(again.data, have.data) {
				t.Errorf("frame %v became %v", have, again)
			}
		}
		if have, _, ok := parseRecord(raw[:max(len(p), 1)]); ok {
			if again, _, _ := parseRecord(have.encode(0)); again.Count != have.Count || again.Command != have.Command || !bytes.Equal(again.Frame, have.Frame) {
				t.Errorf("record %v became %v", have, again)
			}
		}

		b := newFixture(t)
		if hostSide, now, err := RestoreHostSide(p, 0); err == nil {
			b.hostSide, b.now = hostSide, now
		}
		b.stickSide.Adopt(0, session.Control{Number: 1}, p)
		b.fromHost(wire(0x00, unlock))
		b.fromStick(wire(0x10, report))
	})
}
