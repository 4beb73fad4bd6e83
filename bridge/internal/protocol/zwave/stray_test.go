package zwave_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/protocol/zwave"
)

// TestResetACK checks that the high nibble is ignored in the ACK for a soft reset, but not in other ACKs.
func TestResetACK(t *testing.T) {
	reset, next := string(zwave.SoftReset()), frame(0x13, 1)
	for half := range 16 {
		damaged := []byte{byte(half<<4 | 6)}
		what := fmt.Sprintf("%x", damaged)

		s := zwave.Stick{Repeats: true}
		want(t, what, s.FromNode(0, []byte(reset+next)), reset)
		answer, forward := s.FromStick(ms, damaged)
		want(t, what+" lets the next frame go", append(answer, forward...), next)
		if _, _ = s.FromStick(2*ms, damaged); half > 0 && s.Waiting() == 0 {
			t.Errorf("%s acknowledges another frame", what)
		}

		var plain zwave.Stick
		plain.FromNode(0, []byte(reset))
		_, forward = plain.FromStick(ms, damaged)
		want(t, what+" to the program", forward, ack)
		if s.IsOff() || plain.IsOff() {
			t.Errorf("%s switches the machine off", what)
		}
	}
}

// TestStrayBytes checks that noise from the stick is skipped, while a different protocol turns both state machines
// off without losing any bytes.
func TestStrayBytes(t *testing.T) {
	report := frame(4, 1)
	for _, row := range []struct {
		name, data string
		isOther    bool
	}{
		{"noise of a reset", "\x00\xff\x80", false},
		{"the rest of a frame", "\x9f\x03text\x00\n7", false},
		{"a begin of a frame with an impossible length", "\x01\x00", false},
		{"a boot loader", "\x00\r\nGecko Bootloader", true},
		{"a command line", "\r\n> ", true},
		{"text without a line", "\x00Gecko Bootloader", true},
		{"XMODEM", "CCC", true},
		{"a Zniffer", strings.Repeat("!\x04\x00\x80", 70), true},
	} {
		for _, size := range []int{1, 1000} {
			t.Run(fmt.Sprint(row.name, " in pieces of ", size), func(t *testing.T) {
				s, h := zwave.Stick{Repeats: true}, zwave.Host{}
				var answers, have []byte
				for data := range bytesIn([]byte(strings.Repeat(row.data+report, 100)), size) {
					answer, forward := s.FromStick(0, data)
					answers, have = append(answers, answer...), append(have, h.FromNode(forward)...)
				}

				if s.IsOff() != row.isOther || h.IsOff() != row.isOther {
					t.Fatalf("IsOff = %v for Stick and %v for Host, want %v", s.IsOff(), h.IsOff(), row.isOther)
				}
				if row.isOther {
					want(t, "to the program", have, strings.Repeat(row.data+report, 100))
					return
				}
				want(t, "to the program", have, strings.Repeat(report, 100))
				want(t, "to the stick", answers, strings.Repeat(ack, 100))
			})
		}
	}
}

// Each read holds the end of one frame and the start of the next. The time limit applies to each frame alone.
func TestBackToBackFrames(t *testing.T) {
	var s zwave.Stick
	var stream string
	for i := range 40 {
		stream += frame(4, i)
	}

	const size = 7
	_, forwarded := s.FromStick(0, []byte(stream[:3]))
	for i := 3; i < len(stream); i += size {
		_, more := s.FromStick(time.Duration(i/size)*100*ms, []byte(stream[i:min(i+size, len(stream))]))
		forwarded = append(forwarded, more...)
	}

	want(t, "to the program", forwarded, stream)
	if s.IsOff() {
		t.Error("the assist is off, want it on")
	}
}
