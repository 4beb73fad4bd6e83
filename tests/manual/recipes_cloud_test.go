package manual

import (
	"net/netip"
	"strconv"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/recipe"
)

// playCloud runs the cloud recipe. The server does not know its public address, and two homes can reach each other
// only through it.
func playCloud(t *testing.T, r *recipe.Recipe) {
	port, err := strconv.Atoi(r.Quoted(`UDP port (\d+)`)[0])
	if err != nil {
		t.Fatal(err)
	}
	r.Network = lab.NewNetwork(t)
	r.Network.AddSiteAt(t, "server", lab.OneToOne, netip.MustParseAddr("203.0.113.10")).ForwardUDP(t, port, port)
	r.Network.AddSiteAt(t, "shed", lab.Symmetric, netip.MustParseAddr("192.0.2.10"))
	r.Network.AddSiteAt(t, "garage", lab.Symmetric, netip.MustParseAddr("198.51.100.10"))
	server, shed, garage := recipe.NewFreshHost(r, "server"), recipe.NewFreshHost(r, "shed"), recipe.NewFreshHost(r, "garage")
	meter, heating := lab.NewTTY(t), lab.NewTTY(t)
	shed.Plug("ttyUSB0", meter.Path, recipe.FTDI, "Adapter")
	shed.Plug("ttyUSB1", heating.Path, recipe.FTDI, "Adapter")

	r.Run("init")
	server.StartAgent()
	for _, home := range []recipe.FreshHost{shed, garage} {
		printed := r.RunWith("invite", nil)
		// By the second invitation, shed has observed the server's public address. The --via hint must still
		// appear.
		if !strings.Contains(printed, "--via HOST") {
			t.Errorf("invite does not offer --via to %s", home.Namespace.Name)
		}
		r.Steps[0].Command = strings.Replace(r.Steps[0].Command, "TOKEN", observe.Invitation.FindString(printed), 1)
		r.Run("join")
		home.StartAgent()
		server.Awaits("serialspan nodes", home.Namespace.Name)
	}

	r.Run("publish")
	r.Run("publish")
	server.Awaits("serialspan devices", "meter")
	garage.Awaits("serialspan devices", "heating")
	r.Run("attach")
	r.Run("attach")
	server.Connect("meter", meter)
	garage.Connect("heating", heating)
	r.Await("status")
}
