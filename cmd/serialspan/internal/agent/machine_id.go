package agent

import (
	"bytes"

	"github.com/serialspan/serialspan/mesh/system"
)

// forgetVolatileMachineID removes the machine ID from the identity file, if this host's ID changes at each boot.
// Versions up to 0.7.0 recorded such IDs. The outdated record would cost the host its identity after a
// downgrade, or as soon as it gets an /etc/machine-id.
func (a *Agent) forgetVolatileMachineID() {
	if a.options.MachineID != "" || !system.HasOnlyVolatileMachineID() {
		return
	}

	store := a.cluster.Store
	id, _ := store.Identity()
	stored, err := store.Read("identity")
	if err == nil && !bytes.Equal(stored, id.File("")) {
		_ = store.SetNextIdentity(id) // the status reports a failure, and the write is tried again
	}
}
