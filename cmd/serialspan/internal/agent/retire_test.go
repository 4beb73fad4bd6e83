package agent_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/mesh/problem"
)

// adminHost is a node with a secret file of its own, and a cluster.admins that the test can change.
type adminHost struct {
	*node
	secretFile string
	admins     atomic.Pointer[[]string]
}

// startAdminHost starts a hub, or a host that joins through the given one.
func startAdminHost(f *clusterFixture, name string, hub *adminHost) *adminHost {
	a := prepareAdminHost(f, name, hub)
	f.start(a.node)
	return a
}

func prepareAdminHost(f *clusterFixture, name string, hub *adminHost) *adminHost {
	a := &adminHost{node: &node{name: name}}
	a.secretFile, _ = f.ownSecret()
	a.admins.Store(new([]string))
	if hub != nil {
		a.join = []string{hub.addr.String()}
	}
	a.change = func(c *configs.Config) {
		c.Mesh.Hub = hub == nil
		c.Cluster.SecretFile = a.secretFile
		c.Cluster.Admins = *a.admins.Load()
	}
	return a
}

func (a *adminHost) setAdmins(admins ...*adminHost) {
	var ids []string
	for _, admin := range admins {
		ids = append(ids, admin.Status().ID.String())
	}
	a.admins.Store(&ids)
	a.ReloadNow()
}

func (a *adminHost) remove(id identity.NodeID) {
	a.t.Helper()
	if _, err := a.RemoveNode(a.t.Context(), id.String()); err != nil {
		a.t.Fatal(err)
	}
	time.Sleep(5 * time.Second)
}

func (a *adminHost) rotate(request client.RotateRequest) {
	a.t.Helper()
	if _, err := a.RotateSecret(a.t.Context(), request); err != nil {
		a.t.Fatal(err)
	}
	time.Sleep(time.Minute)
}

// finding returns the text of a problem or a note, or "" if the status has none with that code.
func (a *adminHost) finding(code problem.Code) string {
	status := a.Status()
	for _, p := range slices.Concat(status.ProblemDetails, status.Notes) {
		if p.Code == code {
			return p.Summary + "; " + p.Next
		}
	}
	return ""
}

func TestStatusNamesMembersThatIgnoreARemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
		server := startAdminHost(f, "server", nil)
		join := func(name string) *adminHost { return startAdminHost(f, name, server) }
		barn, shed, laptop, desk := join("barn"), join("shed"), join("laptop"), join("desk")
		for _, host := range []*adminHost{server, barn, shed} {
			host.setAdmins(server)
		}
		time.Sleep(15 * time.Second)

		wantNamed := func(hosts string) {
			t.Helper()
			want := "removed hosts: the removal of barn is ignored on " + hosts + ", where cluster.admins does not list this host; " +
				`add "admins: [` + server.Status().ID.String() + `]" under "cluster:" in the configuration on ` + hosts + ", or extend the existing list"
			if got := server.finding(problem.RemovalIncomplete); got != want {
				t.Fatalf("status has %q, want %q", got, want)
			}
		}

		server.remove(barn.Status().ID)
		server.rotate(client.RotateRequest{})
		wantNamed("desk, laptop")
		if keyIn(t, barn.secretFile) != 1 || keyIn(t, laptop.secretFile) != 2 {
			t.Errorf("barn has key %d and laptop key %d, want 1 and 2", keyIn(t, barn.secretFile), keyIn(t, laptop.secretFile))
		}
		f.restart(server.node)
		wantNamed("desk, laptop")

		time.Sleep(30 * time.Second)
		desk.remove(barn.Status().ID)
		time.Sleep(10 * time.Second)
		wantNamed("laptop")
		laptop.setAdmins(server)
		time.Sleep(time.Minute + time.Second)
		if got := server.finding(problem.RemovalIncomplete); got != "" {
			t.Fatalf("after fixing cluster.admins, status has %q; want no problem", got)
		}

		// The server checks that members honour removals only after a new removal, not after every rotation.
		shed.setAdmins()
		server.rotate(client.RotateRequest{})
		if got := server.finding(problem.RemovalIncomplete); got != "" {
			t.Errorf("after another rotation, status has %q; want no problem", got)
		}
	})
}

// The laptop is offline during a rotation, and ignores a removal made by a different admin. When it returns, the
// server must detect this and advise another rotation.
func TestMemberThatMissedTheCheckIsAskedLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
		server := startAdminHost(f, "server", nil)
		office, barn, laptop := startAdminHost(f, "office", server), startAdminHost(f, "barn", server), startAdminHost(f, "laptop", server)
		server.setAdmins(server, office)
		office.setAdmins(server, office)
		time.Sleep(15 * time.Second)

		office.remove(barn.Status().ID)
		laptop.crash()
		server.rotate(client.RotateRequest{})
		f.restart(server.node)
		f.start(laptop.node)
		time.Sleep(2 * time.Minute)

		got := server.finding(problem.RemovalIncomplete)
		if !strings.Contains(got, "ignored on laptop") || !strings.Contains(got, "rotate the secret again") {
			t.Errorf("status has %q, want the laptop and the advice to rotate again", got)
		}
		if _, err := server.RotateSecret(t.Context(), client.RotateRequest{}); !errors.Is(err, client.Refused) {
			t.Errorf("the next rotation returned %v, want a refusal", err)
		}

		laptop.setAdmins(server, office)
		time.Sleep(time.Minute + time.Second)
		if got := server.finding(problem.RemovalIncomplete); !strings.HasSuffix(got, "run: serialspan secret rotate") {
			t.Errorf("after the repair, status has %q, want the advice to rotate", got)
		}
		server.rotate(client.RotateRequest{})
		if got := server.finding(problem.RemovalIncomplete); got != "" {
			t.Errorf("after the rotation, status has %q; want no problem", got)
		}
	})
}

// A member without cluster.admins would pass a new secret to a host that a different admin has removed. The
// rotation is therefore refused unless it is forced.
func TestRotationAfterAnotherAdminsRemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
		server := startAdminHost(f, "server", nil)
		office, barn := startAdminHost(f, "office", server), startAdminHost(f, "barn", server)
		startAdminHost(f, "laptop", server)
		server.setAdmins(server, office)
		office.setAdmins(server, office)
		time.Sleep(15 * time.Second)
		office.remove(barn.Status().ID)

		for range 2 {
			_, err := server.RotateSecret(t.Context(), client.RotateRequest{})
			if !errors.Is(err, client.Refused) || !strings.Contains(err.Error(), "the removal of barn is ignored on laptop") {
				t.Fatalf("rotate: %v, want a refusal that names laptop", err)
			}
		}

		server.rotate(client.RotateRequest{Force: true})
		if server.Status().Key.Number != 2 || server.finding(problem.RemovalIncomplete) == "" {
			t.Errorf("after --force, key %d and problems %q; want key 2 and the same problem", server.Status().Key.Number, server.Status().Problems)
		}
	})
}

func TestStatusNamesHostsWithAnOldSecret(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
		server := startAdminHost(f, "server", nil)
		barn, stranger := prepareAdminHost(f, "barn", server), prepareAdminHost(f, "stranger", server)
		server.rotate(client.RotateRequest{})
		f.start(barn.node)
		time.Sleep(10 * time.Minute)
		want := "host barn: it tries to join from " + barn.addr.String() + ", but is refused because its secret (key 1) is outdated; "
		if got := server.finding(problem.NoteHostRefused); !strings.HasPrefix(got, want) {
			t.Fatalf("status has %q, want %q", got, want)
		}

		secret, err := identity.ReadSecretFile(server.secretFile)
		if err == nil {
			err = identity.ReplaceSecretFile(barn.secretFile, secret)
		}
		if err != nil {
			t.Fatal(err)
		}
		f.restart(barn.node)
		f.start(stranger.node)
		time.Sleep(15 * time.Second)
		if got := server.finding(problem.NoteHostRefused); !strings.HasSuffix(got, "serialspan nodes remove "+stranger.Status().ID.String()) {
			t.Fatalf("status has %q, want the advice to remove the stranger", got)
		}

		server.remove(stranger.Status().ID)
		if got := server.finding(problem.NoteHostRefused); got != "" {
			t.Errorf("after both repairs, status has %q; want no note", got)
		}
	})
}

func TestDormantSiteIsListedAndBlocksNoRotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
		server := startAdminHost(f, "server", nil)
		cabin := startAdminHost(f, "cabin", server)
		time.Sleep(15 * time.Second)
		cabin.crash()
		server.stop()

		// Mark all members as dormant, as happens after a week offline.
		if err := os.Rename(filepath.Join(server.dir, "members"), filepath.Join(server.dir, "dormant")); err != nil {
			t.Fatal(err)
		}
		f.start(server.node)
		guest := startAdminHost(f, "guest", server)
		time.Sleep(15 * time.Second)
		isOffline := func(n client.Node) bool { return n.Name == "cabin" && n.State == client.NodeDead }
		if !slices.ContainsFunc(server.Nodes(), isOffline) {
			t.Fatalf("the hub lists %+v, want cabin as offline", server.Nodes())
		}

		server.remove(guest.Status().ID)
		server.rotate(client.RotateRequest{})
		f.start(cabin.node)
		time.Sleep(time.Minute)
		if keyIn(t, cabin.secretFile) != 3 || keyIn(t, guest.secretFile) != 1 {
			t.Errorf("cabin has key %d and guest key %d, want 3 and 1", keyIn(t, cabin.secretFile), keyIn(t, guest.secretFile))
		}
	})
}
