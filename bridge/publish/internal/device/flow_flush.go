package device

import (
	"log/slog"
	"sync/atomic"

	"github.com/serialspan/serialspan/bridge/publish/internal/slot"
)

// This file tells wrong flow control from a pause, with the help of session.KindFlushed. Printer libraries flush their
// output too, after a drain that returns at once on a PTY. So a flush only counts until the device has accepted more
// than driverChunk bytes, and the bytes in the driver stay there unless different line settings are waiting.
// Bytes that don't fit into the driver keep the time for a pause, because they may be a job for a printer without paper.

// flushMark says which of a session's bytes its program has flushed.
type flushMark struct {
	until        atomic.Uint64 // number of bytes that the session had received at the last flush
	followsFlush bool          // the bytes of earlier sessions were flushed too
}

// noteFlush handles a session.KindFlushed as soon as it arrives.
func (w *writer) noteFlush() { w.flush.until.Store(w.received()) }

func (w *writer) received() uint64 {
	stats, _ := w.lease.link.View()
	return stats.Received
}

// isFlushed reports whether the bytes that were written to the port so far no longer get the time for a pause.
func (w *writer) isFlushed(port slot.Port) bool {
	until := w.flush.until.Load()
	concernsEarlierSession := until == 0 || w.isBehindEarlierSession(port)
	if concernsEarlierSession && !w.flush.followsFlush {
		return false
	}
	return w.toPort.Load()-w.writtenBefore <= until && w.settings.sentWithFlow(port) <= driverChunk
}

// isAllFlushed is like isFlushed, but includes the bytes that have yet to be written to the port.
func (w *writer) isAllFlushed() bool {
	port := w.slot.Current()
	return port != nil && w.flush.until.Load() == w.received() && w.isFlushed(port)
}

// givesWay reports whether a closed program has flushed all that keeps another program waiting.
func (w *writer) givesWay() bool { return w.blocksOthers.Load() && w.isAllFlushed() }

// dropEarlierFlushed drops what earlier sessions have flushed, if the device does not accept it. Call it before a change
// of the line settings. It does nothing once this session has bytes in the driver too.
func (w *writer) dropEarlierFlushed(port slot.Port, log *slog.Logger) {
	hasWritten := w.toPort.Load() != w.writtenBefore
	if w.flush.followsFlush && !hasWritten && w.isFlushed(port) && w.settings.isStuck(port) {
		w.endPause(port, queued(port), log)
	}
}

// passOnFlush tells the next session if the bytes that remain in the driver were flushed.
func (w *writer) passOnFlush() {
	if port := w.slot.Current(); port != nil && w.isFlushed(port) {
		w.settings.pause.flushedUntil.Store(w.toPort.Load())
	}
}
