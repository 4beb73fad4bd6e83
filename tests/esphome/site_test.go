package esphome

import (
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// site has the three hosts, with an agent on shed and on server.
type site struct {
	network      *lab.Network
	esp          *lab.Host
	shed, server *lab.Agent
}

func newSite(t *testing.T, attachments ...lab.Settings) *site {
	t.Helper()
	network, secret := lab.NewNetwork(t, "esp", "shed", "server"), lab.NewSecret(t)
	s := &site{network: network, esp: network.Host("esp")}
	s.shed = lab.StartAgent(t, network.Host("shed"), "shed", secret, nil)
	s.server = lab.StartAgent(t, network.Host("server"), "server", secret, lab.Settings{
		"cluster": lab.Settings{"join": []string{s.shed.Host().Addr.String()}}, "attachments": attachments,
	})
	return s
}
