package agent

import (
	"context"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/homeassistant"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/esphome"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
)

// openOffers makes the part that offers devices to Home Assistant.
func (a *Agent) openOffers() {
	a.offers = esphome.Open(esphome.Config{
		Dir: a.store.Dir(), Cluster: a.secret.Cluster, Mesh: a.mesh, Logger: a.log,
		Settings: a.settings.Current, Policy: a.settings.Policy, Resolve: a.resolver.Resolve,
		Peers: func() []identity.NodeID { return *a.peers.Load() }, NameOf: a.nameOf, OnChange: a.changes.tell,
		Server: homeassistant.Config{
			Use:     use.Config{Resolve: a.timedTarget, Opened: a.resolver.Remember, Watch: a.registry.Watch, Dial: a.dialOwner, Hold: configs.DefaultHold, Window: session.DefaultWindow},
			Observe: a.observeHomeAssistant, Watch: a.changes.watch, Version: a.options.Version,
			Reset: func(ctx context.Context, device, recipe string) error {
				_, err := a.Signal(ctx, device, []string{"reset=" + recipe})
				return err
			},
		},
	})
}

// ESPHome implements control.Agent.
func (a *Agent) ESPHome() client.ESPHomeAnswer { return a.offers.Answer() }
