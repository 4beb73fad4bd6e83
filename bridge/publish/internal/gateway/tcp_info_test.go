package gateway

import "testing"

// kernels hides the fields of a report that each release of Linux lacks.
var kernels = map[string]func(tcpInfo) tcpInfo{
	"3.10": func(i tcpInfo) tcpInfo { i.acked, i.window = 0, 0; return i },
	"4.4":  func(i tcpInfo) tcpInfo { i.window = 0; return i },
	"5.4":  func(i tcpInfo) tcpInfo { return i },
}

func TestEveryKernelTellsAnOutageFromASlowDevice(t *testing.T) {
	const sent, mss = 100, 1460
	for name, test := range map[string]struct {
		info                 tcpInfo
		unacked              int
		isWaiting, isPausing bool
	}{
		"all is acknowledged": {info: tcpInfo{acked: 101, window: 4096}},
		"a keepalive":         {info: tcpInfo{acked: 101, window: 4096, probes: 1}},
		"a slow device":       {info: tcpInfo{acked: 61, queued: 40}, unacked: 40, isPausing: true},
		"a cut cable":         {info: tcpInfo{acked: 61, queued: 40, window: 4096, packetsInFlight: 1}, unacked: 40, isWaiting: true},
		"no route":            {info: tcpInfo{acked: 61, queued: 40, window: 4096, probes: 1}, unacked: 40, isWaiting: true},
	} {
		for release, report := range kernels {
			var history tcpHistory
			history.stateAfter(report(tcpInfo{acked: 1, window: 4096, segmentSize: mss}), 0)

			test.info.segmentSize = mss
			got := history.stateAfter(report(test.info), sent)
			isWaiting := got.unacked > 0 && !got.isFull
			if got.unacked != test.unacked || isWaiting != test.isWaiting || got.isPausing() != test.isPausing {
				t.Errorf("%s on Linux %s: got %+v, want %d unacknowledged bytes, waiting: %v, pausing: %v",
					name, release, got, test.unacked, test.isWaiting, test.isPausing)
			}
		}
	}
}

// A change of the count would look like progress, and restart the time limit of a command.
func TestWriteInProgressDoesNotChangeTheAcknowledgedBytes(t *testing.T) {
	var history tcpHistory
	for _, step := range []struct{ sent, queued int }{{100, 40}, {100, 70}, {130, 70}} {
		state := history.stateAfter(tcpInfo{queued: step.queued, packetsInFlight: 1}, uint64(step.sent))
		if acked := step.sent - state.unacked; acked != 60 {
			t.Errorf("after %+v, %d bytes count as acknowledged, want 60", step, acked)
		}
	}
}
