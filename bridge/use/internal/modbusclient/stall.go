package modbusclient

import (
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/use/internal/requests"
)

// stallPoll is the time between two checks while a request is unacknowledged.
const stallPoll = 100 * time.Millisecond

// stallWatch notices an outage that holds up a Modbus request. The use itself misses an outage that is too short to
// break its stream. The zero value is ready, and it is safe for concurrent use.
type stallWatch struct {
	mu      sync.Mutex
	timer   *time.Timer
	isArmed bool
}

// watch must be called for each request, always with the same arguments. If the request is held up, another goroutine
// calls found. The watch ends by itself.
func (w *stallWatch) watch(port Port, found func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer == nil {
		w.timer = time.AfterFunc(requests.MinStall, func() { w.check(port, found) })
	} else if !w.isArmed {
		w.timer.Reset(requests.MinStall)
	}
	w.isArmed = true
}

func (w *stallWatch) check(port Port, found func()) {
	w.mu.Lock()
	w.isArmed = false
	w.mu.Unlock()

	switch s := port.Stream(); {
	case s.IsOver:
	case !s.IsWorking, s.Stalled >= requests.MinStall+s.RoundTrip:
		found()
	case s.Stalled > 0:
		w.mu.Lock()
		defer w.mu.Unlock()
		w.isArmed = true
		w.timer.Reset(stallPoll)
	}
}
