package agent_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/meshtest"
)

// The round-trip time rises sharply while data is in flight in both directions. QUIC must stop probing soon
// afterwards, and the session must continue.
func TestLineRestsAfterAJump(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := mobile(thinDirect, 0)
		s.roundTrip = 20 * time.Millisecond
		f := newBandwidthFixture(t, s, 1)
		exchange := func() {
			piece := make([]byte, pieceHeader)
			if _, err := f.program.Write(piece); err != nil {
				t.Fatal(err)
			}
			if _, err := f.device.Write(piece); err != nil {
				t.Fatal(err)
			}
		}

		for range 20 { // let QUIC measure a stable round-trip time
			exchange()
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(time.Second)

		f.line.Set(meshtest.Shape{Delay: 300 * time.Millisecond})
		exchange()
		time.Sleep(20 * time.Second)

		up, down := f.line.Bytes()
		time.Sleep(20 * time.Second)
		if nowUp, nowDown := f.line.Bytes(); nowUp-up+nowDown-down > 40_000 {
			t.Errorf("20s of idle time cost %d bytes up and %d down, want at most 40 kB in total", nowUp-up, nowDown-down)
		}

		exchange()
		time.Sleep(5 * time.Second)
		if n, _ := f.device.heard.count(); n != 22 {
			t.Errorf("the device has got %d pieces, want 22", n)
		}
	})
}
