package agent_test

import (
	"fmt"
	"log/slog"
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

// allowlistHost is a host with a cluster.allow that the test can change.
type allowlistHost struct {
	*adminHost
	allowed atomic.Pointer[[]string]
	logged  logBuffer
}

// startAllowlistHost starts a hub that admits nobody, or a site that admits only the given hub.
func startAllowlistHost(f *clusterFixture, name string, hub *adminHost) *allowlistHost {
	h := &allowlistHost{adminHost: prepareAdminHost(f, name, hub)}
	h.log = slog.New(slog.NewTextHandler(&h.logged, nil))
	h.allowed.Store(new([]string))
	always := identity.NodeID{1} // the list must not be empty
	if hub != nil {
		always = hub.Status().ID
	}
	change := h.change
	h.change = func(c *configs.Config) {
		change(c)
		c.Cluster.Admission = "allowlist"
		c.Cluster.Allow = append([]string{always.String()}, *h.allowed.Load()...)
	}
	f.start(h.node)
	return h
}

// allow replaces the hosts that the test has added to cluster.allow.
func (h *allowlistHost) allow(hosts ...*adminHost) {
	var ids []string
	for _, host := range hosts {
		ids = append(ids, host.Status().ID.String())
	}
	h.allowed.Store(&ids)
	h.ReloadNow()
}

// wantRefusedNotes checks that the status has a note on each of the hosts, and on no other refused host.
func (h *allowlistHost) wantRefusedNotes(when string, hosts ...*adminHost) {
	h.t.Helper()
	notes := h.refusedNotes()
	isMissing := func(host *adminHost) bool {
		return !slices.ContainsFunc(notes, func(note string) bool { return strings.Contains(note, host.Status().ID.String()) })
	}
	if len(notes) != len(hosts) || slices.ContainsFunc(hosts, isMissing) {
		h.t.Fatalf("%s, %s has the notes %q, want one for each of %d hosts", when, h.name, notes, len(hosts))
	}
}

func (h *allowlistHost) refusedNotes() (notes []string) {
	for _, note := range h.Status().Notes {
		if note.Code == problem.NoteHostRefused {
			notes = append(notes, note.Summary+"; "+note.Next)
		}
	}
	return notes
}

func TestHubNotesUnlistedHosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
		server := startAllowlistHost(f, "server", nil)
		join := func(name string) *adminHost { return startAdminHost(f, name, server.adminHost) }
		edge := join("edge")
		time.Sleep(5 * time.Second)

		id := edge.Status().ID
		want := fmt.Sprintf(`host %[1]s: it tries to join from %[2]s under the unverified name "edge", but is not in cluster.allow; `+
			`anybody with the cluster secret can claim that name, so check that "serialspan status" on your own host shows the same NodeID, `+
			"and only then add %[1]s to cluster.allow here", id, edge.addr)
		if got := server.finding(problem.NoteHostRefused); got != want {
			t.Errorf("the hub's status has %q, want %q", got, want)
		}
		want = fmt.Sprintf("join: refused by %s: this host is not admitted; add its NodeID, %s, to cluster.allow on that member", server.addr, id)
		if got := edge.finding(problem.JoinFailed); got != want {
			t.Errorf("the refused host's status has %q, want %q", got, want)
		}

		namesake, visitor := join("edge"), join("visitor")
		time.Sleep(5 * time.Second)
		server.wantRefusedNotes("with two hosts of one name", edge, namesake, visitor)
		visitor.stop()
		time.Sleep(6 * time.Minute) // the others now retry at their slowest rate
		server.wantRefusedNotes("after a host has stopped trying", edge, namesake)

		server.allow(edge)
		server.wantRefusedNotes("after a host is listed", namesake)
		time.Sleep(45 * time.Second)
		server.roundTrip(t, "edge-stick")

		server.remove(namesake.Status().ID)
		server.wantRefusedNotes("after a removal")
		time.Sleep(time.Minute)
		server.wantRefusedNotes("after the removed host has tried again")
	})
}

func TestUnlistedHostsCannotHideAListedOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
		server := startAllowlistHost(f, "server", nil)
		barn := prepareAdminHost(f, "barn", server.adminHost)
		for range 9 {
			startAdminHost(f, "copy", server.adminHost)
		}
		server.rotate(client.RotateRequest{})
		f.start(barn.node)
		server.allow(barn)
		time.Sleep(15 * time.Second)

		notes := server.refusedNotes()
		if len(notes) != 8 || !strings.HasPrefix(notes[0], "host barn: ") || !strings.Contains(notes[0], "outdated") {
			t.Errorf("status has the notes %q, want eight, with barn's outdated secret first", notes)
		}
	})
}

// Sites that admit only their hub refuse each other whenever they meet. Their status must not list those refusals.
func TestSiteDoesNotNoteUnlistedHosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
		server := startAllowlistHost(f, "server", nil)
		shed := startAllowlistHost(f, "shed", server.adminHost)
		server.allow(shed.adminHost)
		neighbour := startAdminHost(f, "neighbour", shed.adminHost)
		time.Sleep(15 * time.Second)

		if got := neighbour.finding(problem.JoinFailed); !strings.Contains(got, "not admitted") {
			t.Fatalf("the neighbour's status has %q, want a refusal", got)
		}
		shed.wantRefusedNotes("after it has refused its neighbour")
	})
}

// A host that was approved without a restart is not in the list with which the agent started.
func TestDelistedHostNeedsRestartOrRemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
		server := startAllowlistHost(f, "server", nil)
		shed, barn := startAdminHost(f, "shed", server.adminHost), startAdminHost(f, "barn", server.adminHost)
		wantRestart := func(when string, want bool) {
			t.Helper()
			time.Sleep(10 * time.Second)
			if got := server.finding(problem.ConfigRestart); (got != "") != want {
				t.Errorf("%s, status has %q; want a request to restart: %t", when, got, want)
			}
			before := server.logged.String()
			server.ReloadNow()
			if got := strings.TrimPrefix(server.logged.String(), before); strings.Contains(got, "restart the agent to apply cluster.allow") != want {
				t.Errorf("%s, a reload logs %q; want a request to restart: %t", when, got, want)
			}
		}

		server.allow(shed, barn, server.adminHost)
		wantRestart("after hosts are listed", false)
		server.allow(barn, shed)
		wantRestart("after the list is reordered, and loses the hub itself", false)
		server.allow(barn)
		wantRestart("after a member is deleted from the list", true)
		server.allow(barn, shed)
		wantRestart("after it is listed again", false)

		absent := startAdminHost(f, "absent", server.adminHost)
		absent.stop()
		server.allow(barn, shed, absent)
		server.allow(barn, shed)
		wantRestart("after a host that has never joined is listed and deleted", false)

		job := prepareAdminHost(f, "job", server.adminHost)
		change := job.change
		job.change = func(c *configs.Config) {
			change(c)
			c.Node.Ephemeral = true
		}
		f.start(job.node)
		server.allow(barn, shed, job)
		wantRestart("after a job is listed", false)
		server.allow(barn, shed)
		wantRestart("after a running job is deleted from the list", true)
		job.stop()
		time.Sleep(time.Minute)
		wantRestart("after that job has ended", false)

		f.restart(server.node)
		server.remove(shed.Status().ID)
		server.allow(barn)
		wantRestart("after a removed host is deleted from the list", false)
		server.allow()
		f.restart(server.node)
		wantRestart("after a restart", false)
	})
}
