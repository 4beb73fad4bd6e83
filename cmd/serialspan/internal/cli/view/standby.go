package view

import (
	"cmp"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/registry"
)

// standbyText says which host dials a gateway with standby, and which stand by. It is "" for other devices.
func standbyText(d client.Device) string {
	if len(d.Standby) == 0 {
		return ""
	}
	var dial, standBy, barred, offline []string
	for _, h := range d.Standby {
		switch name := cmp.Or(h.NodeName, h.Node.Short()); {
		case !h.IsAlive, isReplaced(h, d):
			offline = append(offline, name)
		case h.Role.Dials():
			dial = append(dial, name)
		case h.Role == registry.RoleBarred || h.Node != d.NodeID && !d.Standby[0].Trusts.Has(h.Node):
			barred = append(barred, name)
		default:
			standBy = append(standBy, name)
		}
	}
	parts := []string{"dialled by " + cmp.Or(output.Few(dial), "no host"), "standing by: " + cmp.Or(output.Few(standBy), "no host")}
	if len(barred) > 0 {
		parts = append(parts, "may not take over: "+output.Few(barred))
	}
	if len(offline) > 0 {
		parts = append(parts, "offline: "+output.Few(offline))
	}
	return strings.Join(parts, "; ")
}

// isReplaced reports whether a host says that it has the gateway, although the device's node has taken it over. Such a
// host does not answer, which gossip learns later.
func isReplaced(h registry.StandbyHost, d client.Device) bool {
	return h.Role == registry.RoleConnected && h.Term < d.Standby[0].Term
}
