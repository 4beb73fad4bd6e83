package device

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
)

func TestTurn(t *testing.T) {
	const think, patience = 200 * time.Millisecond, time.Minute
	read, value := string(modbus.Seal([]byte{1, 3, 0, 0, 0, 1})), string(modbus.Seal([]byte{1, 3, 2, 0, 7}))
	write := string(modbus.Seal([]byte{1, 6, 0, 0, 0, 1}))

	// An exchange is a request, followed by the pieces that the device sends after a silence each.
	for name, test := range map[string]struct {
		exchanges [][]string
		reports   int // the silences of the last exchange
		isOver    bool
	}{
		"a read":                           {[][]string{{read, value}}, 1, true},
		"a read in pieces":                 {[][]string{{read, value[:3], value[3:]}}, 2, true},
		"an absent unit":                   {[][]string{{read}}, 0, false},
		"only an echo":                     {[][]string{{read, read}}, 1, false},
		"a first write":                    {[][]string{{write, write}}, 1, false},
		"a write after a read":             {[][]string{{read, value}, {write, write}}, 1, true},
		"a write after a write":            {[][]string{{write, write}, {write, write}}, 1, true},
		"the echo of a write":              {[][]string{{write, write, write}, {write, write}, {write, write}}, 1, false},
		"a query, and then events":         {[][]string{{"MEAS?\n", "1\n", "a\n", "b\n"}}, 2, true},
		"a block with a newline":           {[][]string{{"CURV?\n", "CURV #13\n"}}, 1, false},
		"an unknown protocol, with events": {[][]string{{"Q1\r", "(230\r", "a", "b"}}, 1, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			var turn turn
			defer turn.pulse.Stop()
			reports := 0
			for _, exchange := range test.exchanges {
				turn.noteWrite([]byte(exchange[0]))
				reports = 0
				for _, piece := range exchange[1:] {
					time.Sleep(think)
					reports += int(turn.beginRead([]byte(piece)) / think)
					turn.endRead()
				}
			}

			time.Sleep(think)
			if isOver := turn.left(patience, 0) <= 0; reports != test.reports || isOver != test.isOver {
				t.Errorf("%s: %d silences, and the fence returns: %t; want %d and %t", name, reports, isOver, test.reports, test.isOver)
			}
		})
	}
}

// No bytes make a turn panic, grow, or hold a fence beyond its time.
func FuzzTurn(f *testing.F) {
	f.Add(modbus.Seal([]byte{1, 6, 0, 0, 0, 1}), []byte{1, 6}, []byte{0, 0})
	f.Add([]byte("DATA 1\nCURV?\n"), []byte("#9999"), []byte("\r"))
	f.Fuzz(func(t *testing.T, request, first, second []byte) {
		if len(request) == 0 || len(first) == 0 || len(second) == 0 {
			return
		}

		var turn turn
		for range 2 {
			turn.noteWrite(request)
			turn.pulse.Stop()
			for _, p := range [][]byte{first, second} {
				turn.beginRead(p)
				turn.endRead()
			}
		}
		if left := turn.left(0, 0); left > 0 || len(turn.head) > len(request)+max(len(first), len(second)) {
			t.Errorf("%v are left, and %d bytes are kept", left, len(turn.head))
		}
	})
}
