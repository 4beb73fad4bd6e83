package zigbeestick

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/scope"
)

func TestMain(m *testing.M) {
	scope.Restrict(scope.None)
	m.Run()
}

// After a run of fast exchanges, the stick must give up 6 s after the last acknowledgement. The RST, RSTACK and
// ERROR frames are the examples from UG101.
func TestGivesUp(t *testing.T) {
	s, now := New(SiliconLabs), time.Hour
	exchange := func(after time.Duration, input []byte) []byte {
		now += after
		output, _ := s.step(now, input)
		return output
	}

	exchange(0, []byte{0x1a, 0xc0, 0x38, 0xbc, 0x7e})
	if have := exchange(bootTime, nil); !bytes.Equal(have, []byte{0x1a, 0xc1, 0x02, 0x0b, 0x0a, 0x52, 0x7e}) {
		t.Fatalf("response to RST = %x, want RSTACK", have)
	}

	for n := range byte(20) { // each command acknowledges the previous response
		if have := exchange(0, appendFrame(nil, n&7<<4|n&7, whiten([]byte{n, 0, 1, 5, 0})...)); len(have) == 0 {
			t.Fatalf("no response to command %d", n)
		}
	}

	began, last := now, []byte(nil)
	for now < began+time.Minute {
		if output := exchange(100*time.Millisecond, nil); output != nil {
			last = output
		}
	}

	if want := []byte{0xc2, 0x02, 0x51, 0xa8, 0xbd, 0x7e}; !bytes.Equal(last, want) {
		t.Errorf("the last frame is %x, want %x", last, want)
	}
	if want := []Event{{Reset, 0, time.Hour}, {GaveUp, 0, began + 6*time.Second}}; !slices.Equal(s.Events(), want) {
		t.Errorf("events %v, want %v", s.Events(), want)
	}
}
