package journal_test

import (
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
)

// Hour returns the last hour's traffic in 30-second buckets. The counts must stay correct after idle periods and
// when old buckets expire, and must include bytes transferred before the device's first update.
func TestHour(t *testing.T) {
	h := newFixture()
	h.view.Traffic = map[string]client.Traffic{"furnace": {FromDevice: 1000}}
	h.look(0)
	carry := func(from, to uint64, passes time.Duration) {
		traffic := h.view.Traffic["furnace"]
		h.view.Traffic = map[string]client.Traffic{"furnace": {FromDevice: traffic.FromDevice + from, ToDevice: traffic.ToDevice + to}}
		h.look(passes)
	}

	carry(1, 10, 10*time.Second)
	carry(2, 0, 10*time.Second)
	carry(4, 0, 100*time.Second)
	have := h.j.Hour("furnace")
	if !slices.Equal(have.FromDevice, []uint32{1003, 0, 0, 0, 4}) || !slices.Equal(have.ToDevice, []uint32{10, 0, 0, 0, 0}) {
		t.Errorf("after two minutes: got %+v, want [1003 0 0 0 4] from and [10 0 0 0 0] to the device", have)
	}

	for range 200 {
		carry(5, 0, 30*time.Second)
	}
	have = h.j.Hour("furnace")
	if len(have.FromDevice) != 120 || slices.ContainsFunc(have.FromDevice, func(n uint32) bool { return n != 5 }) {
		t.Errorf("after 100 minutes: got %+v, want 120 buckets of 5 bytes", have)
	}

	carry(7, 0, 5*time.Hour)
	have = h.j.Hour("furnace")
	if len(have.FromDevice) != 120 || have.FromDevice[119] != 7 || slices.Max(have.FromDevice[:119]) != 0 {
		t.Errorf("after five idle hours: got %+v, want 119 empty buckets and one of 7 bytes", have)
	}

	h.view.Traffic = map[string]client.Traffic{"furnace": {FromDevice: 2}}
	h.look(0)
	if have = h.j.Hour("furnace"); have.FromDevice[119] != 9 || have.ToDevice[119] != 0 {
		t.Errorf("after the counters were reset: got %+v, want 9 and 0 bytes in the last bucket", have)
	}

	h.view.Traffic = nil
	h.look(0)
	if have := h.j.Hour("furnace"); len(have.FromDevice) != 0 {
		t.Errorf("after the device was removed: got %+v, want no buckets", have)
	}
}
