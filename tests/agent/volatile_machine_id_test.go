package agent

import (
	"testing"
)

// An identity is created under one machine ID, and the host then boots with different IDs. Only a change of an
// ID that is meant to last may replace the identity.
func TestVolatileMachineID(t *testing.T) {
	t.Parallel()
	const (
		newID        = "cat /proc/sys/kernel/random/uuid >"
		dbusInMemory = "mkdir /var/lib/dbus; " + newID + "/var/lib/dbus/machine-id"
		dbusOnDisk   = "mkdir -p /etc/dbus; ln -s /etc/dbus /var/lib/dbus; " + newID + "/etc/dbus/machine-id"
		etcInMemory  = "ln -sf /var/lib/id /etc/machine-id; " + newID + "/var/lib/id"
	)

	for name, test := range map[string]struct {
		boots    []string
		wantKept bool
	}{
		"D-Bus in memory": {[]string{dbusInMemory, dbusInMemory}, true},
		"D-Bus on disk":   {[]string{dbusOnDisk, dbusOnDisk}, false},
		"etc in memory":   {[]string{etcInMemory, etcInMemory}, false},
		// Version 0.7.0 treats every D-Bus machine ID as stored on disk, so dbusOnDisk stands in for that version.
		"upgrade and downgrade": {[]string{dbusOnDisk, dbusInMemory, dbusOnDisk}, true},
	} {
		t.Run(name, func(t *testing.T) {
			h := newVolatileHost(t)
			h.Must("serialspan init --name router")

			var ids []string
			for _, boot := range test.boots {
				h.reboot()
				h.Must(boot)
				ids = append(ids, h.nodeID())
			}

			if isKept := ids[0] == ids[len(ids)-1]; isKept != test.wantKept {
				t.Errorf("identity kept: got %v, want %v; the NodeIDs were %v", isKept, test.wantKept, ids)
			}
		})
	}
}
