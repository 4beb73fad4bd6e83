package silence

import (
	"errors"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry/naming"
)

const (
	openUDP = "; check that the agent there runs, and that the firewalls on the way let UDP through"
	// noWebSocket follows openUDP.
	noWebSocket = ". UDP may be blocked here, and no member is known to offer a WebSocket: if only HTTPS gets out, set mesh.websocket on a member and write its URL into cluster.join"
)

// JoinProblems returns the problems of join addresses and of WebSockets. alive are the other members
// that are alive.
func JoinProblems(joins []mesh.JoinStatus, members []mesh.Member, alive []identity.NodeID) (all []string) {
	for _, j := range joins {
		if j.Err == nil || slices.Contains(alive, j.Node) { // a seed whose member is alive is not tried again
			continue
		}
		text := naming.Printable(j.Err.Error())
		switch {
		case !mesh.IsURL(j.Address) && (errors.Is(j.Err, mesh.ErrNoAnswer) || errors.Is(j.Err, os.ErrPermission)):
			if text += openUDP; seemsBlocked(j, joins, members, alive) {
				text += noWebSocket
			}
		case !strings.Contains(text, "; "):
			text += "; check cluster.join, and run `serialspan status` on that machine"
		}
		all = append(all, text)
	}
	for _, m := range members {
		// If this node reaches others, a member that is not alive is most likely switched off.
		if m.WebSocketErr == nil || len(alive) > 0 && !slices.Contains(alive, m.ID) {
			continue
		}
		if text := naming.Printable(m.WebSocketErr.Error()); !slices.Contains(all, text) {
			all = append(all, text)
		}
	}
	return all
}

// seemsBlocked reports whether a silent seed may be behind a firewall that blocks UDP, while no
// WebSocket is known. It is not if UDP reaches a member that is as far away.
func seemsBlocked(silent mesh.JoinStatus, joins []mesh.JoinStatus, members []mesh.Member, alive []identity.NodeID) bool {
	if slices.ContainsFunc(joins, func(j mesh.JoinStatus) bool { return mesh.IsURL(j.Address) }) {
		return false
	}
	seed, err := netip.ParseAddrPort(silent.Address)
	isFar := err != nil || mesh.IsPublic(seed.Addr())
	return !slices.ContainsFunc(members, func(m mesh.Member) bool {
		at, _ := netip.ParseAddrPort(m.Endpoint)
		return !m.Self && m.WebSocket != "" || slices.Contains(alive, m.ID) && (!isFar || mesh.IsPublic(at.Addr()))
	})
}
