package agent_test

import (
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/tests/seeds"
)

// openEchoingSite starts a site and a server, and opens the site's device on the server.
func openEchoingSite(t *testing.T) (*fleetHost, *client.Port) {
	f := newFleet(t, seeds.One(t))
	server := f.addServer(hostSpec{})
	site := f.addSite(hostSpec{nat: meshtest.Cone})
	f.await(time.Minute, "the device to be available", server.resolves(site.device))

	port, err := server.use(t.Context(), site.device)
	if err != nil {
		t.Fatal(err)
	}
	time.Sleep(5 * time.Second)
	return site, port
}

// A command written after the owner has stopped cleanly cannot have reached the device, so the restarted owner
// must deliver it. The test repeats because shutdown involves a race between goroutines.
func TestCommandAfterOwnerHasStopped(t *testing.T) {
	for name, rate := range map[string]int{"fast link": 0, "slow link": 64_000} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				site, port := openEchoingSite(t)
				site.limitRate(rate)

				for restart := range 8 {
					site.shutDown()
					time.Sleep(500 * time.Millisecond)
					command := fmt.Sprint("command ", restart)
					if _, err := io.WriteString(port, command); err != nil {
						t.Fatal(err)
					}
					time.Sleep(time.Second)
					site.powerOn()

					echo := make([]byte, len(command))
					timeout := time.AfterFunc(time.Minute, func() { _ = port.Close() })
					if _, err := io.ReadFull(port, echo); err != nil || string(echo) != command {
						t.Fatalf("after the restart, the device echoes %q (%v), want %q", echo, err, command)
					}
					timeout.Stop()
					time.Sleep(5 * time.Second)
				}
			})
		})
	}
}

// The owner stops just after its link has failed. It must not wait long for the consumer to read the CLOSE.
func TestOwnerStopsWithoutItsConsumer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site, _ := openEchoingSite(t)
		site.setLoss(1)

		began := time.Now()
		site.shutDown()
		if took := time.Since(began); took > 3*time.Second {
			t.Errorf("the stop took %v, want at most 3 s", took)
		}
	})
}
