package agent_test

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/mesh/problem"
)

// removalScene is a cluster whose admin is a laptop. The other hosts reach each other only through cloud.
type removalScene struct {
	*clusterFixture
	cloud, laptop, shed, thief *adminHost
}

func newRemovalScene(t *testing.T, hasHub bool) removalScene {
	s := removalScene{clusterFixture: newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})}
	s.cloud = prepareAdminHost(s.clusterFixture, "cloud", nil)
	asHub := s.cloud.change
	s.cloud.change = func(c *configs.Config) {
		asHub(c)
		c.Mesh.Hub = hasHub
		c.Mesh.Relay = "on"
	}
	s.start(s.cloud.node)

	var sites []netip.AddrPort
	join := func(name string) *adminHost {
		host := prepareAdminHost(s.clusterFixture, name, s.cloud)
		host.dir = t.TempDir()
		host.addr = s.net.Addr()
		for _, other := range sites {
			s.net.CutAddrs(host.addr, other)
		}
		sites = append(sites, host.addr)
		s.start(host.node)
		return host
	}
	s.laptop = join("laptop")
	s.shed = join("shed")
	s.thief = join("thief")
	for _, host := range []*adminHost{s.cloud, s.laptop, s.shed} {
		host.setAdmins(s.laptop)
	}
	time.Sleep(30 * time.Second)
	return s
}

// remove removes a host on the laptop, and checks who is reported to have the removal.
func (s removalScene) remove(name, wantHas, wantMissing string) client.Removal {
	s.t.Helper()
	r, err := s.laptop.RemoveNode(s.t.Context(), name)
	if err != nil || strings.Join(r.Has, " ") != wantHas || strings.Join(r.Missing, " ") != wantMissing {
		s.t.Fatalf("RemoveNode returned %+v, %v; want %q to have the removal, and %q to lack it", r, err, wantHas, wantMissing)
	}
	return r
}

func (s removalScene) wantProblem(text string) {
	s.t.Helper()
	got := s.laptop.finding(problem.RemovalUnconfirmed)
	if !strings.Contains(got, text) || (text == "" && got != "") {
		s.t.Fatalf("status has %q, want %q", got, text)
	}
}

func TestRemovalIsConfirmed(t *testing.T) {
	for hasHub, want := range map[bool]string{true: "cloud", false: "cloud shed"} {
		synctest.Test(t, func(t *testing.T) {
			s := newRemovalScene(t, hasHub)
			if r := s.remove("thief", want, ""); r.Unconfirmed {
				t.Errorf("hub %v: got %+v, want a confirmed removal", hasHub, r)
			}
			s.wantProblem("")
		})
	}
}

// The problem survives a restart of the admin, and ends when the hub has the removal.
func TestRemovalWhileHubIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRemovalScene(t, true)
		thief := s.thief.Status().ID
		s.cloud.crash()

		const want = "no member has the removal yet, so that host may still use devices; this host must stay on until it reaches cloud"
		r := s.remove("thief", "", "cloud")
		if !r.Unconfirmed || !slices.ContainsFunc(r.Notes, func(note string) bool { return strings.Contains(note, want) }) {
			t.Errorf("got %+v, want an unconfirmed removal with the note %q", r, want)
		}
		s.wantProblem(want)
		s.restart(s.laptop.node)
		time.Sleep(time.Minute)
		s.wantProblem(want)

		s.start(s.cloud.node)
		s.net.WaitFor(time.Minute, "the confirmation", func() bool { return s.laptop.finding(problem.RemovalUnconfirmed) == "" })
		if !slices.ContainsFunc(s.cloud.Nodes(), func(n client.Node) bool { return n.ID == thief && n.State == client.NodeRemoved }) {
			t.Error("the problem has ended, but the hub lacks the removal")
		}

		// Repeating the command reports the delivery again, but raises no problem.
		s.cloud.stop()
		s.restart(s.laptop.node)
		s.remove(thief.String(), "", "cloud")
		s.wantProblem("")
	})
}

// Without a hub, one member is enough. With no other permanent member, nobody is left to wait for.
func TestRemovalWithoutHub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRemovalScene(t, false)
		s.shed.stop()
		s.remove("thief", "cloud", "shed")
		s.wantProblem("")

		s.cloud.stop()
		s.remove("cloud", "", "shed")
		s.wantProblem("until it reaches shed")
		s.remove("shed", "", "")
		s.wantProblem("")
	})
}

// The sites are distant, but they must confirm the removal of their only hub.
func TestRemovalOfOfflineHub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRemovalScene(t, true)
		s.cloud.stop()
		s.remove("cloud", "", "shed thief")
		s.wantProblem("until it reaches another member")
	})
}
