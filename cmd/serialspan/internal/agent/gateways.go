package agent

import (
	"net"
	"strconv"
)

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
