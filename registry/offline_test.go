package registry_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

// A stick's owner is offline, and another host has a stick with the same name. The error must give advice that
// fits the situation.
func TestAdviceForADeadOwner(t *testing.T) {
	old, other := ident(0).ID(), ident(3).ID()
	radio := registry.Device{Name: "lock", Hardware: registry.Hardware{Path: "/dev/ttyAMA0"}}
	opened := &registry.Opened{Owner: old, Name: "lock", Hardware: radio.Hardware}
	accept := "serialspan accept lock@" + other.String()

	for _, row := range []struct {
		what, node, query string
		opened            *registry.Opened
		is                error
		has, lacks        string
	}{
		{"reinstalled", "garage", "lock", opened, registry.ErrAway, "is online, but may be a different stick; only if you reinstalled it: " + accept, "switch"},
		{"another node", "shed", "lock", opened, registry.ErrAway, "only if you reinstalled it, or moved the stick: " + accept, "is offline"},
		{"named by NodeID", "garage", "lock@" + old.String(), nil, registry.ErrAway, "replace the old NodeID with " + other.String(), "accept"},
		{"a first open", "garage", "lock", nil, registry.ErrAmbiguous, " (offline: lock@" + old.String() + ")", "lock@garage"},
	} {
		r := node(t, 5)
		deliver(t, publish(t, node(t, 0), radio), r)
		deliver(t, publish(t, node(t, 3), radio), r)
		all := members(0)
		all[other] = registry.MemberView{Name: row.node, Alive: true}
		r.SetMembers(all)

		_, err := r.Resolve(row.query, row.opened)
		if !errors.Is(err, row.is) || !strings.Contains(err.Error(), row.has) || strings.Contains(err.Error(), row.lacks) {
			t.Errorf("%s: Resolve returned %v, want %v containing %q but not %q", row.what, err, row.is, row.has, row.lacks)
		}
		if p := problem.New("", "", err.Error()); strings.Contains(p.Cause, "open one") || strings.Contains(p.Cause, "switch") {
			t.Errorf("%s: the cause contains advice: %q", row.what, p.Cause)
		}
	}
}
