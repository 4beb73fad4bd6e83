package device

import (
	"context"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// A console takes the end of its drain as proof that piped input was delivered, and has its own time limits. So its drain
// outlasts a pause of the device, and the silence of a gateway.

// isConsoleDrain reports whether c is the drain of a console. For a device without modem lines, that is a KindMark.
func (w *writer) isConsoleDrain(c session.Control) bool {
	return w.lease.frontend.ProvesDelivery && (isDrain(c) || c.Kind == session.KindMark)
}

// drainForConsole carries out such a drain. The usual limits apply once the console has closed its port, or has
// discarded its output: the user may need to change the flow control next.
func (w *writer) drainForConsole(ctx context.Context) {
	port := w.slot.Current()
	if port == nil {
		return
	}

	purges := w.outputPurges.Load()

	// Bytes that are still in the driver afterwards block nobody, and removePort reports those of a lost port.
	_ = w.settings.drain(ctx, port, likeDriver, w.blocksOthers.Load, func(stalled time.Duration) bool {
		mayWait := w.mayPause() || w.spec().isGateway()
		isAwaited := !w.lease.program.hasClosed.Load() && w.outputPurges.Load() == purges
		return (mayWait && isAwaited) || w.drainAtClose(stalled)
	})
}
