package agent_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/mesh/problem"
)

// An admin removes more hosts than the status can list at once, and is then removed by a second admin. The
// operator follows a site's advice and deletes the old admin from its configuration. All earlier removals must
// still apply there.
func TestAdviceKeepsRemovalsOfReplacedAdmin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
		var admins []string
		var aliases map[string]string
		change := func(c *configs.Config) { c.Cluster.Admins, c.Cluster.Nodes = admins, aliases }
		spare := f.start(&node{name: "spare", change: change})
		through := []string{spare.addr.String()}
		server := f.start(&node{name: "server", join: through})
		admins = []string{"server", "spare"}
		aliases = map[string]string{"server": server.Status().ID.String(), "spare": spare.Status().ID.String()}
		f.restart(spare)
		site := f.start(&node{name: "site", join: through, change: change})
		f.net.WaitFor(time.Minute, "all members", func() bool { return site.Status().Members == 3 })
		if onSpare, onSite := spare.Status().Key.Admin, site.Status().Key.Admin; !onSpare || onSite {
			t.Errorf("key.admin is %v on the spare and %v on the site, want true and false", onSpare, onSite)
		}

		remove := func(on *node, id string) {
			if _, err := on.RemoveNode(t.Context(), id); err != nil {
				t.Fatalf("remove %s on %s: %v", id, on.name, err)
			}
			time.Sleep(3 * time.Second)
		}
		var retired []identity.NodeID
		for i := range byte(4) {
			retired = append(retired, identity.FromSeed([32]byte{i}).ID())
			remove(server, retired[i].String())
		}
		remove(spare, aliases["server"])

		for _, want := range []string{"and 1 more", "first repeat each intended removal on spare", "delete this entry"} {
			found := slices.DeleteFunc(site.Status().ProblemDetails, func(p client.Problem) bool { return p.Code != problem.ConfigRemovedNode })
			if len(found) != 2 || found[0].Next != found[1].Next || !strings.Contains(found[0].Next, want) {
				t.Fatalf("the site reports %+v, want %q for the alias and for cluster.admins", found, want)
			}
			for _, command := range regexp.MustCompile(`serialspan nodes remove (\w+)`).FindAllStringSubmatch(found[0].Next, -1) {
				remove(spare, command[1])
			}
		}

		admins = []string{"spare"}
		f.restart(site)
		for _, id := range retired {
			if !slices.ContainsFunc(site.Nodes(), func(n client.Node) bool { return n.ID == id && n.State == client.NodeRemoved }) {
				t.Errorf("the site lists %+v, want %s as removed", site.Nodes(), id)
			}
		}
	})
}
