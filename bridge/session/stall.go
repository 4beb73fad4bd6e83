package session

import "time"

const (
	// minStallTime is longer than a session needs to detect an outage. So an outage is not mistaken for
	// a stalled device.
	minStallTime = UnackedDeadAfter + time.Second
	// maxBytesPerAck is the most that a device transmits between two ACKs: one write by the owner, plus
	// the buffer of the device's driver.
	maxBytesPerAck = 2 * 4096
	// maxBitsPerByte is the worst case: a start bit, 8 data bits, a parity bit and two stop bits.
	maxBitsPerByte = 12
)

// StallTime returns the longest time between two ACKs for a device that is still accepting bytes. undrained is how many
// bytes its driver may not have transmitted yet. baud is 0 if it is unknown.
func StallTime(undrained uint64, baud uint32, roundTrip time.Duration) time.Duration {
	least := minStallTime + roundTrip
	if baud == 0 {
		return least
	}
	return least + time.Duration(min(undrained, maxBytesPerAck))*maxBitsPerByte*time.Second/time.Duration(baud)
}
