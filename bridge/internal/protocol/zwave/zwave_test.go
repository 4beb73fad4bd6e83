package zwave_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/bridge/internal/protocol/zwave"
	"github.com/serialspan/serialspan/tests/seeds"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	ack, nak, can = "\x06", "\x15", "\x18"
	ms            = time.Millisecond
)

// frame returns a request for the given command, made unique by n. For send commands, the low byte of n is the
// callback ID.
func frame(command byte, n int) string { return summed(1, 5, 0, command, byte(n>>8), byte(n)) }

// summed adds the checksum.
func summed(b ...byte) string {
	sum := byte(0xff)
	for _, c := range b[1:] {
		sum ^= c
	}
	return string(append(b, sum))
}

func want(t *testing.T, what string, have []byte, want string) {
	t.Helper()
	if string(have) != want {
		t.Errorf("%s: got %x, want %x", what, have, want)
	}
}

// TestAcknowledges: the stick's frames are acknowledged at once. The program's ACK comes
// later and does not reach the stick. Everything else passes.
func TestAcknowledges(t *testing.T) {
	var s zwave.Stick
	a, b := frame(4, 1), frame(4, 2)
	answer, forward := s.FromStick(0, []byte(a[:3]))
	want(t, "half a frame", append(answer, forward...), "")
	answer, forward = s.FromStick(ms, []byte(a[3:]+b))
	want(t, "answer", answer, ack+ack)
	want(t, "to the program", forward, a+b)

	want(t, "the program's ACK", s.FromNode(2*ms, []byte(ack+ack+frame(0x13, 1))), frame(0x13, 1))
	answer, forward = s.FromStick(3*ms, []byte(ack+nak+can))
	want(t, "answers of the stick", append(answer, forward...), ack+nak+can)

	broken := []byte(a)
	broken[4] ^= 1
	answer, forward = s.FromStick(4*ms, broken)
	want(t, "a broken frame", append(answer, forward...), nak)

	answer, _ = s.FromStick(5*ms, []byte(a[:4]))
	want(t, "a frame that ends", answer, "")
	answer, _ = s.FromStick(1600*ms, []byte(a))
	want(t, "it comes again", answer, ack)
}

// TestBootLoaderPassesThrough checks that a boot loader's menu turns the assist off, so that XMODEM blocks pass unchanged although
// they start like frames.
func TestBootLoaderPassesThrough(t *testing.T) {
	const menu, block = "\r\nGecko Bootloader v1.12.1\r\n1. upload gbl\r\n", "\x01\x01\xfe0123456789"
	s, h := zwave.Stick{Repeats: true}, zwave.Host{}
	want(t, "a command", s.FromNode(0, []byte(frame(8, 1)+frame(8, 2))), frame(8, 1))
	answer, forward := s.FromStick(ms, []byte(menu))
	want(t, "what waited for the stick", answer, frame(8, 2))
	want(t, "the menu", forward, menu)
	want(t, "the menu at the program", h.FromNode(forward), menu)

	answer, passed := h.FromProgram(2*ms, []byte("1"), zwave.Near)
	if len(answer) > 0 || len(passed) != 1 || string(passed[0]) != "1" {
		t.Errorf("menu choice: replied %x and forwarded %x, want only 31 forwarded", answer, passed)
	}
	want(t, "choice at the stick", s.FromNode(3*ms, passed[0]), "1")

	for _, part := range []string{"C", ack, nak, can} {
		_, forward = s.FromStick(4*ms, []byte(part))
		want(t, "answers of XMODEM", h.FromNode(forward), part)
	}
	_, passed = h.FromProgram(5*ms, []byte(block), zwave.Near)
	want(t, "a block", s.FromNode(6*ms, passed[0]), block)

	s, h = zwave.Stick{}, zwave.Host{} // a partial frame in the other direction must not be lost
	s.FromNode(0, []byte("\x01\x08"))
	s.FromStick(0, []byte("menu"))
	want(t, "what was kept", s.FromNode(0, []byte("x")), "\x01\x08x")
	h.FromNode([]byte("\x01"))
	h.FromProgram(0, []byte("x"), zwave.Near)
	want(t, "what was kept", h.FromNode([]byte("y")), "\x01y")
	if !s.IsOff() || !h.IsOff() {
		t.Error("a machine is still on")
	}
}

// TestPieces checks that Cut reassembles fragmented input into whole frames and single acknowledgements. It also
// checks the home ID helpers.
func TestPieces(t *testing.T) {
	const answer = "\x01\x08\x01\x20\xc0\xff\xee\x01\x01\x07"
	var p zwave.Pieces
	var have []string
	for data := range bytesIn([]byte(ack+answer+can+"\r\nmenu"), 3) {
		for _, piece := range p.Cut(data) {
			have = append(have, string(piece))
		}
	}
	if wanted := []string{ack, answer, can, "\r\nm", "enu"}; !slices.Equal(have, wanted) {
		t.Errorf("pieces = %q, want %q", have, wanted)
	}

	if home, ok := zwave.Home([]byte(answer)); !ok || home != 0xc0ffee01 {
		t.Errorf("Home = %x, %v, want c0ffee01, true", home, ok)
	}
	if _, ok := zwave.Home(zwave.AskHome()); ok {
		t.Error("Home accepted the request as a response")
	}

	for _, frame := range [][]byte{zwave.AskHome(), zwave.SoftReset()} {
		var s zwave.Stick
		if answer, _ := s.FromStick(0, frame); string(answer) != ack {
			t.Errorf("%x was not acknowledged as a valid frame", frame)
		}
	}
}

// TestRepeats checks that a rejected or unacknowledged frame is retransmitted with the delays from the
// specification, while the next frame waits.
func TestRepeats(t *testing.T) {
	s := zwave.Stick{Repeats: true}
	a, b := frame(0x13, 1), frame(0x13, 2)
	want(t, "first", s.FromNode(0, []byte(a+b)), a)
	_, forward := s.FromStick(10*ms, []byte(can))
	want(t, "to the program", forward, "")

	for _, step := range []struct {
		at   time.Duration
		want string
	}{
		{109 * ms, ""}, {110 * ms, a}, // 100 ms after the refusal
		{1709 * ms, ""}, {1710 * ms, ""}, {2809 * ms, ""}, {2810 * ms, a}, // 1.6 s ACK timeout, then a 1.1 s backoff
		{4410 * ms, ""}, {6510 * ms, a}, // the last try
		{8110 * ms, b}, // a is dropped, and b is sent
	} {
		want(t, fmt.Sprint("at ", step.at), s.Tick(step.at), step.want)
	}

	answer, _ := s.FromStick(8111*ms, []byte(ack))
	want(t, "nothing is left", answer, "")
	if _, ok := s.Deadline(); ok || s.Waiting() != 0 {
		t.Errorf("%d bytes waiting, deadline set = %v, want 0 and false", s.Waiting(), ok)
	}
	if lost := s.Lost(); lost != len(a) || s.Lost() != 0 {
		t.Errorf("Lost = %d, want %d and then 0", lost, len(a))
	}
}

// TestAbort: Z-Wave JS aborts a command after 10 s. If an outage has delayed both, the
// abort is dropped and the command carried out, because the program still waits for its
// result.
func TestAbort(t *testing.T) {
	s := zwave.Stick{Repeats: true}
	command, abort := frame(0x13, 1), frame(0x16, 2)
	want(t, "after an outage", s.FromNode(0, []byte(command+abort)), command)
	answer, _ := s.FromStick(5*ms, []byte(ack))
	want(t, "the abort", answer, "")
	want(t, "an abort a little later", s.FromNode(time.Second, []byte(abort)), "")
	want(t, "an abort after 10 s", s.FromNode(10*time.Second, []byte(abort)), abort)
	if command, other := zwave.Patience([]byte(command)), zwave.Patience([]byte(abort)); command != 40*time.Second || other != 10*time.Second {
		t.Errorf("Patience = %v for a command and %v for an abort, want 40s and 10s", command, other)
	}
}

// TestUnplugged checks that unplugging the stick produces a failure response only if the program is still waiting
// for one.
func TestUnplugged(t *testing.T) {
	var (
		command  = frame(0x13, 7)
		accepted = summed(1, 4, 1, 0x13, 1)
		sent     = summed(1, 5, 0, 0x13, 7, 0)
		cannot   = summed(1, 4, 1, 0x13, 0)
		notSent  = summed(append([]byte{1, 22, 0, 0x13, 7, 2, 0, 0, 0, 0x7f, 0x7f, 0x7f, 0x7f, 0x7f}, make([]byte, 9)...)...)
	)

	for _, row := range []struct {
		name, said string
		after      time.Duration
		want       string
		frames     int // number of frames that the program has received
	}{
		{"not taken", "", time.Second, cannot, 1},
		{"taken", ack, time.Second, cannot, 1},
		{"accepted", ack + accepted, time.Second, notSent, 2},
		{"sent", ack + accepted + sent, time.Second, "", 2},
		{"refused", ack + cannot, time.Second, "", 1},
		{"the program has given up", ack + accepted, 40 * time.Second, "", 1},
	} {
		for _, repeats := range []bool{true, false} {
			t.Run(fmt.Sprint(row.name, " repeats=", repeats), func(t *testing.T) {
				s := zwave.Stick{Repeats: repeats}
				want(t, "to the stick", s.FromNode(0, []byte(command)), command)
				s.FromStick(0, []byte(row.said))
				want(t, "to the program", s.Unplugged(row.after), row.want)
				want(t, "once more", s.Unplugged(row.after), "")
				if !repeats { // otherwise Host filters out the program's ACKs
					acks := strings.Repeat(ack, row.frames)
					want(t, "the program's ACKs", s.FromNode(row.after, []byte(acks)), "")
				}
			})
		}
	}

	s := zwave.Stick{Repeats: true}
	other := frame(4, 1)
	s.FromNode(0, []byte(command+other))
	want(t, "a command in front of another frame", s.Unplugged(ms), cannot)
	s.Tick(1601 * ms)
	want(t, "the other frame, 100 ms after the wait for its ACK", s.Tick(1701*ms), other)
}

// TestHost checks that the program's frames are acknowledged immediately, unless the stick is known to be
// unplugged.
func TestHost(t *testing.T) {
	var h zwave.Host
	a, b := frame(0x13, 1), frame(4, 2)
	answer, forward := h.FromProgram(0, []byte(a), zwave.Near)
	if string(answer) != ack || len(forward) != 1 || string(forward[0]) != a {
		t.Errorf("replied %x and forwarded %x, want an ACK and the frame", answer, forward)
	}
	if answer, forward = h.FromProgram(0, []byte(a), zwave.Missing); len(answer)+len(forward) > 0 {
		t.Errorf("while unplugged: replied %x and forwarded %x, want nothing", answer, forward)
	}
	if answer, forward = h.FromProgram(0, append([]byte(a), zwave.SoftReset()...), zwave.Cut); string(answer) != ack || len(forward) != 1 {
		t.Errorf("while its node is out of reach: %x, %x; want a command taken, a reset not", answer, forward)
	}
	want(t, "to the program", h.FromNode([]byte(ack+b)), b)
	for _, again := range []string{b, b, b, ""} {
		answer, _ = h.FromProgram(0, []byte(nak), zwave.Near)
		want(t, "again", answer, again)
	}
}

// TestOutages runs random simulations with a network outage, and a stick that sends reports and rejects or misses
// some frames. The program and the stick must always get their ACKs immediately. Every report must arrive, and
// each command must either run once, in order, or be counted as lost.
func TestOutages(t *testing.T) {
	for seed := range seeds.Few(t, 3000) {
		if err := play(rand.New(rand.NewPCG(seed, 1))); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

// parcel is a message in the network.
type parcel struct {
	sent time.Duration
	data []byte
}

func play(r *rand.Rand) error {
	const step, total, commands = 20 * ms, 120 * time.Second, 20
	h, s := zwave.Host{}, zwave.Stick{Repeats: true}
	var toStick, toProgram []parcel
	var done, heard []int // commands executed by the stick, and reports received by the program
	var unanswered int    // number of unacknowledged reports
	next, reports := 0, 0
	silentFrom := time.Duration(r.IntN(60)) * time.Second
	silentTo := silentFrom + time.Duration(r.IntN(35))*time.Second

	// stick handles bytes that are written to the stick.
	stick := func(now time.Duration, data []byte) {
		for len(data) > 0 {
			if data[0] == ack[0] {
				unanswered--
				data = data[1:]
				continue
			}
			n := int(data[4])<<8 | int(data[5])
			data = data[7:]
			switch r.IntN(10) {
			case 0:
				answer, _ := s.FromStick(now, []byte(can))
				data = append(data, answer...)
			case 1: // the stick misses the frame
			default:
				done = append(done, n)
				answer, _ := s.FromStick(now, []byte(ack))
				data = append(data, answer...)
			}
		}
	}

	for now := time.Duration(0); now < total; now += step {
		if next < commands && r.IntN(40) == 0 {
			answer, forward := h.FromProgram(now, []byte(frame(0x13, next)), zwave.Near)
			if string(answer) != ack || len(forward) != 1 {
				return fmt.Errorf("command %d: answered %x", next, answer)
			}
			toStick = append(toStick, parcel{now, forward[0]})
			next++
		}

		if r.IntN(50) == 0 {
			unanswered++
			answer, forward := s.FromStick(now, []byte(frame(4, reports)))
			reports++
			toProgram = append(toProgram, parcel{now, forward})
			stick(now, answer)
		}
		if unanswered != 0 {
			return fmt.Errorf("at %v the stick waits for %d ACKs", now, unanswered)
		}

		if now < silentFrom || now >= silentTo {
			for _, p := range toStick {
				if now-p.sent < zwave.Patience(p.data) {
					stick(now, s.FromNode(now, p.data))
				}
			}
			for _, p := range toProgram {
				for data := h.FromNode(p.data); len(data) > 0; data = data[7:] {
					heard = append(heard, int(data[4])<<8|int(data[5]))
					if answer, forward := h.FromProgram(now, []byte(ack), zwave.Near); len(answer)+len(forward) > 0 {
						return fmt.Errorf("the program's ACK went on: %x %x", answer, forward)
					}
				}
			}
			toStick, toProgram = nil, nil
		}
		stick(now, s.Tick(now))
	}

	for i := 1; i < len(done); i++ {
		if done[i] <= done[i-1] {
			return fmt.Errorf("the stick did %v", done)
		}
	}
	lost := s.Lost() / len(frame(0, 0))
	if len(done)+lost != next || lost > 2 {
		return fmt.Errorf("%d commands, done %v, %d given up", next, done, lost)
	}
	if len(heard) != reports {
		return fmt.Errorf("%d reports, the program has %v", reports, heard)
	}
	return nil
}

// FuzzStick checks that arbitrary input causes no panic, and gives the same result however it is split.
func FuzzStick(f *testing.F) {
	f.Add([]byte(frame(4, 1)+ack+frame(0x13, 2)+can+"\r\nmenu"), uint8(2), true)
	f.Add([]byte("\x01\x02\x03"), uint8(0), false)

	f.Fuzz(func(t *testing.T, data []byte, size uint8, repeats bool) {
		run := func(size int) string {
			s, h, node := zwave.Stick{Repeats: repeats}, zwave.Host{}, zwave.Host{}
			var out [5][]byte
			for part := range bytesIn(data, size) {
				a, b := s.FromStick(0, part)
				out[0], out[1] = append(out[0], a...), append(out[1], b...)
				a, parts := h.FromProgram(0, part, zwave.Near)
				out[2], out[3] = append(out[2], a...), append(out[3], bytes.Join(parts, nil)...)
				out[4] = append(out[4], node.FromNode(part)...)
			}
			return fmt.Sprintf("%x", out)
		}

		s := zwave.Stick{Repeats: repeats}
		s.FromNode(0, data)
		s.Tick(time.Hour)
		if have, whole := run(int(size)+1), run(len(data)+1); have != whole {
			t.Errorf("in pieces %s\nwhole %s", have, whole)
		}
	})
}

// bytesIn yields data in pieces.
func bytesIn(data []byte, size int) func(func([]byte) bool) {
	return func(yield func([]byte) bool) {
		for len(data) > 0 {
			n := min(size, len(data))
			if !yield(data[:n]) {
				return
			}
			data = data[n:]
		}
	}
}
