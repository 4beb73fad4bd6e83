package gateway

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/serialspan/serialspan/bridge/esphome"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/gatewaykeys"
	"github.com/serialspan/serialspan/registry/naming"
)

const (
	// stepTimeout limits each step of opening a port. The handshake takes a small chip about a second.
	stepTimeout = 4 * time.Second
	// maxOldRounds limits how often a new connection waits for more old bytes, because a fast device looks the same.
	maxOldRounds = 5
)

// AdapterError says that the adapter behind a port of an ESPHome device is not Spec.Adapter. Nothing was sent to it.
type AdapterError struct{ Found profile.Candidate }

// Error implements error.
func (*AdapterError) Error() string { return "the ESPHome device has a different adapter" }

// Identify checks that the ESPHome device accepts the key and has the port, and returns the port's adapter, as in
// Spec.Adapter. It does not take the port, so it disturbs no client. The error is an *AwayError, or wraps ErrLoop.
func (d *Dialer) Identify(ctx context.Context, spec Spec) (profile.Candidate, error) {
	p, err := greetWithKey(ctx, spec, func() (net.Conn, error) { return d.connect(ctx, spec) })
	switch {
	case errors.Is(err, esphome.ErrUnplugged):
		return spec.Adapter, nil
	case err != nil:
		return profile.Candidate{}, err
	}
	defer p.abort()
	return p.adapterOr(spec.Adapter), nil
}

// openProxy takes a port of an ESPHome device, and applies the settings.
func (d *Dialer) openProxy(ctx context.Context, spec Spec) (*ProxyPort, error) {
	c, err := d.subscribe(ctx, spec)
	if errors.Is(err, esphome.ErrInUse) && d.sources.endRemnants(ctx, d, spec) {
		c, err = d.subscribe(ctx, spec)
	}
	if err != nil {
		return nil, err
	}
	d.sources.noteHolder(c.conn)
	d.countCut()
	d.last = c.Port
	defer context.AfterFunc(ctx, func() { c.end(net.ErrClosed) })()

	_ = c.SetLine(spec.Line) // Problem reports the settings that the device does not apply
	if err := c.dropOldInput(spec); err != nil {
		c.abort()
		return nil, err
	}
	c.setFirstOutputs(spec)
	return c, nil
}

// subscribe returns a connection that holds the port.
func (d *Dialer) subscribe(ctx context.Context, spec Spec) (*ProxyPort, error) {
	c, err := greetWithKey(ctx, spec, func() (net.Conn, error) { return d.sources.connect(ctx, d, spec) })
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { c.end(net.ErrClosed) })()

	if found := c.adapterOr(spec.Adapter); found != spec.Adapter {
		err = &AdapterError{Found: found}
	} else {
		err = c.step(c.proxy.Subscribe, c.proxy.IsHeld)
	}
	if err != nil {
		c.abort()
		return nil, err
	}
	return c, nil
}

// greetWithKey is greet with the key of spec. A device that is waiting for a key accepts the zero key. If this host has
// none, that serves as well as plain text. If it has one, the zero key only shows that the device was reset, and the
// connection is not used.
func greetWithKey(ctx context.Context, spec Spec, connect func() (net.Conn, error)) (*ProxyPort, error) {
	c, refusal := greet(ctx, spec, spec.Key, connect)
	if !errors.Is(refusal, esphome.ErrNeedsKey) && !errors.Is(refusal, esphome.ErrWrongKey) {
		return c, refusal
	}

	c, err := greet(ctx, spec, esphome.ZeroKey(), connect)
	isAccepted := err == nil || errors.Is(err, esphome.ErrNoPort) || errors.Is(err, esphome.ErrUnplugged)
	switch {
	case !isAccepted:
		return nil, refusal
	case spec.Key == nil:
		return c, err
	case err == nil:
		c.abort()
	}
	return nil, explainProxy(errWasReset, spec, nil)
}

// greet connects, and waits until the device has described the port.
func greet(ctx context.Context, spec Spec, key []byte, connect func() (net.Conn, error)) (*ProxyPort, error) {
	machine, err := esphome.NewProxy(spec.Gateway.Port, key)
	if err != nil {
		return nil, explainProxy(err, spec, nil)
	}
	conn, err := connect()
	if err != nil {
		return nil, err
	}

	spec.Line = line.Default() // until the device has applied others
	spec.proxy = &proxyLink{Proxy: machine}
	c := &ProxyPort{Port: newPort(conn, spec)}
	defer context.AfterFunc(ctx, func() { c.end(net.ErrClosed) })()
	if err := c.step(func() {}, machine.IsSynced); err != nil {
		c.abort()
		return nil, err
	}
	return c, nil
}

// step sends a request that opening the port needs, and waits until isDone.
func (c *ProxyPort) step(request func(), isDone func() bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.requestLocked(request) == nil {
		c.waitLocked(stepTimeout, isDone)
	}

	away, isAway := errors.AsType[*AwayError](c.err)
	switch {
	case c.err == nil && isDone():
		return nil
	case c.err == nil:
		return &AwayError{Cause: "the gateway does not respond as an ESPHome device", Next: "check the port number and the network"}
	case isAway && away.reason != nil:
		return away
	}
	return &AwayError{
		IsRefusal: true,
		Cause:     "the ESPHome device accepted, then closed the connection",
		Next:      "check the port number and its log, and disconnect one of its clients or raise api.max_connections",
	}
}

// abort ends a connection that has carried no data. The reset frees the local port and the device's at once.
func (c *ProxyPort) abort() {
	c.endWith(net.ErrClosed, true)
	c.workers.Wait()
}

// adapterOr returns the adapter behind the port. If the device could not read the IDs of a USB adapter, it returns known.
func (c *ProxyPort) adapterOr(known profile.Candidate) profile.Candidate {
	c.mu.Lock()
	info := c.proxy.Info()
	c.mu.Unlock()

	usb := info.Adapter
	switch {
	case usb.VID == 0 && info.IsUSB:
		return known
	case usb.VID == 0:
		return profile.Candidate{}
	}
	found := profile.Candidate{Product: usb.Product, Manufacturer: usb.Maker}
	found.Hardware.VID, found.Hardware.PID = fmt.Sprintf("%04x", usb.VID), fmt.Sprintf("%04x", usb.PID)
	found.Hardware.Interface = fmt.Sprintf("%02x", usb.Interface)
	return found
}

// dropOldInput drops what the UART has buffered since its last client, such as a response that nobody awaits any more.
// The device sends that in the passes of its loop that follow the subscription. A Z-Wave proxy keeps nothing.
func (c *ProxyPort) dropOldInput(spec Spec) error {
	c.mu.Lock()
	isZWave := c.proxy.Info().IsZWave
	c.mu.Unlock()

	var fullReads uint64
	for round, isDone := 0, isZWave || spec.KeepsOldInput; !isDone; round++ {
		c.mu.Lock()
		c.waitLocked(probation, func() bool { return false })
		c.mu.Unlock()
		if err := c.step(c.proxy.Sync, c.proxy.IsSynced); err != nil {
			return err
		}

		c.mu.Lock()
		c.in, c.proxy.gap = c.in[:0], Gap{}
		isDone = c.proxy.Counts().FullReads == fullReads || round == maxOldRounds
		fullReads = c.proxy.Counts().FullReads
		c.mu.Unlock()
	}
	return nil
}

// setFirstOutputs sets DTR and RTS in one request.
func (c *ProxyPort) setFirstOutputs(spec Spec) {
	var mask, on line.ModemLines
	for output, drive := range map[line.ModemLines]line.Drive{line.DTR: spec.DTR, line.RTS: spec.RTS} {
		if drive != line.DriveUnchanged {
			mask |= output
		}
		if drive == line.DriveOn {
			on |= output
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.lacking = on &^ c.proxy.Info().Outputs
	_ = c.requestLocked(func() { c.proxy.SetOutputs(mask, on) }) // Read reports the end of the connection
}

// LoadKey sets Key from KeyFile, or else from the stored keys. The error is an *AwayError.
func (s *Spec) LoadKey(stored gatewaykeys.Dir) (err error) {
	next := "run: serialspan publish " + naming.ShellWord(s.Name) + " --key-file FILE"
	if s.KeyFile == "" {
		s.Key, err = stored.Get(s.Gateway.Address)
	} else {
		s.Key, err = gatewaykeys.ReadFile(s.KeyFile)
		next = "save the device's api.encryption.key in " + s.KeyFile + ", where the agent can read it"
	}
	if err != nil {
		return &AwayError{Cause: "the file with the ESPHome device's key cannot be used: " + err.Error(), Next: next}
	}
	return nil
}
