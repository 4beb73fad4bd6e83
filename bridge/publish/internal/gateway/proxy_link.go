package gateway

import (
	"time"

	"github.com/serialspan/serialspan/bridge/esphome"
	"github.com/serialspan/serialspan/bridge/line"
)

// An ESPHome device has no flow control towards its client. It blocks while its UART is full, and drops the writes that
// would block it for over a second. So a Port sends no faster than the serial line.
const (
	// maxChunk is the longest write to an ESPHome device. It holds a Modbus frame.
	maxChunk = 256
	// lead is how far the writes may be ahead of the serial line. It exceeds watchInterval, which wakes the sender.
	lead = 100 * time.Millisecond
	// maxBurst limits the time on the line of one write, and of all that the end of an outage delivers together.
	maxBurst = 800 * time.Millisecond
	// maxAckDelay is above the 250 ms for which a chip delays an acknowledgement.
	maxAckDelay = 300 * time.Millisecond
)

// maxUnread limits the input that waits for a slow reader. The socket must be read anyway, or the device's pings would
// get no response. The limit is above what the kernel would buffer.
const maxUnread = 256 << 10

// proxyLink is the part of a Port that only an ESPHome device needs. Port.mu guards it.
type proxyLink struct {
	*esphome.Proxy
	busyUntil time.Time // when the serial line will have sent all encoded bytes
	overruns  overrunWatch
	gap       Gap // lies before the first byte of Port.in
}

// Gap describes input that is missing. The zero value means that none is.
type Gap struct {
	Lost      uint64 // bytes that the Port has dropped
	IsUnknown bool   // the gateway may have dropped bytes
}

// lowRate returns a low estimate of the bytes per second on the line, because the clocks of the two ends differ.
func lowRate(s line.Settings) float64 { return s.BytesPerSecond() / 1.02 }

func timeOnLine(n int, s line.Settings) time.Duration {
	return time.Duration(float64(n) / lowRate(s) * float64(time.Second))
}

// burstSize returns the number of bytes that the line sends in maxBurst.
func burstSize(s line.Settings) int { return max(1, int(lowRate(s)*maxBurst.Seconds())) }

// capacityLocked returns how many bytes p.out may hold. mu is held.
func (p *Port) capacityLocked() int {
	if p.proxy == nil {
		return bufferSize
	}
	return min(maxChunk, burstSize(p.line))
}

// isPacedLocked reports whether p.out must wait for the serial line, or for acknowledgements. mu is held.
func (p *Port) isPacedLocked() bool {
	if p.proxy == nil {
		return false
	}
	fits := func(unacked int) bool { return unacked == 0 || unacked+len(p.out) <= burstSize(p.line) }
	hasRoom := fits(int(p.sent-p.acked)) || fits(p.stateLocked().unacked) // the first test saves a system call
	return !hasRoom || time.Until(p.proxy.busyUntil) > lead
}

// encode appends the message for data to wire.
func (l *proxyLink) encode(wire, data []byte, s line.Settings) []byte {
	l.Send(data)
	l.busyUntil = time.Now().Add(max(time.Until(l.busyUntil), 0) + timeOnLine(len(data), s))
	return l.Output(wire)
}

// noteOutage records that n bytes have not reached the device, so they have all their time on the line before them.
func (l *proxyLink) noteOutage(n int, s line.Settings) {
	l.busyUntil = time.Now().Add(max(time.Until(l.busyUntil), min(timeOnLine(n, s), maxBurst)))
}

// decodeForProxyLocked handles received bytes. mu is held.
func (p *Port) decodeForProxyLocked(received []byte) (err error) {
	l := p.proxy
	p.in, err = l.Decode(p.in, received)
	p.wire = l.Output(p.wire)

	info, _ := askKernel(p.conn)
	seen := arrival{at: time.Now(), size: len(received), counts: l.Counts(), segments: info.segmentsIn, received: info.bytesIn}
	if l.overruns.isLossAfter(seen, p.line, l.Info().IsZWave) {
		l.gap.IsUnknown = true
	}

	if len(p.in) > maxUnread { // dropping the oldest bytes keeps the gap at the start, and dropping many keeps gaps rare
		dropped := len(p.in) - maxUnread/2
		l.gap.Lost += uint64(dropped)
		p.in = append(p.in[:0], p.in[dropped:]...)
	}
	return err
}
