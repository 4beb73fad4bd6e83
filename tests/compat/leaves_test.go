package compat

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestPromiseLeaves runs a leaf and an ordinary site of each version, under a hub of either version. While one
// leaf is off, a spare of the other version replaces the hub, removes a site, and rotates the secret.
func TestPromiseLeaves(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	releases.WithPrograms(t, func(t *testing.T, before, now string) {
		t.Run("as the hub", func(t *testing.T) {
			t.Parallel()
			testLeaves(t, before, before, now)
		})
		t.Run("as the spare", func(t *testing.T) {
			t.Parallel()
			testLeaves(t, before, now, before)
		})
	})
}

func testLeaves(t *testing.T, released, hubProgram, spareProgram string) {
	c := newLeafCluster(t, released)
	hub := c.startHub(hubProgram, "hub")
	now, asLeaf := lab.Program(t), lab.Settings{"leaf": true}
	oldSite, newSite := c.startSite(released, "old", lab.Settings{}), c.startSite(now, "new", lab.Settings{})
	leaf, offLeaf := c.startSite(spareProgram, "leaf", asLeaf), c.startSite(hubProgram, "off", asLeaf)

	exchange := traffic.UseNewDevice(t, oldSite, leaf)
	traffic.UseNewDevice(t, newSite, offLeaf)
	traffic.UseNewDevice(t, newSite, oldSite)
	if out, err := leaf.Run("resolve", "old-device"); err == nil || !strings.Contains(out+err.Error(), "mesh.leaf") {
		t.Errorf("resolve on a leaf: got %q, %v; want an error that names mesh.leaf", out, err)
	}

	hub.Stop()
	hub.Start()
	exchange()

	offLeaf.Stop()
	hub.Kill()
	spare := c.startHub(spareProgram, "spare")
	for _, site := range []*lab.Agent{oldSite, newSite, leaf} {
		observe.WaitMember(t, spare, site, "be online", func(n client.Node) bool { return n.State == client.NodeAlive })
	}
	spare.MustRun("nodes", "remove", "--yes", "new")
	newSite.Stop()
	spare.MustRun("secret", "rotate", "--force")

	// The spare has never met the leaf that is off, so that leaf needs the new secret from a person.
	for _, site := range []*lab.Agent{leaf, oldSite} {
		c.awaitKey(site, 2)
		observe.WaitMember(t, site, newSite, "be removed", func(n client.Node) bool { return n.State == client.NodeRemoved })
	}
	c.copySecret(c.secretOf("spare"), "off")
	offLeaf.Start()
	spare.WaitDevice("off-device")
	observe.WaitMember(t, offLeaf, newSite, "be removed", func(n client.Node) bool { return n.State == client.NodeRemoved })

	// Now that it has, the leaf follows by itself.
	offLeaf.Stop()
	spare.MustRun("secret", "rotate", "--force")
	offLeaf.Start()
	c.awaitKey(offLeaf, 3)
	spare.WaitDevice("off-device")

	observe.WaitMember(t, leaf, offLeaf, "be unknown", func(n client.Node) bool { return n.State == "" })
}

// leafCluster has a hub and a spare at one address, which are both admins. Each agent has its own secret file.
type leafCluster struct {
	t       *testing.T
	network *lab.Network
	server  *lab.Host
	dir     string
	secret  string
	admins  []string
	sites   byte
}

func newLeafCluster(t *testing.T, released string) *leafCluster {
	c := &leafCluster{t: t, network: lab.NewNetwork(t), dir: t.TempDir(), secret: lab.NewSecretBy(t, released)}
	c.server = c.network.AddHostAt(t, "server", netip.MustParseAddr("203.0.113.2"))
	for _, name := range []string{"hub", "spare"} {
		text, err := exec.CommandContext(t.Context(), released, "identity", "new").Output()
		if err == nil {
			err = os.WriteFile(filepath.Join(c.dir, name+".identity"), text, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		id, err := identity.Parse(string(text))
		if err != nil {
			t.Fatal(err)
		}
		c.admins = append(c.admins, id.ID().String())
	}
	return c
}

func (c *leafCluster) secretOf(name string) string { return filepath.Join(c.dir, name+".secret") }

func (c *leafCluster) copySecret(from, name string) (path string) {
	c.t.Helper()
	text, err := os.ReadFile(from)
	if err == nil {
		err = os.WriteFile(c.secretOf(name), text, 0o600)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return c.secretOf(name)
}

func (c *leafCluster) startHub(program, name string) *lab.Agent {
	return lab.StartAgentBy(c.t, program, c.server, name, c.copySecret(c.secret, name), lab.Settings{
		"node": lab.Settings{"identity_file": filepath.Join(c.dir, name+".identity")},
		"mesh": lab.Settings{"hub": true}, "cluster": lab.Settings{"admins": c.admins},
	})
}

func (c *leafCluster) startSite(program, name string, mesh lab.Settings) *lab.Agent {
	c.sites++
	host := c.network.AddSiteAt(c.t, name, lab.Symmetric, netip.AddrFrom4([4]byte{198, 18, c.sites, 2}))
	return lab.StartAgentBy(c.t, program, host, name, c.copySecret(c.secret, name), lab.Settings{
		"mesh": mesh, "cluster": lab.Settings{"join": []string{c.server.Addr.String()}, "admins": c.admins},
	})
}

func (c *leafCluster) awaitKey(a *lab.Agent, number uint32) {
	c.t.Helper()
	waitKeyIn(c.t, c.secretOf(a.Name), number)
}

// waitKeyIn waits until a secret file has the key with the given number.
func waitKeyIn(t *testing.T, path string, number uint32) {
	t.Helper()
	wait.For(t, fmt.Sprintf("%s to have key %d", filepath.Base(path), number), func() error {
		secret, err := identity.ReadSecretFile(path)
		if err == nil && secret.KeyNumber != number {
			err = fmt.Errorf("it has key %d", secret.KeyNumber)
		}
		return err
	})
}
