package agent_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/scope"
	"github.com/serialspan/serialspan/tests/wait"
)

// The attic has rotated before, so the members apply its removal without a new secret. The laptop could still return under
// a new identity.
func TestRemovalThatCouldNotRotateMustBeRepeated(t *testing.T) {
	for name, finish := range map[string]func(*household){
		"repeated here":      func(h *household) { h.attic.removeNode(h.laptopID.String(), 3) },
		"repeated elsewhere": func(h *household) { h.server.removeNode(h.laptopID.String(), 3) },
		"rotated here":       func(h *household) { h.attic.rotate(client.RotateRequest{}) },
		"secret kept":        func(h *household) { h.attic.removeKeepingSecret(h.laptopID.String()) },
	} {
		if !scope.HasCase(t, name == "repeated here") {
			continue
		}
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHousehold(t, false)
				h.attic.rotate(client.RotateRequest{})
				link := h.net.Line(h.attic.addr)
				link.Set(meshtest.Shape{Loss: 1})
				time.Sleep(2 * time.Minute)
				h.attic.removeNode("laptop", 0)
				wantText(t, h.attic.finding(problem.RemovalIncomplete), "could not rotate", "here once it does")

				link.Set(meshtest.Shape{})
				h.restart(h.attic.node)
				h.awaitRefusal(h.laptopID, h.server, h.edge)
				time.Sleep(time.Minute)
				wantText(t, h.attic.finding(problem.RemovalIncomplete), "can rotate now", "serialspan nodes remove "+h.laptopID.String())

				finish(h)
				h.waitForNoProblem(h.attic.node, h.server.node, h.edge.node)
			})
		})
	}
}

func TestRemovalThatCouldNotRotateMustBeRepeatedAtFullSize(t *testing.T) {
	TestRemovalThatCouldNotRotateMustBeRepeated(t)
}

func TestOrdinaryRemovalIsNotAskedFor(t *testing.T) {
	for name, remove := range map[string]func(*household){
		"it rotates": func(h *household) { h.attic.removeNode("laptop", 2) },
		"its rotation waits for a silent member": func(h *household) {
			h.edge.crash()
			h.attic.removeNode("laptop", 2)
		},
		"the secret is kept": func(h *household) { h.attic.removeKeepingSecret("laptop") },
		"allowlist": func(h *household) {
			allow := []string{h.server.Status().ID.String(), h.edge.Status().ID.String(), h.laptopID.String()}
			h.attic.alsoChange(func(c *configs.Config) { c.Cluster.Admission, c.Cluster.Allow = "allowlist", allow })
			h.restart(h.attic.node)
			h.attic.removeNode("laptop", 0)
		},
	} {
		if !scope.HasCase(t, name == "it rotates") {
			continue
		}
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHousehold(t, false)
				remove(h)
				for range 40 {
					if got := h.attic.finding(problem.RemovalIncomplete); strings.Contains(got, "could not rotate") {
						t.Fatalf("status reports %q, want no request to repeat the removal", got)
					}
					time.Sleep(time.Second)
				}
			})
		})
	}
}

func TestOrdinaryRemovalIsNotAskedForAtFullSize(t *testing.T) {
	TestOrdinaryRemovalIsNotAskedFor(t)
}

// No host is a hub, and none lists the edge any more.
func TestRemovalNamesADormantMemberAndStrandsNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
		server := prepareAdminHost(f, "server", nil)
		server.alsoChange(func(c *configs.Config) { c.Mesh.Hub = false })
		f.start(server.node)
		edge := startAdminHost(f, "edge", server)
		id := edge.Status().ID.String()
		time.Sleep(15 * time.Second)
		edge.stop()
		server.stop()
		if err := os.Rename(filepath.Join(server.dir, "members"), filepath.Join(server.dir, "dormant")); err != nil { // as after a week
			t.Fatal(err)
		}
		f.start(server.node)
		startAdminHost(f, "laptop", server)
		time.Sleep(15 * time.Second)
		if nodes := server.Nodes(); len(nodes) != 2 {
			t.Errorf("the server lists %+v, want only itself and the laptop", nodes)
		}

		if preview, err := server.PreviewRemoval(t.Context(), "laptop", false); err != nil || !preview.Rotates || strings.Join(preview.Admitting, " ") != "edge" {
			t.Errorf("the preview is %+v, %v; want a rotation, and the edge", preview, err)
		}
		wantText(t, server.removeNode("laptop", 2), "edge has been offline for over a week", "serialspan nodes remove "+id)
		f.start(edge.node)
		wait.InVirtualTime(t, time.Minute, "the edge to get key 2", func() bool { return edge.Status().Key.Number == 2 })
	})
}
