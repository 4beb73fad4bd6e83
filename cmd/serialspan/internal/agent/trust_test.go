package agent_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/tests/wait"
)

// ownSecret creates a separate copy of the secret file. It returns its path, and a configuration change that
// selects it.
func (f *clusterFixture) ownSecret() (path string, change func(*configs.Config)) {
	f.t.Helper()
	path = filepath.Join(f.t.TempDir(), "cluster.secret")
	if err := identity.WriteSecretFile(path, f.net.Secret()); err != nil {
		f.t.Fatal(err)
	}
	return path, func(c *configs.Config) { c.Cluster.SecretFile = path }
}

func keyIn(t *testing.T, path string) uint32 {
	t.Helper()
	secret, err := identity.ReadSecretFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return secret.KeyNumber
}

// Rotating the secret during a session loses no data, and each member saves the new secret and a backup of the old
// one. A member that cannot write its secret file reports this, and keeps a copy in its state directory across
// restarts. That copy is deleted once the file can be written.
func TestRotateUnderASession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
		edgeFile, edgeChange := f.ownSecret()
		lockedFile, lockedChange := f.ownSecret()
		// A directory at the backup's path makes the write fail, even for root.
		obstacle := filepath.Join(lockedFile+identity.PreviousSuffix, "in the way")
		if err := os.MkdirAll(obstacle, 0o700); err != nil {
			t.Fatal(err)
		}

		cloud := f.start(&node{name: "cloud"})
		through := []string{cloud.addr.String()}
		f.start(&node{name: "edge", join: through, change: edgeChange})
		locked := f.start(&node{name: "locked", join: through, change: lockedChange})
		f.net.WaitFor(5*time.Second, "the stick", locked.resolves("edge-stick"))

		stream, err := locked.use(t.Context(), "edge-stick")
		if err != nil {
			t.Fatal(err)
		}
		defer stream.Close()
		sent, got := make([]byte, 100_000), make([]byte, 100_000)
		rand.Read(sent)
		go func() {
			for chunk := range chunks(sent, 100) { // takes 10 s in total
				stream.Write(chunk)
				time.Sleep(10 * time.Millisecond)
			}
		}()
		time.Sleep(time.Second)

		number, err := cloud.RotateSecret(t.Context(), client.RotateRequest{})
		if err != nil || number != 2 {
			t.Fatalf("RotateSecret returned key %d, %v; want key 2", number, err)
		}
		f.net.WaitFor(5*time.Second, "the rotation", func() bool { return cloud.Status().Key.Rotation.Phase == "done" })
		if r := cloud.Status().Key.Rotation; len(r.Has) != 2 || len(r.Missing) != 0 {
			t.Errorf("the rotation is %+v, want 2 members updated and none missing", r)
		}

		if _, err := io.ReadFull(stream, got); err != nil || !bytes.Equal(got, sent) {
			t.Errorf("the echo differs from the data that was sent (read error: %v)", err)
		}
		for _, s := range locked.Sessions() {
			if s.Resumed > 0 || s.Gaps > 0 {
				t.Errorf("session was resumed %d times with %d gaps", s.Resumed, s.Gaps)
			}
		}
		if keyIn(t, f.secret) != 2 || keyIn(t, edgeFile) != 2 || keyIn(t, edgeFile+identity.PreviousSuffix) != 1 {
			t.Error("the files do not have the new secret and the old one beside it")
		}

		spare := filepath.Join(locked.dir, "cluster.secret")
		told := func() bool {
			return strings.Contains(strings.Join(locked.Status().Problems, "\n"), "copy "+spare+" to the file's source")
		}
		if keyIn(t, lockedFile) != 1 || keyIn(t, spare) != 2 || !told() {
			t.Errorf("the problems are %q; want the unwritable file reported, and key 2 only in the state directory", locked.Status().Problems)
		}

		stream.Close()
		locked.stop()
		locked = f.start(&node{name: "locked", dir: locked.dir, addr: locked.addr, join: through, change: lockedChange})
		if locked.Status().Key.Number != 2 || !told() {
			t.Errorf("after a restart: key %d and problems %q; want key 2 and the unwritable file reported", locked.Status().Key.Number, locked.Status().Problems)
		}

		if err := os.RemoveAll(lockedFile + identity.PreviousSuffix); err != nil {
			t.Fatal(err)
		}
		wait.InVirtualTime(t, time.Minute, "the file to be written", func() bool { return keyIn(t, lockedFile) == 2 && !told() })
		if _, err := os.Stat(spare); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("stat the temporary copy of the secret: got %v, want it deleted", err)
		}
	})
}

// Removing either the consumer or the owner ends their session, with an error that gives the reason. The removed
// host's devices disappear.
func TestRemoveEndsSessions(t *testing.T) {
	for _, who := range []string{"consumer", "edge"} {
		t.Run(who, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
				var admin, lost identity.NodeID
				rules := func(c *configs.Config) {
					if !admin.IsZero() {
						c.Cluster.Admins = []string{admin.String()}
					}
				}
				cloud := f.start(&node{name: "cloud"})
				through := []string{cloud.addr.String()}
				admin = cloud.Status().ID
				cloud.stop()
				nodes := map[string]*node{
					"edge":     f.start(&node{name: "edge", join: through, change: rules}),
					"consumer": f.start(&node{name: "consumer", join: through, change: rules}),
				}
				lost = nodes[who].Status().ID
				cloud = f.start(&node{name: "cloud", dir: cloud.dir, addr: cloud.addr, change: func(c *configs.Config) {
					rules(c)
					c.Cluster.Nodes = map[string]string{"friend": lost.String()}
				}})

				f.net.WaitFor(5*time.Second, "the stick", nodes["consumer"].resolves("edge-stick"))
				stream, err := nodes["consumer"].use(t.Context(), "edge-stick")
				if err != nil {
					t.Fatal(err)
				}
				defer stream.Close()
				f.net.WaitFor(5*time.Second, "all", func() bool { return cloud.Status().Members == 3 })

				removal, err := cloud.RemoveNode(t.Context(), "friend")
				if err != nil {
					t.Fatal(err)
				}
				if removal.ID != lost || removal.Node != who {
					t.Fatalf("removed %s (%v), want %s (%v)", removal.Node, removal.ID, who, lost)
				}
				if !removal.Everywhere || !removal.RotateSecret {
					t.Fatalf("the removal is %+v, want Everywhere and RotateSecret set", removal)
				}
				if text := strings.Join(removal.Notes, "\n"); !strings.Contains(text, "secret rotate") || !strings.Contains(text, "cluster.nodes.friend") {
					t.Errorf("the notes are %q, want advice about the secret and the alias", text)
				}

				began := time.Now()
				for {
					if _, err = stream.Read(make([]byte, 100)); err != nil {
						break
					}
				}
				if took := time.Since(began); took > 2*time.Second || !strings.Contains(err.Error(), "host was removed from the cluster") {
					t.Errorf("the session ended after %v with %v, want a removal error within 2s", took, err)
				}

				f.net.WaitFor(5*time.Second, "it to be out", func() bool { return cloud.Status().Members == 2 })
				if who == "edge" && (len(cloud.Devices()) > 0 || len(nodes["consumer"].Devices()) > 0) {
					t.Error("the removed host's devices are still listed")
				}
				shown := 0
				for _, n := range nodes[map[string]string{"edge": "consumer", "consumer": "edge"}[who]].Nodes() {
					if n.ID == lost && n.State == client.NodeRemoved && n.RemovedBy == "cloud" && n.Name == who {
						shown++
					}
				}
				if shown != 1 {
					t.Errorf("shown as removed %d times, want once", shown)
				}

				if text := strings.Join(cloud.Status().Problems, "\n"); !strings.Contains(text, "cluster.nodes.friend: refers to the removed host") {
					t.Errorf("status does not name the alias: %q", text)
				}
				if text := strings.Join(nodes[who].Status().Problems, "\n"); !strings.Contains(text, "removed from the cluster") {
					time.Sleep(time.Minute)
					if text = strings.Join(nodes[who].Status().Problems, "\n"); !strings.Contains(text, "removed from the cluster") {
						t.Errorf("the removed host does not report its removal: %q", text)
					}
				}
			})
		})
	}
}

// After a reinstall, two members have the same name. Removal by that name is refused, even right after the agent
// has started. Once the old member is removed, the name refers to the new one, which is also listed first.
func TestRemoveNeedsOneMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
		server := f.start(&node{name: "server"})
		through := []string{server.addr.String()}
		sheds := []*node{f.start(&node{name: "shed", join: through}), f.start(&node{name: "shed", join: through})}
		slices.SortFunc(sheds, func(a, b *node) int { return a.Status().ID.Compare(b.Status().ID) })
		dead, living := sheds[0].Status().ID, sheds[1].Status().ID
		time.Sleep(5 * time.Second)
		sheds[0].crash()
		time.Sleep(time.Minute)
		f.restart(server)

		if _, err := server.RemoveNode(t.Context(), "shed"); !errors.Is(err, client.Ambiguous) || !strings.Contains(err.Error(), dead.String()+" (offline)") {
			t.Fatalf("remove by name: got %v, want Ambiguous with the offline member's NodeID", err)
		}
		for _, word := range []string{"shed", living.Short()} {
			if pong, err := server.Ping(t.Context(), word); err != nil || pong.ID != living {
				t.Errorf("ping %s: got %v, %v; want %v", word, pong.ID, err, living)
			}
		}

		if removal, err := server.RemoveNode(t.Context(), dead.Short()); err != nil || removal.ID != dead {
			t.Fatalf("remove by short ID: got %+v, %v; want %v", removal, err, dead)
		}
		time.Sleep(time.Second)
		first := server.Nodes()[slices.IndexFunc(server.Nodes(), func(n client.Node) bool { return n.Name == "shed" })]
		if removal, err := server.RemoveNode(t.Context(), "shed"); err != nil || removal.ID != living || first.ID != living {
			t.Errorf("remove by name: got %+v, %v, with %v listed first; want %v for both", removal, err, first.ID, living)
		}
	})
}
