package agent_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/meshtest"
)

// The attic previews the laptop's removal, and then removes it.
func TestPreviewMatchesRemoval(t *testing.T) {
	for name, scene := range map[string]struct {
		prepare   func(*household)
		newKey    uint32
		admitting string
	}{
		"all online":       {func(*household) {}, 2, ""},
		"one just crashed": {func(h *household) { h.edge.crash() }, 2, "edge"},
		"cut off just now": {func(h *household) { h.net.Line(h.attic.addr).Set(meshtest.Shape{Loss: 1}) }, 0, "edge server"},
		"the others have admins": {func(h *household) {
			h.server.setAdmins(h.server)
			h.edge.setAdmins(h.server)
			time.Sleep(time.Second)
		}, 0, "edge server"},
		"allowlist": {func(h *household) {
			allow := []string{h.server.Status().ID.String(), h.edge.Status().ID.String(), h.laptopID.String()}
			h.attic.alsoChange(func(c *configs.Config) { c.Cluster.Admission, c.Cluster.Allow = "allowlist", allow })
			h.restart(h.attic.node)
		}, 0, "edge server"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHousehold(t, false)
				scene.prepare(h)
				preview, err := h.attic.PreviewRemoval(t.Context(), "laptop", false)
				if err != nil || preview.Rotates != (scene.newKey != 0) || strings.Join(preview.Admitting, " ") != scene.admitting {
					t.Errorf("got %+v, %v; want a rotation to key %d, and the members %q", preview, err, scene.newKey, scene.admitting)
				}
				if h.attic.refuses(h.laptopID) {
					t.Error("the preview has removed the laptop")
				}
				h.attic.removeNode("laptop", scene.newKey)
			})
		})
	}
}

// The attic is an admin. Each scene says which admins the edge has.
func TestPreviewOnAdminNamesWhoIgnoresIt(t *testing.T) {
	for name, scene := range map[string]struct {
		hasHub    bool
		admins    func(*household) []*adminHost
		admitting string
	}{
		"the attic":          {false, func(h *household) []*adminHost { return []*adminHost{h.attic} }, ""},
		"the attic, via hub": {true, func(h *household) []*adminHost { return []*adminHost{h.attic} }, ""},
		"none":               {false, func(*household) []*adminHost { return nil }, "edge"},
		"a different one":    {false, func(h *household) []*adminHost { return []*adminHost{h.server} }, "edge"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHousehold(t, scene.hasHub)
				h.attic.setAdmins(h.attic)
				h.server.setAdmins(h.attic)
				h.edge.setAdmins(scene.admins(h)...)
				time.Sleep(time.Second)

				preview, err := h.attic.PreviewRemoval(t.Context(), "laptop", false)
				isExplained := strings.Contains(strings.Join(preview.Notes, "\n"), "cluster.admins on edge")
				if err != nil || preview.Rotates || strings.Join(preview.Admitting, " ") != scene.admitting || isExplained != (scene.admitting != "") {
					t.Errorf("got %+v, %v; want no rotation, and the members %q", preview, err, scene.admitting)
				}
				h.attic.removeNode("laptop", 0)
				time.Sleep(time.Minute)
				if refuses := h.edge.refuses(h.laptopID); refuses != (scene.admitting == "") {
					t.Errorf("the edge refuses the laptop: %t", refuses)
				}
			})
		})
	}
}
