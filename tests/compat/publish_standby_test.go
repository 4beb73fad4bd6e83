package compat

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestPublishStandby checks that a gateway published with --standby on two hosts appears as a single device.
func TestPublishStandby(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	network, secret := lab.NewNetwork(t, "gateway", "a", "b"), lab.NewSecret(t)
	var gateway net.Listener // no Accept loop is needed; the kernel completes the connections
	at := network.Host("gateway")
	if err := at.Do(func() (err error) { gateway, err = net.Listen("tcp", at.Addr.String()+":23"); return err }); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = gateway.Close() }()

	var agent *lab.Agent
	for _, name := range []string{"a", "b"} {
		agent = lab.StartAgent(t, network.Host(name), name, secret, lab.Settings{"cluster": lab.Settings{"join": []string{network.Host("a").Addr.String()}}})
		if _, err := agent.Run("publish", "tcp://"+gateway.Addr().String(), "--standby"); err == nil || !strings.Contains(err.Error(), "the same device name on all hosts") {
			t.Errorf("publish --standby without --name = %v, want an error that asks for a common name", err)
		}
		agent.MustRun("publish", "tcp://"+gateway.Addr().String(), "--name", "zwave", "--standby")
		agent.WaitDevice("zwave")
	}

	wait.For(t, "one device with a host that stands by", func() error {
		devices, err := agent.Client().Devices(t.Context())
		out, _ := agent.Run("status")
		if err != nil {
			return err
		}
		if len(devices) != 1 || devices[0].Standby == nil {
			return fmt.Errorf("devices = %+v, want one with standby hosts", devices)
		}
		if !strings.Contains(out, "nothing is wrong") {
			return fmt.Errorf("want a status without problems, got:\n%s", out)
		}
		return nil
	})
}
