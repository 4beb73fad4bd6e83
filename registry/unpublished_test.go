package registry_test

import (
	"testing"

	"github.com/serialspan/serialspan/registry"
)

func TestShowUnpublished(t *testing.T) {
	owner, member := node(t, 1), node(t, 2)
	free := registry.Device{Name: "meter"}
	used := registry.Device{Name: "meter", State: registry.StateInUse, User: ident(2).ID()}
	publish(t, owner, free)
	changes, stop := owner.Watch()
	defer stop()
	wantState := func(who string, all []registry.Status, want registry.State) {
		t.Helper()
		if len(all) != 1 || all[0].Device.State != want {
			t.Errorf("%s: got %+v, want one device that is %v", who, all, want)
		}
	}

	owner.ShowUnpublished([]registry.Device{used, {Name: "unknown"}})
	exchange(t, owner, member)
	wantState("the owner", owner.Devices(), registry.StateInUse)
	wantState("a member", member.Devices(), registry.StateAvailable)
	if owner.Root() != member.Root() {
		t.Error("the digests differ, so the members would compare again and again")
	}
	if len(changes) == 0 {
		t.Error("the owner's watcher got no signal")
	}

	owner.ShowUnpublished(nil)
	wantState("the owner after the session", owner.Devices(), registry.StateAvailable)

	owner.ShowUnpublished([]registry.Device{used})
	publish(t, owner, registry.Device{Name: "meter", State: registry.StateAway})
	wantState("the owner after unplugging", owner.Devices(), registry.StateAway)
	wantState("the last usable state", owner.LastUsable(), registry.StateInUse)
}
