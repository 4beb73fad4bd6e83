package gateway

import (
	"time"

	"github.com/serialspan/serialspan/bridge/esphome"
	"github.com/serialspan/serialspan/bridge/line"
)

const (
	// suspectBacklog is less than the smallest send buffer of an ESPHome device, in bytes.
	suspectBacklog = 2048
	// framingRate is a generous estimate of the bytes per second that message headers add.
	framingRate = 4000
	// suspectTime is how long after its backlog the device may need to send the content of the UART's buffer.
	suspectTime = 2 * time.Second
	// suspectBurst is half of the 16 segments after which the TCP of an ESP32 stops, however short they are.
	suspectBurst = 8
	// maxBurstLead limits how long after a burst the content of the UART's buffer counts as its end.
	maxBurstLead = 250 * time.Millisecond
)

// arrival is one read of the socket, with the totals after it.
type arrival struct {
	at     time.Time
	size   int
	counts esphome.ProxyCounts
	// segments and received are the TCP segments and bytes that the kernel has received. They are 0 if it does not tell.
	segments uint32
	received uint64
}

// overrunWatch notices when an ESPHome device may have dropped input, which it does without telling. While its send buffer
// is full, input waits in the UART's buffer, and what exceeds that is lost.
//
// The device sends each message at once, in its own TCP segment. Messages share a segment only if they have waited in
// the device. The kernel counts the segments, so it makes no difference how late this process reads them.
//
// A chip can also stall on a few short segments, which it later repeats one by one. See burst.
type overrunWatch struct {
	read    uint64  // total bytes that have been read
	checked arrival // the last arrival that left the socket empty
	unsized int     // bytes that have been read since then

	backlog      float64 // bytes that have waited in the device, less what the line could have carried since
	suspectUntil time.Time
	burst        burst
}

// burst is a run of short messages that arrive at over twice the speed of the line, so they have waited somewhere. If a
// full read follows at once, the device has waited too. A pause of this process does not make the UART's buffer fill.
type burst struct {
	messages uint64
	until    time.Time // when the line would have carried them, at twice its speed
}

// endsInFullRead adds the messages between the counts before and a, and reports whether they end a stall.
func (b *burst) endsInFullRead(before esphome.ProxyCounts, a arrival, s line.Settings) bool {
	if !a.at.Before(b.until) {
		*b = burst{until: a.at}
	}
	if a.counts.FullReads > before.FullReads {
		isStall := b.messages >= suspectBurst
		*b = burst{}
		return isStall
	}

	onLine := timeOnLine(int(a.counts.Input-before.Input), s)
	b.messages += a.counts.Messages - before.Messages
	b.until = a.at.Add(min(b.until.Sub(a.at)+onLine/2, maxBurstLead))
	return false
}

// isLossAfter reports whether input may be missing at the arrival a. A serial port loses nothing unless the UART's
// buffer has filled too. A Z-Wave proxy drops frames as soon as the send buffer is full.
func (w *overrunWatch) isLossAfter(a arrival, s line.Settings, isZWave bool) bool {
	w.read += uint64(a.size)
	w.unsized += a.size
	if a.received > w.read {
		return false // the kernel has counted segments whose messages are still unread
	}

	messages, segments := a.counts.Messages-w.checked.counts.Messages, uint64(a.segments-w.checked.segments)
	if a.received == 0 {
		segments = 1
	}
	before := max(0, w.backlog-a.at.Sub(w.checked.at).Seconds()*(2*s.BytesPerSecond()+framingRate))
	w.backlog = before
	if messages > segments {
		w.backlog = min(before+float64(w.unsized)*float64(messages-segments)/float64(messages), 2*suspectBacklog)
	}

	if before < suspectBacklog && w.backlog >= suspectBacklog {
		w.suspectUntil = a.at.Add(suspectTime)
	}
	isLoss := a.at.Before(w.suspectUntil) && (isZWave || a.counts.FullReads > w.checked.counts.FullReads)
	if isLoss = w.burst.endsInFullRead(w.checked.counts, a, s) || isLoss; isLoss {
		w.suspectUntil = time.Time{}
	}
	w.checked, w.unsized = a, 0
	return isLoss
}
