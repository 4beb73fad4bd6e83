package network

import (
	"errors"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestLAN checks that agents on the same LAN find each other without a join address, but only if they share the
// secret.
func TestLAN(t *testing.T) {
	t.Parallel()
	network := lab.NewLink(t, "edge", "server", "neighbour")
	device, secret := lab.NewTTY(t), lab.NewSecret(t)
	lan := lab.Settings{"lan": true}
	lab.StartAgent(t, network.Host("edge"), "edge", secret, lab.Settings{"mesh": lan, "devices": lab.Device("garage-stick", device.Path)})
	neighbour := lab.StartAgent(t, network.Host("neighbour"), "neighbour", lab.NewSecret(t), lab.Settings{"mesh": lan})

	start := time.Now()
	server := lab.StartAgent(t, network.Host("server"), "server", secret, lab.Settings{"mesh": lan})
	wait.Within(t, "the device", 20*time.Second, server.CheckDevice("garage-stick")) // must not have to wait for the first periodic beacon
	t.Logf("found without an address in %v", time.Since(start))

	wait.For(t, "the server to see two members", func() error {
		status, err := server.Client().Status(t.Context())
		if err == nil && status.Members != 2 {
			err = errors.New("the member count is not 2")
		}
		return err
	})
	if status, err := neighbour.Client().Status(t.Context()); err != nil || status.Members != 1 {
		t.Errorf("the neighbour sees %d members, %v; want itself", status.Members, err)
	}
}
