package publish

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
	"github.com/serialspan/serialspan/bridge/publish/internal/device"
	"github.com/serialspan/serialspan/bridge/publish/internal/inventory"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/registry"
)

// Errors that Replug may wrap.
var (
	ErrNotUSB     = errors.New("it is not a USB device")
	ErrStickInUse = errors.New("another port on the same stick is in use")
)

// Replug has the effect of pulling out one of this host's devices and plugging it in again. switched
// reports whether its power was switched off. Sessions on it are held meanwhile. A gateway is dialled
// again instead, which counts as switched. Replug blocks for some seconds. Errors may wrap
// session.CodeNotFound, session.CodeGone, ErrNotUSB or ErrStickInUse.
func (p *Publisher) Replug(name string) (switched bool, err error) {
	d := p.device(name)
	if d == nil {
		return false, fmt.Errorf("replug device %q: %w", name, session.CodeNotFound)
	}

	d.NoteReplug()
	if d.IsGateway() {
		if err := d.Redial(context.Background()); err != nil {
			return false, fmt.Errorf("replug device %q: %w", name, err)
		}
		d.ReportReplug()
		p.log.Info("reconnecting to gateway", "device", name)
		return true, nil
	}

	seen := d.View()
	stick := cmp.Or(d.Bootloader().Hardware, seen.Hardware)
	if stick.VID == "" || stick.Port == "" {
		return false, fmt.Errorf("replug device %q: %w", name, errNoPlace)
	}
	if err := p.checkOtherPorts(d, inventory.WholeInterface(stick), seen.USB.Port); err != nil {
		return false, fmt.Errorf("replug device %q: %w", name, err)
	}

	switched, err = p.config.Ports.Replug(stick.Port, stick.VID+":"+stick.PID)
	if err != nil {
		return false, fmt.Errorf("replug device %q: %w", name, err)
	}

	d.ReportReplug()
	p.log.Info("device replugged", "device", name)
	return switched, nil
}

// checkOtherPorts returns ErrStickInUse if the stick has another port than that of d, and somebody
// uses it. tty is the port number of d.
func (p *Publisher) checkOtherPorts(d *device.Device, stick registry.Hardware, tty uint8) error {
	p.mu.Lock()
	all := slices.Collect(maps.Values(p.devices))
	p.mu.Unlock()
	for _, other := range all {
		if v := other.View(); other != d && v.Hardware.Port == stick.Port && v.State == registry.StateInUse {
			return fmt.Errorf("%w: %q", ErrStickInUse, v.Name)
		}
	}
	ports, err := p.config.Ports.Discover()
	for _, c := range ports { // also those that are not published
		if c.Hardware.Port != stick.Port || (c.Hardware == stick && c.PortNumber == tty) {
			continue
		}
		if err := p.config.Ports.Look(c.Path); errors.Is(err, port.ErrBusy) {
			return fmt.Errorf("%w: %w", ErrStickInUse, err)
		}
	}
	return err
}
