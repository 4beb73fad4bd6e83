package device

import (
	"cmp"
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/publish/internal/slot"
	"github.com/serialspan/serialspan/bridge/session"
)

// This file decides how long bytes may wait for a device that pauses with flow control, as a printer does at the end
// of a page. The decisions do not apply to a device with max_stale or an assist, because a hung radio must yield at once.

// flowPause is what a device's settings know about its flow control.
type flowPause struct {
	writtenBefore atomic.Uint64 // value of core.toPort when the flow control was set
	flushedUntil  atomic.Uint64 // value of core.toPort at the end of the last session whose bytes were flushed
	linesWaiting  atomic.Int32  // number of changes of the line settings that wait for a long pause
}

// mayPause reports whether a device that accepts no bytes may only be pausing.
func (s *settings) mayPause() bool {
	return s.spec().Rule.StaleLimitToDevice() == 0 && s.inForce().Flow != line.FlowNone
}

// hasUsedFlow reports whether the device has accepted bytes under the current flow control. If not, the flow control
// may be wrong, and the program must be able to change it.
func (s *settings) hasUsedFlow(port slot.Port) bool {
	sent := s.sentWithFlow(port)
	if s.inForce().Flow == line.FlowRTSCTS {
		return sent > driverChunk // a chip takes this much from its driver even if CTS is not connected
	}
	return sent > 0
}

// sentWithFlow returns how many bytes have left the driver under the current flow control.
func (s *settings) sentWithFlow(port slot.Port) int64 {
	return int64(s.toPort.Load()-s.pause.writtenBefore.Load()) - int64(queued(port))
}

// prepareLine is like settings.prepareLine, but first gives an earlier session's bytes the rest of their time, if an
// XOFF may be holding them back in the driver.
func (w *writer) prepareLine(open session.Open, log *slog.Logger) {
	port := w.slot.Current()
	if _, wanted := w.settings.linesOf(open); w.mayPause() && wanted != w.settings.inForce() {
		w.dropEarlierFlushed(port, log)
	}

	earlier, left := queued(port), session.MaxFlowPause-w.slot.SinceWrite()
	mayBePaused := earlier > 0 && left > 0 && w.mayPause() && w.settings.inForce().Flow == line.FlowXONXOFF
	respectsPause := mayBePaused && !w.lease.isTakeover
	w.settings.prepareLine(open, respectsPause, log)
	if !respectsPause {
		return
	}

	sent := w.toPort.Load() - uint64(earlier)
	w.pauseEnd = time.AfterFunc(left, func() {
		isStillStopped := w.slot.Current() == port && w.toPort.Load()-uint64(queued(port)) == sent
		if isStillStopped {
			w.endPause(port, earlier, log)
		}
	})
}

// endPause restarts a port whose XON has not come. earlier is the number of bytes in the driver that are from ended
// sessions. See clearXOFF for why they are dropped.
func (w *writer) endPause(port slot.Port, earlier int, log *slog.Logger) {
	own := queued(port) - earlier
	log.Warn("device is not accepting data, dropping the output of earlier sessions", "lost", earlier)
	_ = port.PurgeOutput() // a failing port is removed anyway
	if earlier > 0 {
		w.leases.countEndedGap(uint64(earlier))
		w.report(incident.Lost(incident.ToDevice, uint64(earlier), "the device did not accept them after their program had closed the port"))
	}
	if own > 0 {
		w.lease.notifyLostWrite(uint64(own))
	}

	s := w.settings
	s.mu.Lock() // a change of the line settings then comes either before the restart, or after it
	defer s.mu.Unlock()
	if wanted := cmp.Or(s.keptLocked().line, s.spec().ruleLine()); wanted.Flow == line.FlowXONXOFF {
		forgetXOFF(port, log)
		_ = port.SetLine(wanted) // the port has accepted these settings before
	}
}

// mayPause is like settings.mayPause, for one session.
func (w *writer) mayPause() bool { return !w.hasAssist && w.settings.mayPause() }

// stuckAfter returns how long the bytes of a closed program may block others without progress.
func (w *writer) stuckAfter() time.Duration {
	// A gateway's TCP window is flow control too. It opens in steps, which are many seconds apart on a slow line.
	hasWindow := w.spec().isGateway() && !w.hasAssist && w.spec().Rule.StaleLimitToDevice() == 0
	if w.mayPause() || hasWindow {
		return session.MaxFlowPause
	}
	return w.settings.stuckAfter()
}

// drainAtClose is the patience of a drain that is a program's close, or comes after it. As long as the program has its
// port open, the drain keeps its usual limit.
func (w *writer) drainAtClose(stalled time.Duration) bool {
	return w.lease.program.hasClosed.Load() && w.mayPause() && stalled < session.MaxFlowPause && !w.givesWay()
}

// drainOnly carries out a drain that no change follows. If the pause outlasts it, the bytes stay in the driver, where
// they block nobody.
func (w *writer) drainOnly(ctx context.Context) {
	if port := w.slot.Current(); port != nil {
		_ = w.settings.drain(ctx, port, likeDriver, w.blocksOthers.Load, w.drainAtClose)
	}
}

// drainForLine waits until new line settings cannot overtake earlier bytes. As on a local port, it waits for as long
// as flow control holds them back, unless the program has flushed them, or has closed and others are waiting.
func (w *writer) drainForLine(ctx context.Context) {
	port := w.slot.Current()
	if port == nil || !w.mayPause() {
		w.drain(ctx, whileSending, impatient)
		return
	}

	w.dropEarlierFlushed(port, w.log)

	chip := whileSending
	if w.settings.hasUsedFlow(port) && !w.isBehindEarlierSession(port) && !w.isFlushed(port) {
		chip = likeDriver
	}
	isShown := false
	w.drain(ctx, chip, func(stalled time.Duration) bool {
		switch {
		case w.isFlushed(port):
			return false
		case w.isBehindEarlierSession(port):
			return !w.lease.isTakeover && w.drainAtClose(stalled)
		case !w.settings.hasUsedFlow(port):
			return w.drainAtClose(stalled)
		}

		if stalled >= minStallTime && !isShown {
			isShown = true
			w.noteLineWaits(1)
		}
		return !w.blocksOthers.Load() || stalled < session.MaxFlowPause
	})

	if isShown {
		w.noteLineWaits(-1)
	}
	if ctx.Err() == nil && queued(port) > 0 && w.givesWay() {
		w.dropPending(0)
	}
}

// isBehindEarlierSession reports whether the driver still has bytes from before this session. They must not make it
// wait without a limit.
func (w *writer) isBehindEarlierSession(port slot.Port) bool {
	return int64(w.toPort.Load()-w.writtenBefore) < int64(queued(port))
}

func (w *writer) noteLineWaits(change int32) {
	w.settings.pause.linesWaiting.Add(change)
	w.config.Changed()
}
