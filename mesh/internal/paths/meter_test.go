package paths_test

import (
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/internal/paths"
)

// sink is a socket that discards all datagrams.
type sink struct{ paths.Socket }

func (sink) WriteTo([]byte, netip.AddrPort, netip.Addr) error { return nil }

func TestMeterForgetsAfterADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := paths.NewMeter(sink{})
		for _, c := range []struct {
			to          string
			size, hours int // one datagram of this size is sent every minute
			want        uint64
		}{{"192.0.2.1:1", 972, 2, 1440 * 1000}, {"[2001:db8::1]:1", 52, 25, 1440 * 100}} {
			for range 60 * c.hours {
				_ = m.WriteTo(make([]byte, c.size), netip.MustParseAddrPort(c.to), netip.Addr{})
				time.Sleep(time.Minute)
			}
			if got := m.Traffic().PerDay; got != c.want {
				t.Errorf("after %d hours to %s: %d bytes a day, want %d", c.hours, c.to, got, c.want)
			}
		}
	})
}
