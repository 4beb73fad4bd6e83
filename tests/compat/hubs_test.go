package compat

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/internal/traffic"
)

// TestPromiseHubs mixes the latest release with the current build in a cluster of one server and three sites.
func TestPromiseHubs(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	releases.WithPrograms(t, func(t *testing.T, before, now string) {
		t.Run("as a site of a hub", func(t *testing.T) {
			t.Parallel()
			testMixedSites(t, now, before, lab.Settings{"hub": true})
		})
		t.Run("as the server", func(t *testing.T) {
			t.Parallel()
			testMixedSites(t, before, now, lab.Settings{})
		})
		t.Run("as the hub", func(t *testing.T) {
			t.Parallel()
			testMixedSites(t, before, now, lab.Settings{"hub": true})
		})
	})
}

// testMixedSites runs the given binaries on the server and the first site, and the current build on two more
// sites.
func testMixedSites(t *testing.T, serverProgram, siteProgram string, serverMesh lab.Settings) {
	network, secret := lab.NewNetwork(t), lab.NewSecretBy(t, serverProgram)
	// Members at private addresses count as local, so these come from RFC 5737 and RFC 2544.
	host := network.AddHostAt(t, "server", netip.MustParseAddr("203.0.113.2"))
	server := lab.StartAgentBy(t, serverProgram, host, "server", secret, lab.Settings{"mesh": serverMesh})
	var sites []*lab.Agent
	for i, program := range []string{siteProgram, lab.Program(t), lab.Program(t)} {
		site := network.AddSiteAt(t, fmt.Sprint("site", i), lab.Symmetric, netip.AddrFrom4([4]byte{198, 18, byte(i), 2}))
		sites = append(sites, lab.StartAgentBy(t, program, site, site.Name, secret, lab.Settings{
			"cluster": lab.Settings{"join": []string{host.Addr.String()}},
		}))
	}

	hasHub := serverMesh["hub"] == true
	observe.WaitMember(t, sites[1], sites[0], "be online", func(n client.Node) bool { return n.State == client.NodeAlive && n.Distant == hasHub })
	exchanges := []func(){traffic.UseNewDevice(t, sites[0], sites[1]), traffic.UseNewDevice(t, sites[2], sites[0])}

	server.Stop()
	server.Start()
	for _, site := range sites {
		observe.WaitMember(t, server, site, "be back", func(n client.Node) bool { return n.State == client.NodeAlive })
	}
	for _, exchange := range exchanges {
		exchange()
	}

	hasLeft := func(n client.Node) bool { return n.State == client.NodeLeft }
	sites[2].Stop()
	observe.WaitMember(t, sites[0], sites[2], "leave", hasLeft)
	sites[0].Stop()
	observe.WaitMember(t, sites[1], sites[0], "leave", hasLeft)
}
