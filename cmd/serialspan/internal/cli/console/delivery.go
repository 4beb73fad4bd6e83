package console

import (
	"context"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
)

// These limits apply after piped input has ended. Without them, a long hold time or a stuck device would block a script.
const (
	// awayLimit is how long the device may be unreachable or unplugged.
	awayLimit = 15 * time.Second
	// stallMargin is added to the time that a working device needs between two acknowledgements.
	stallMargin = 30 * time.Second
	// pauseLimit is the time without an acknowledgement for a device whose pace is unknown, because it has flow control or
	// is behind a gateway.
	pauseLimit = 5 * time.Minute
)

const (
	// deliveryPoll is how often the limits are checked.
	deliveryPoll = 250 * time.Millisecond
	// The device's host acknowledges bytes when it has passed them on. driverBuffer bounds how many of those can still be
	// in a serial driver and its chip, and gatewayBuffer how many can be in the connection to a gateway.
	driverBuffer, gatewayBuffer = 8 << 10, 128 << 10
)

// deliveringPort is the part of a client.Port that a delivery needs.
type deliveringPort interface {
	Drain() error
	Unacknowledged() int
	Status() use.Status
	Stick() client.Device
}

// delivery waits until piped input has left the device's driver.
type delivery struct {
	port deliveringPort
	sent uint64 // size of the input
}

// undeliveredError ends a console whose piped input may not have arrived completely.
type undeliveredError struct {
	cause    string
	buffered uint64 // bytes that may not have arrived, although they were acknowledged
}

func (e *undeliveredError) Error() string { return e.cause }

// await returns nil when the input is delivered, or when the port counts its rest as lost. If a limit expires first,
// or ctx is done, it returns an *undeliveredError. Its goroutine ends when the port is closed.
func (d delivery) await(ctx context.Context) error {
	if d.sent == 0 {
		return nil
	}

	draining, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		defer cancel()
		d.drain(draining)
	}()

	left := d.port.Unacknowledged()
	connectedAt, progressAt := time.Now(), time.Now()
	for chans.Sleep(draining, deliveryPoll) {
		status := d.port.Status()
		switch status.State {
		case use.Connected:
			connectedAt = time.Now()
		case use.Kicked:
			return nil
		}
		if now := d.port.Unacknowledged(); now != left || status.State != use.Connected {
			left, progressAt = now, time.Now()
		}

		if time.Since(connectedAt) >= awayLimit {
			return d.failure("it was unavailable for " + awayLimit.String())
		}
		if limit := d.stallLimit(status); time.Since(progressAt) >= limit {
			return d.failure("it accepted no data for " + limit.Round(time.Second).String())
		}
	}

	if ctx.Err() != nil {
		return d.failure("the console was interrupted")
	}
	return nil
}

// drain returns when the device's host has dealt with the whole input. That host may refuse a drain if the device has just
// disconnected, as after "reboot", and reports the bytes in doubt as a loss. A drain also fails with its session, but
// the input may then move on to the next one.
func (d delivery) drain(ctx context.Context) {
	for d.port.Drain() != nil {
		state := d.port.Status().State
		hasSession := state == use.Connected || state == use.Holding
		if (hasSession && d.port.Unacknowledged() == 0) || !chans.Sleep(ctx, deliveryPoll) {
			return
		}
	}
}

// stallLimit returns how long a connected device may acknowledge nothing.
func (d delivery) stallLimit(status use.Status) time.Duration {
	limit := stallMargin + session.StallTime(d.sent, status.Line.Baud, status.RoundTrip)
	if status.Line.Flow != line.FlowNone || d.isGateway() {
		return max(limit, pauseLimit)
	}
	return limit
}

func (d delivery) isGateway() bool { return profile.IsGateway(d.port.Stick().Hardware.Path) }

// failure returns the error for a delivery that has ended early.
func (d delivery) failure(cause string) error {
	if d.isGateway() {
		return &undeliveredError{cause, gatewayBuffer}
	}
	return &undeliveredError{cause, driverBuffer}
}

// inputInDoubt returns the console's error for an incomplete delivery. Call it after the port has been closed, which
// counts the unacknowledged bytes as lost.
func (c *console) inputInDoubt(e *undeliveredError) error {
	inDoubt := min(c.sent.Load(), c.device.losses().ToDevice+e.buffered)
	return client.Errorf(client.Failed, c.lossAdvice(), "up to %d of %d bytes of the input may not have reached device %q: %s",
		inDoubt, c.sent.Load(), c.device.name, e.cause)
}
