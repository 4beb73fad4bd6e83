package contact

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

func TestRefusedHostsAreBounded(t *testing.T) {
	var hosts refusedHosts
	nobody := func(identity.NodeID) bool { return false }
	for i := range 200 {
		hosts.add(0, RefusedHost{ID: identity.NodeID{byte(i + 1)}, Key: 3})
	}
	if all := hosts.list(0, nobody); len(all) != maxRefused || all[0].ID != (identity.NodeID{1}) {
		t.Fatalf("list = %v, want the first %d hosts", all, maxRefused)
	}
	hosts.add(time.Minute, RefusedHost{ID: identity.NodeID{2}, Key: 2})
	if all := hosts.list(refusedMemory, nobody); len(all) != 1 || all[0].Key != 3 {
		t.Errorf("list = %v, want only the host that is still retrying, with its newest key", all)
	}
}
