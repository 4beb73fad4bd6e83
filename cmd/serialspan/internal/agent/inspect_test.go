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

// Only current admins can get a host report. Reports are rate-limited, and refused requests do not count towards
// the limit.
func TestHostReportAccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: time.Millisecond})
		cloud := f.start(&node{name: "cloud"})
		join, id := []string{cloud.addr.String()}, cloud.Status().ID.String()
		admins := []string{id}
		edge := f.start(&node{name: "edge", join: join, change: func(c *configs.Config) { c.Cluster.Admins = admins }})
		guest := f.start(&node{name: "guest", join: join})
		time.Sleep(15 * time.Second)

		wantReport := func(from *node) {
			t.Helper()
			if r, err := from.HostReport(t.Context(), "edge"); err != nil || len(r.Ports) != 1 || r.Ports[0].Device != "edge-stick" {
				t.Fatalf("HostReport from %s returned %+v, %v; want the port of edge-stick", from.name, r, err)
			}
		}
		wantError := func(from *node, code client.Code, text string) {
			t.Helper()
			if _, err := from.HostReport(t.Context(), "edge"); !errors.Is(err, code) || !strings.Contains(err.Error(), text) {
				t.Fatalf("%s got %v, want %v with %q", from.name, err, code, text)
			}
		}

		for range 10 {
			wantError(guest, client.Refused, "admins: ["+guest.Status().ID.String()+"]")
			wantReport(cloud)
		}
		wantError(cloud, client.Busy, "too many requests")
		time.Sleep(time.Second)
		wantReport(cloud)

		admins = nil
		edge.ReloadNow()
		wantError(cloud, client.Refused, "admins: ["+id+"]")
		wantReport(edge)

		edge.crash()
		wantError(cloud, client.Away, "not responding")
		time.Sleep(2 * time.Minute)
		wantError(cloud, client.Away, "offline")
	})
}
