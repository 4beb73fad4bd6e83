package publish

import (
	"context"
	"slices"

	"github.com/serialspan/serialspan/registry"
)

// UseProvisionalNames replaces RecoverNames on a host that cannot ask any member yet. The sticks are named as if
// no member remembered them, and NameRecords.Lost.IsProvisional is set until CorrectNames. Call it before Run.
func (p *Publisher) UseProvisionalNames() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.inventory.useProvisionalNames()
}

// CorrectNames is like RecoverNames, for a running Publisher with provisional names. A stick that is renamed loses
// its sessions. Names from a command, or from a rule for one particular stick, stay. CorrectNames returns when the
// result has been passed to Config.OnDevices, when the ports cannot be listed, or when ctx is done.
func (p *Publisher) CorrectNames(ctx context.Context, earlier []registry.Device) {
	p.mu.Lock()
	p.inventory.correctNames(earlier)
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

// useProvisionalNames is like markNamesLost, for a host that cannot ask any member yet.
func (v *inventory) useProvisionalNames() {
	v.markNamesLost(nil)
	v.records.lost.IsProvisional = true
}

// correctNames records the earlier devices of a host with provisional names. The next inventory.wanted applies them.
func (v *inventory) correctNames(earlier []registry.Device) {
	lost := &v.records.lost
	lost.Earlier = earlierDevices(earlier)
	lost.IsUnknown = lost.IsUnknown && len(earlier) == 0
	lost.needsCorrection = true
}

// dropWrongNames clears each provisional name that contradicts an earlier device: either the stick had a different
// name, or the name may have been a different stick's. keys selects the sticks.
func (v *inventory) dropWrongNames(keys []string) {
	for _, k := range keys {
		s := v.sticks[k]
		isWrong := slices.ContainsFunc(v.records.lost.Earlier, func(e earlierDevice) bool { return v.isSurely(s, e) != (s.Name == e.Name) })
		if s.Name == "" || !isWrong {
			continue
		}

		v.config.Logger.Info("provisional device name dropped, since the members remember this host's earlier names", "device", s.Name, "path", s.Path)
		v.records.forget(s.Name) // the name's next holder does not replace this stick, so it inherits nothing
		s.Name, s.Base = "", ""
	}
}
