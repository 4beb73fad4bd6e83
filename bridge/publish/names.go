package publish

import (
	"context"
	"fmt"
	"slices"

	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/registry"
)

// UpdateOthers gives the Publisher the devices of all other hosts. Call it after each change. The
// Publisher uses the list to detect sticks that were moved from one host to another. It can recognise
// only sticks with a unique serial number.
//
// A stick that was here may now be plugged in on another host, under the same name. Its local sessions
// then receive the remaining data from the stick, for 2 s at most, and end with session.CodeMoved. This
// host stops publishing the stick. It still reserves the name in case the stick comes back, because the
// data of other hosts may be outdated or false.
//
// A stick that has come from another host keeps the name that it had there.
//
// If the same serial number is plugged in both here and on another host, there are two sticks, which are
// called twins.
func (p *Publisher) UpdateOthers(devices []registry.Status) {
	p.mu.Lock()
	defer p.mu.Unlock()
	moved, renames := p.inventory.UpdateOthers(devices)
	for stick, owner := range moved {
		for _, d := range p.devices {
			if d.HasStick(stick) {
				d.Moved(owner, func() { p.markElsewhere(stick) })
			}
		}
	}
	if renames {
		chans.Signal(p.rescan)
	}
	if !slices.Equal(p.moves.Sightings(), p.sightings) {
		chans.Signal(p.viewsChanged)
	}
}

// reportSightings calls Config.OnSightings if they have changed. Only Run calls it.
func (p *Publisher) reportSightings() {
	p.mu.Lock()
	before, now := p.sightings, p.moves.Sightings()
	p.sightings = now
	p.mu.Unlock()

	if !slices.Equal(before, now) {
		p.config.OnSightings(slices.Clone(now))
	}
}

// markElsewhere stops publishing a stick that is now plugged in on another host.
func (p *Publisher) markElsewhere(stick int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.inventory.MarkElsewhere(stick)
	chans.Signal(p.rescan)
}

// RecoverNames is for a host that has kept its identity, but has lost its saved state. earlier holds the
// devices that the members remember of it. Each of these sticks gets its name back. A stick that could
// get another one's name is withheld until the user names it. Call RecoverNames before Run.
func (p *Publisher) RecoverNames(earlier []registry.Device) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.inventory.MarkNamesLost(earlier)
}

// UseProvisionalNames replaces RecoverNames on a host that cannot ask any member yet. The sticks are named as if
// no member remembered them, and NameRecords.Lost.IsProvisional is set until CorrectNames. Call it before Run.
func (p *Publisher) UseProvisionalNames() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.inventory.UseProvisionalNames()
}

// CorrectNames is like RecoverNames, for a running Publisher with provisional names. A stick that is renamed loses
// its sessions. Names from a command, or from a rule for one particular stick, stay. CorrectNames returns when the
// result has been passed to Config.OnDevices, when the ports cannot be listed, or when ctx is done.
func (p *Publisher) CorrectNames(ctx context.Context, earlier []registry.Device) {
	p.mu.Lock()
	p.inventory.CorrectNames(earlier)
	p.mu.Unlock()

	for p.rescanAndWait(ctx) != nil && ctx.Err() == nil {
		p.mu.Lock()
		listErr := p.listErr
		p.mu.Unlock()
		if listErr != nil {
			return
		}
	}
}

// AcceptAll ends Config.OnlyKnown.
func (p *Publisher) AcceptAll() {
	p.mu.Lock()
	p.inventory.AcceptAll()
	p.mu.Unlock()
	chans.Signal(p.rescan)
}

// AcceptProtection makes the current settings of one of this host's devices the expected ones, which ends
// its problem.DeviceWeakened. It returns after Config.OnNameRecords, or immediately if there is no such problem.
func (p *Publisher) AcceptProtection(ctx context.Context, name string) error {
	p.mu.Lock()
	wasWeakened := p.inventory.AcceptProtection(name)
	p.mu.Unlock()

	if !wasWeakened {
		return nil
	}
	if err := p.rescanAndWait(ctx); err != nil {
		return fmt.Errorf("the settings of %s were accepted, but a restart could undo that until it is saved: %w", name, err)
	}
	return nil
}
