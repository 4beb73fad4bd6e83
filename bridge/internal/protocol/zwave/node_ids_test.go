package zwave_test

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/protocol/zwave"
)

var (
	set16 = summed(1, 5, 0, 0x0b, 0x80, 2)
	isSet = summed(1, 5, 1, 0x0b, 0x80, 1)
)

// repeating returns a NodeIDs that has sent its frame at time 0.
func repeating(t *testing.T) *zwave.NodeIDs {
	n := zwave.NewNodeIDs(zwave.NodeIDsState{IsWide: true, IsDue: true})
	n.SetReach(0, zwave.Near)
	want(t, "the first frame", n.Tick(0), set16)
	return &n
}

func TestNodeIDsReplies(t *testing.T) {
	report := frame(4, 1)
	for name, row := range map[string]struct {
		stick, forward string
		outcome        zwave.Outcome
	}{
		"confirmed":       {stick: ack + isSet, outcome: zwave.Confirmed},
		"between reports": {stick: report + ack + report + isSet + report, forward: report + report + report, outcome: zwave.Confirmed},
		"refused":         {stick: ack + summed(1, 5, 1, 0x0b, 0x80, 0), outcome: zwave.Unconfirmed},
		"unsupported":     {stick: ack + summed(1, 5, 1, 0x0b, 0, 0x80), outcome: zwave.Unconfirmed},
	} {
		t.Run(name, func(t *testing.T) {
			n := repeating(t)
			var forward []byte
			for part := range slices.Chunk([]byte(row.stick), 3) {
				forward = append(forward, n.FromStick(0, part)...)
			}

			want(t, "to the program", forward, row.forward)
			want(t, "to the stick", n.Tick(0), ack)
			if got := n.Outcome(); got != row.outcome || n.IsHolding() {
				t.Errorf("outcome = %d, holding: %v, want %d and nothing held", got, n.IsHolding(), row.outcome)
			}
			if isWide := n.State().IsWide; isWide != (row.outcome == zwave.Confirmed) {
				t.Errorf("remembers 16 bits: %v, want that only after a confirmation", isWide)
			}
		})
	}
}

// A stick that is sending a report cancels the agent's frame, and first needs the program's ACK.
func TestNodeIDsCollision(t *testing.T) {
	n := repeating(t)
	want(t, "to the program", n.FromStick(0, []byte(frame(4, 1)+can)), frame(4, 1))

	pass, held := n.FromProgram(0, []byte(ack+frame(0x13, 2)))
	want(t, "passed", pass, ack)
	want(t, "held", held, frame(0x13, 2))

	want(t, "during the pause", n.Tick(99*time.Millisecond), "")
	want(t, "after the pause", n.Tick(100*time.Millisecond), set16)
}

// On a slow link, the response arrives after the wait. The program discards it.
func TestNodeIDsLateResponse(t *testing.T) {
	n := repeating(t)
	want(t, "at the timeout", n.Tick(1600*time.Millisecond), "")
	want(t, "to the program", n.FromStick(2*time.Second, []byte(isSet)), isSet)

	want(t, "later", n.Tick(time.Minute), "")
	if got := n.Outcome(); got != zwave.Confirmed {
		t.Errorf("outcome = %d, want Confirmed", got)
	}
}

// FuzzNodeIDs checks that no byte of the program is lost, and that nothing is sent but the setting and an ACK.
// Without a confirmed setting, all bytes must pass unchanged.
func FuzzNodeIDs(f *testing.F) {
	f.Add([]byte(set16+frame(0x13, 2)), []byte(can+ack+isSet+frame(4, 1)), uint8(2), true)
	f.Add([]byte("\x01\x02\x03"), []byte("\r\nmenu\x01\xff"), uint8(0), false)

	f.Fuzz(func(t *testing.T, program, stick []byte, size uint8, isWide bool) {
		n := zwave.NewNodeIDs(zwave.NodeIDsState{IsWide: isWide, IsDue: true})
		n.SetReach(0, zwave.Near)

		for now := time.Duration(0); len(program)+len(stick) > 0; now += 300 * time.Millisecond {
			sent := string(n.Tick(now))
			n.Outcome()
			if sent != "" && (!isWide || (sent != set16 && sent != ack)) {
				t.Fatalf("sent %x to the stick, want only the remembered setting or an ACK", sent)
			}

			part := program[:min(len(program), int(size)+1)]
			program = program[len(part):]
			if pass, held := n.FromProgram(now, part); len(pass)+len(held) != len(part) {
				t.Fatalf("passed %x and held %x, want all of %x", pass, held, part)
			}

			part = stick[:min(len(stick), int(size)+1)]
			stick = stick[len(part):]
			if forward := n.FromStick(now, part); !isWide && !bytes.Equal(forward, part) {
				t.Fatalf("forwarded %x, want %x", forward, part)
			}
		}
	})
}
