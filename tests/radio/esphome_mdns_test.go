package radio

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestMDNSPortTaken checks that status reports a problem when another program has bound the mDNS port exclusively.
func TestMDNSPortTaken(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	host := lab.NewNetwork(t, "server").Host("server")
	var other net.PacketConn
	if err := host.Do(func() (err error) { other, err = net.ListenPacket("udp4", ":5353"); return err }); err != nil {
		t.Fatal(err)
	}
	defer other.Close()

	agent := lab.StartAgent(t, host, "server", lab.NewSecret(t), lab.Settings{
		"devices": lab.Device("stick", lab.NewTTY(t).Path), "esphome": lab.Settings{"devices": []string{"stick"}},
	})
	wait.For(t, "the problem", func() error {
		status, err := agent.Client().Status(t.Context())
		if all := strings.Join(status.Problems, "\n"); !strings.Contains(all, "esphome.mdns: Home Assistant cannot discover the devices") || !strings.Contains(all, "; free UDP port 5353") {
			return fmt.Errorf("status has %q, %v", all, err)
		}
		return nil
	})
}
