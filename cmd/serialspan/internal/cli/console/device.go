package console

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
)

const (
	// localRetryPause is the pause after this host's agent has refused an open. Such attempts cause no network
	// traffic.
	localRetryPause = 200 * time.Millisecond
	// remoteRetryPause is the pause after the device's host has refused an open.
	remoteRetryPause = 2 * time.Second
	// busyTimeout is how long the console waits for a device that has returned but is busy. ModemManager probes
	// each new tty, and the owner may still hold the console's previous session.
	busyTimeout = session.DefaultHold
)

// errAway is the result of a write or a command while the device is away.
var errAway = errors.New("the device is unavailable, so nothing was done")

// device is the console's connection to a device. If waits is set, it survives the loss of its port: read opens
// a new port when the device is back. Only one goroutine may call read; the other methods are safe for
// concurrent use.
type device struct {
	agent   *client.Client
	name    string
	waits   bool               // wait for an unavailable device instead of failing
	options client.PortOptions // for the next open; Event is also called when port or failure changes

	received uint64        // bytes received from all ports; only read uses it
	offset   atomic.Uint64 // bytes received from earlier ports

	mu      sync.Mutex
	port    *client.Port // nil while the console waits for the device
	failure error        // why there is no port
	closed  bool
	lost    client.Losses // the losses of earlier ports
	// These hold the settings and modem outputs that the user has set. They are applied to each new port.
	settings   line.Settings
	driven, on line.ModemLines
}

// open makes the first attempt to open the device. It also returns nil if the device is unavailable and the
// console will wait for it.
func (d *device) open(ctx context.Context) error {
	first := d.attempt
	if d.waits && d.options.Wait {
		first = d.postpone
	}
	err := first(ctx)
	if d.waits && errors.Is(err, client.Away) {
		return nil
	}
	return err
}

// postpone only checks the name, and leaves it to read to open the device. By then the console is reading the
// terminal, so keys that are typed during a long wait are discarded instead of piling up.
func (d *device) postpone(ctx context.Context) error {
	_, err := d.agent.Resolve(ctx, d.name)
	d.replace(nil, &use.TargetError{Err: client.Errorf(client.Away, "", "the device is not open yet")})
	return err
}

// attempt opens a port.
func (d *device) attempt(ctx context.Context) error {
	port, err := d.agent.OpenPort(ctx, d.name, d.options)
	if err != nil {
		d.replace(nil, err)
		return err
	}
	d.options.Take = client.TakePolite // --take applies only to the first open, not to later users of the device
	d.reapplySettings(port)
	if !d.replace(port, nil) {
		port.Close()
		return net.ErrClosed
	}
	return nil
}

// reapplySettings applies the user's settings to a new port. It ignores errors, because the message that the
// device is back shows the line settings in effect.
func (d *device) reapplySettings(port *client.Port) {
	d.mu.Lock()
	settings := d.settings
	driven, on := d.driven, d.on
	d.mu.Unlock()
	if !settings.IsZero() {
		_ = port.SetLine(settings)
	}
	if driven.Has(line.DTR) {
		_ = port.SetDTR(on.Has(line.DTR))
	}
	if driven.Has(line.RTS) {
		_ = port.SetRTS(on.Has(line.RTS))
	}
}

// replace sets the current port, or the reason why there is none. It returns false if the device has been closed.
func (d *device) replace(port *client.Port, failure error) bool {
	defer d.options.Event(client.PortEvent{Kind: client.PortNote})
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return false
	}
	d.lost = d.lossesLocked()
	d.port, d.failure = port, failure
	return true
}

// read waits for bytes from the device. An error ends the console.
func (d *device) read(ctx context.Context, p []byte) (int, error) {
	for {
		port, _ := d.current()
		if port == nil {
			if err := d.reopen(ctx); err != nil {
				return 0, err
			}
			continue
		}
		n, err := port.Read(p)
		d.received += uint64(n)
		if err == nil || !d.waits || !isTemporary(err) {
			return n, err
		}
		port.Close()
		d.offset.Store(d.received)
		d.replace(nil, err)
	}
}

// reopen tries to open the device until it succeeds, or until it gets an error that waiting cannot fix.
func (d *device) reopen(ctx context.Context) error {
	var busySince time.Time
	for {
		_, err := d.current()
		pause := remoteRetryPause
		if _, isLocal := errors.AsType[*use.TargetError](err); isLocal || errors.Is(err, client.ErrNoAgent) {
			pause = localRetryPause
		}
		if !chans.Sleep(ctx, pause) {
			return net.ErrClosed
		}

		err = d.attempt(ctx)
		switch {
		case ctx.Err() != nil:
			return net.ErrClosed
		case isTemporary(err):
			busySince = time.Time{}
		case !errors.Is(err, client.Busy):
			return err
		case busySince.IsZero():
			busySince = time.Now()
		case time.Since(busySince) >= busyTimeout:
			return err
		}
	}
}

// isTemporary reports whether an error may go away without anybody's intervention. That includes an unknown
// device name, which occurs if this host's agent has restarted while the device's host is off.
func isTemporary(err error) bool {
	if err == nil || errors.Is(err, net.ErrClosed) || errors.Is(err, session.CodeWithdrawn) {
		return false
	}
	code := client.AsError(err).Code
	return code == client.Away || code == client.NotFound || code == client.Stopping || code == client.Failed
}

// current returns the port, or the reason why there is none.
func (d *device) current() (*client.Port, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.port, d.failure
}

// connectionState is the state of the console's connection to its device.
type connectionState int

const (
	connected   connectionState = iota
	interrupted                 // the connection is broken; the session keeps all bytes for the hold time
	away                        // the device is unavailable, and typed bytes are discarded
)

// state returns the port (nil if there is none), the state of the connection, and the reason if it is not connected.
func (d *device) state() (port *client.Port, now connectionState, why error) {
	port, why = d.current()
	if port == nil {
		return nil, away, why
	}
	switch status := port.Status(); {
	case status.State == use.Connected:
		return port, connected, nil
	case status.State == use.Holding && !errors.Is(status.Err, session.CodeGone):
		return port, interrupted, status.Err
	default:
		return port, away, status.Err
	}
}

// withPort calls the function do with the port, or returns errAway while the console is waiting for the device.
// Otherwise the port would queue the request until the device is back, and a board would then get keys that were
// typed long ago.
func (d *device) withPort(do func(*client.Port) error) error {
	port, now, _ := d.state()
	if port == nil || (d.waits && now == away) {
		return errAway
	}
	return do(port)
}

// WriteAged implements pacedPort.
func (d *device) WriteAged(p []byte, waited time.Duration) (n int, err error) {
	err = d.withPort(func(port *client.Port) error {
		n, err = port.WriteAged(p, waited)
		return err
	})
	return n, err
}

// IsStale implements pacedPort.
func (d *device) IsStale(waited time.Duration) bool {
	port, _ := d.current()
	return port != nil && port.IsStale(waited)
}

// Drain implements filePort.
func (d *device) Drain() error { return d.withPort((*client.Port).Drain) }

// ResetOutputBuffer implements filePort.
func (d *device) ResetOutputBuffer() error {
	if port, _ := d.current(); port != nil {
		return port.ResetOutputBuffer()
	}
	return errAway
}

// Break implements consolePort.
func (d *device) Break(length time.Duration) error {
	return d.withPort(func(port *client.Port) error { return port.Break(length) })
}

// Line implements consolePort.
func (d *device) Line() line.Settings {
	if port, _ := d.current(); port != nil {
		return port.Line()
	}
	return line.Settings{}
}

// Modem implements consolePort.
func (d *device) Modem() (known, on line.ModemLines) {
	if port, now, _ := d.state(); now != away {
		return port.Modem()
	}
	return 0, 0
}

// SetLine implements consolePort.
func (d *device) SetLine(s line.Settings) error {
	err := d.withPort(func(port *client.Port) error { return port.SetLine(s) })
	if err == nil {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.settings = s
	}
	return err
}

// SetDTR implements consolePort.
func (d *device) SetDTR(on bool) error { return d.drive(line.DTR, (*client.Port).SetDTR, on) }

// SetRTS implements consolePort.
func (d *device) SetRTS(on bool) error { return d.drive(line.RTS, (*client.Port).SetRTS, on) }

func (d *device) drive(output line.ModemLines, set func(*client.Port, bool) error, on bool) error {
	err := d.withPort(func(port *client.Port) error { return set(port, on) })
	if err == nil {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.driven |= output
		d.on &^= output
		if on {
			d.on |= output
		}
	}
	return err
}

// losses counts the lost bytes of all ports.
func (d *device) losses() client.Losses {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.lossesLocked()
}

func (d *device) lossesLocked() client.Losses {
	if d.port == nil {
		return d.lost
	}
	now := d.port.Losses()
	return client.Losses{
		Gaps: d.lost.Gaps + now.Gaps, Unknown: d.lost.Unknown || now.Unknown,
		FromDevice: d.lost.FromDevice + now.FromDevice, ToDevice: d.lost.ToDevice + now.ToDevice,
	}
}

// close closes the port, and prevents a new one from being opened.
func (d *device) close() {
	d.mu.Lock()
	port := d.port
	d.closed = true
	d.mu.Unlock()
	if port != nil {
		port.Close()
	}
}
