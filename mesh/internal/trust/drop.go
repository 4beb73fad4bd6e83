package trust

import (
	"cmp"
	"maps"
	"slices"

	"github.com/serialspan/serialspan/mesh/identity"
)

// dropGuard keeps a rotation that drops the older secrets from locking out members that are running. It collects
// the members that must confirm the new secret before it is put in use. A member stays on that list if it goes
// offline during the rotation, because the operator has counted on it.
//
// The nil dropGuard requires nothing. Only rotateLoop uses a dropGuard.
type dropGuard struct {
	trust    *Trust
	required map[identity.NodeID]string // each with the reason to report if it does not confirm
}

// newDropGuard returns the guard for the rotation to a dropping key, or nil if the operator has waived it.
func (ro *Rotator) newDropGuard(number uint32) *dropGuard {
	t := ro.trust
	t.mu.Lock()
	request := ro.request
	t.mu.Unlock()

	g := &dropGuard{trust: t, required: make(map[identity.NodeID]string)}
	switch {
	case request.number != number: // the rotation began before a restart, so any member may have been online
		for _, id := range slices.DeleteFunc(t.cfg.Members(), t.cfg.IsDormant) {
			g.required[id] = "it has not responded since this agent restarted"
		}
	case request.dropsAnyway:
		return nil
	}
	return g
}

// update adds the members that are online now. If no hub responds, that may be any distant member. failures holds
// the errors of the latest attempts to send the secret.
func (g *dropGuard) update(failures map[identity.NodeID]string) {
	if g == nil {
		return
	}
	cfg := g.trust.cfg
	for _, id := range cfg.Online() {
		g.required[id] = cmp.Or(g.required[id], "it did not respond in time")
	}

	view := cfg.View()
	for _, id := range cfg.Members() {
		if view.IsUncertain(id) && !cfg.IsDormant(id) {
			g.required[id] = cmp.Or(g.required[id], "it may be online, but the hub does not respond")
		}
	}
	maps.Copy(g.required, failures)
}

// unconfirmed returns the required members that are not in has, with the reasons. Ephemeral and removed hosts never
// count.
func (g *dropGuard) unconfirmed(has []identity.NodeID) map[identity.NodeID]string {
	if g == nil {
		return nil
	}
	t := g.trust
	unconfirmed := make(map[identity.NodeID]string)
	for _, id := range t.cfg.Members() {
		why, isRequired := g.required[id]
		if id == t.self || !isRequired || slices.Contains(has, id) {
			continue
		}
		if _, isWithheld := t.Exclusions.withheldBy(id); !isWithheld && t.Admits(id) {
			unconfirmed[id] = why
		}
	}
	return unconfirmed
}
