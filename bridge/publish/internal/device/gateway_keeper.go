package device

import (
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/publish/internal/gateway"
	"github.com/serialspan/serialspan/bridge/publish/internal/slot"
)

// gatewayKeeper implements gateway.Keeper. A new connection loses the bytes that both ends had queued, so the
// connection to a silent gateway is kept for the hold time. But it then delivers its bytes however old they are. So it
// is kept only for a program that was using it, and only if no other program has left bytes in it.
//
// A printer's connection is always kept, because its jobs outlast their programs. If the gateway has lost power, it
// resets that connection, and the bytes in it never arrive.
type gatewayKeeper struct{ *core }

var _ gateway.Keeper = gatewayKeeper{}

// MayKeep implements gateway.Keeper. A standby host must give way to the others, and the programs of radios and
// Modbus devices have long given up on their commands.
func (k gatewayKeeper) MayKeep() bool {
	spec := k.spec()
	hasAgeLimit := spec.Rule.MaxStale > 0 || spec.Rule.StaleLimitToDevice() > 0
	return !hasAgeLimit && !spec.isRadio() && !spec.Rule.Standby && !spec.isModbus()
}

// KeepFor implements gateway.Keeper.
func (k gatewayKeeper) KeepFor(outage gateway.Outage) time.Duration {
	switch {
	case k.spec().isPrinter():
		return k.portHoldTime()
	case outage.HidesReturn:
		return 0
	}

	isWanted := false
	abandonedUntil := k.abandonedUntil.Load()
	for _, l := range k.leases.all() {
		if k.isOpen(l) {
			openedAt := l.began.Add(time.Duration(l.program.openedAfter.Load()))
			isWanted = isWanted || !openedAt.After(outage.Since)
		} else {
			abandonedUntil = max(abandonedUntil, l.program.wroteUntil.Load())
		}
	}

	written := k.toPort.Load()
	acknowledged := written - min(written, uint64(outage.Unsent))
	if !isWanted || abandonedUntil > acknowledged {
		return 0
	}
	return k.portHoldTime()
}

// isOpen reports whether a program has l's port open. A monitor only watches the programs.
func (k gatewayKeeper) isOpen(l *lease) bool {
	switch l.role.(type) {
	case *monitor, *replayer:
		return false
	}

	isUnopened := l.unopened.Load() && !k.spec().isRawGateway() // without modem lines, a consumer reports no open
	return !isUnopened && !l.program.hasClosed.Load() && !l.isHalfClosed.Load()
}

// KeepingChanged implements gateway.Keeper. A kept connection may be dead, so new bytes wait in their sessions.
func (k gatewayKeeper) KeepingChanged() {
	port := k.slot.Current()
	k.slot.SetPaused(port, keptFor(port) > 0)
	k.config.Changed()
}

// programState is what the owner knows about the program that uses a lease.
type programState struct {
	openedAfter atomic.Int64  // nanoseconds from the start of the lease until the program last opened its port
	hasClosed   atomic.Bool   // the program has closed its port, and the session only delivers its last bytes
	wroteUntil  atomic.Uint64 // value of core.toPort after the program's last write
	printer     printerTraffic
	output      pendingOutput
}

// abandonOutput records that no program is waiting for the effect of the bytes that l has written so far.
func (c *core) abandonOutput(l *lease) {
	until := l.program.wroteUntil.Load()
	for old := c.abandonedUntil.Load(); old < until; old = c.abandonedUntil.Load() {
		c.abandonedUntil.CompareAndSwap(old, until)
	}
}

// keptFor returns gateway.Port.KeptFor, or 0 if port is nil or not a gateway.
func keptFor(port slot.Port) time.Duration {
	if p, ok := port.(interface{ KeptFor() time.Duration }); ok {
		return p.KeptFor()
	}
	return 0
}
