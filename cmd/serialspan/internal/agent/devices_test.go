package agent_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/meshtest"
)

// A host that is not in devices.default_allow is refused access. Running publish or unpublish there fails with
// advice that names the device's owner.
func TestCommandsOfAGuest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
		cloud := f.start(&node{name: "cloud"})
		edge := f.start(&node{name: "edge", join: []string{cloud.addr.String()}, change: func(c *configs.Config) {
			c.Cluster.Nodes, c.Devices.DefaultAllow = map[string]string{"server": strings.Repeat("a", 26)}, []string{"server"}
		}})
		f.net.WaitFor(5*time.Second, "the stick to resolve", cloud.resolves("edge-stick"))

		if _, err := cloud.Signal(t.Context(), "edge-stick", []string{"dtr=on"}); !errors.Is(err, client.Refused) {
			t.Errorf("Signal returned %v, want Refused", err)
		}
		if have, want := edge.Ports()[0].Access, (client.PortAccess{Allow: "server", By: "devices.default_allow"}); have != want {
			t.Errorf("ports shows %+v, want %+v", have, want)
		}

		_, publishErr := cloud.Publish(t.Context(), client.PublishRequest{Port: "edge-stick", Name: "mine"})
		_, unpublishErr := cloud.Unpublish(t.Context(), "edge-stick@edge")
		for _, err := range []error{publishErr, unpublishErr} {
			if wrong, ok := errors.AsType[*client.Error](err); !ok || wrong.Code != client.NotFound || !strings.Contains(wrong.Next, "host edge") {
				t.Errorf("publish or unpublish on the wrong host: got %v, want NotFound with advice that names host edge", err)
			}
		}
	})
}
