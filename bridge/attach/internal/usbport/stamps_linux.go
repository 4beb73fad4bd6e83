package usbport

import (
	"time"

	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/session"
)

// These constants describe Linux's ftdi_sio driver.
const (
	// driverWrites is how many writes the driver submits at a time, and driverWriteSize their maximum size.
	driverWrites    = 2
	driverWriteSize = 256
	// driverBuffer is the largest buffer for further bytes. It is one page of memory.
	driverBuffer = 64 << 10
	// refillTime is how long the driver may take to submit its next write after one has completed.
	refillTime = 250 * time.Millisecond
)

// writeStamps tracks the earliest time at which the program can have written the bytes that reach the chip.
//
// While the chip has not completed the driver's writes, further bytes wait in the driver, where the stick cannot see
// them. So after an outage they all keep the stamp of the first write, until the driver's buffer is empty. That
// shows in a short write after those that were already submitted, or in a pause.
type writeStamps struct {
	oldest      age.Stamp     // the stamp of all writes in the chip's queue
	lateWrites  int           // how many writes with this stamp have completed after an outage
	lateBytes   int           // the size of those since the latest outage
	outageAge   time.Duration // that of oldest at the last of them
	refillUntil time.Time     // a write that arrives before this time comes from the driver's buffer
}

// noteRead records the stamp of a read from the kernel. hasWrites says whether the chip still has earlier writes.
func (w *writeStamps) noteRead(written age.Stamp, hasWrites bool) {
	isEmpty := !hasWrites && !w.expectsRefill()
	if isEmpty || w.lateBytes > driverBuffer+driverWrites*driverWriteSize {
		*w = writeStamps{oldest: written}
	}
}

// expectsRefill reports whether the driver's buffer may still hold bytes with the stamp oldest.
func (w *writeStamps) expectsRefill() bool { return time.Now().Before(w.refillUntil) }

// noteCompleted records that the chip completes a write of n bytes.
func (w *writeStamps) noteCompleted(n int) {
	outageAge := w.oldest.OutageAge()
	if outageAge <= session.BurstPause {
		return
	}
	if outageAge > w.outageAge { // the driver may have filled its buffer in a new outage
		w.outageAge = outageAge
		w.lateBytes = 0
	}

	w.lateWrites++
	w.lateBytes += n
	isLastRefill := w.lateWrites > driverWrites && n < driverWriteSize
	if isLastRefill {
		w.refillUntil = time.Time{}
	} else {
		w.refillUntil = time.Now().Add(refillTime)
	}
}
