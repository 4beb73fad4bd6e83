package agent

import (
	"context"
	"net"
	"strconv"

	"github.com/serialspan/serialspan/bridge/client"
)

// Gateways implements control.Agent. With mesh.lan off it sends no multicast.
func (a *Agent) Gateways(ctx context.Context) ([]client.Gateway, error) {
	if !a.options.Config.Mesh.LAN {
		return nil, nil
	}
	return a.publisher.Gateways(ctx)
}

// ownAddresses returns where this agent listens. None of these may be published as a gateway.
func (a *Agent) ownAddresses() []string {
	all := []string{a.options.Config.Control.Socket}
	for _, s := range a.attacher.Statuses() {
		all = append(all, s.Where)
	}
	for _, s := range a.offers.Statuses() {
		all = append(all, net.JoinHostPort(s.Offer.Listen, strconv.Itoa(int(s.Offer.Port))))
	}
	return all
}
