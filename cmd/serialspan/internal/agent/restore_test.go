package agent_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/scope"
	"github.com/serialspan/serialspan/tests/wait"
)

const oldSystem, newSystem = "old system", "new system"

// backedUp starts shed with a stick, and server, which opens it once. It also returns backup, a stopped node with
// a copy of shed's state directory, a new machine ID and the board boardAfter.
func backedUp(f *clusterFixture, boardBefore, boardAfter string) (shed, server, backup *node) {
	server = f.start(&node{name: "server"})
	shed = radio().node("shed", []string{server.addr.String()})
	shed.root, shed.machineID = onBoard(boardBefore), oldSystem
	for range 3 { // so that its boot counter is ahead of a new identity's
		f.start(shed).stop()
	}
	f.start(shed)
	f.net.WaitFor(5*time.Second, "the stick", server.resolves("stick"))
	server.opens(f.t, "stick")
	backup = f.cloneOf(shed, radio(), boardAfter)
	backup.machineID = newSystem
	return shed, server, backup
}

func (f *clusterFixture) restart(n *node) { n.stop(); f.start(n) }

// waitForNoProblem waits until the status of each node is clean.
func (f *clusterFixture) waitForNoProblem(nodes ...*node) {
	f.t.Helper()
	for _, n := range nodes {
		for began := time.Now(); len(n.Status().Problems) > 0; time.Sleep(time.Second) {
			if time.Since(began) > time.Minute {
				f.t.Fatalf("%s still reports %q after a minute, want no problems", n.name, n.Status().Problems)
			}
		}
	}
}

// wantKept checks that identity.Load, which version 0.3.0 calls at startup, keeps the node's identity under the
// new machine ID.
func wantKept(t *testing.T, n *node, want identity.NodeID) {
	t.Helper()
	if id, origin, err := identity.Load(n.dir, newSystem); err != nil || origin != identity.Kept || id.ID() != want {
		t.Errorf("Load gives %v, origin %v, %v; want %v", id, origin, err, want)
	}
}

func TestBackupOnTheSameBoard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
		shed, server, restored := backedUp(f, firstBoard, firstBoard)
		id := shed.Status().ID
		f.restart(shed) // make the backup older than the failed disk
		shed.crash()
		time.Sleep(time.Minute)

		f.start(restored)
		f.net.WaitFor(10*time.Second, "the stick", server.resolves("stick"))
		server.opens(t, "stick")
		f.waitForNoProblem(server, restored)
		wantKept(t, restored, id)

		// A clone of the restored disk must still get its own identity.
		clone := f.cloneOf(restored, radio(), secondBoard)
		clone.machineID = "third system"
		if f.start(clone).Status().ID == id {
			t.Error("the clone has the original's identity")
		}
	})
}

// A backup that is restored on different or unknown hardware gets its old identity back only when the operator
// accepts the board. That option survives a restart.
func TestBackupOnAnotherBoard(t *testing.T) {
	for what, boards := range map[string][2]string{
		"another board": {firstBoard, secondBoard}, "unknown now": {firstBoard, ""}, "unknown before": {"", firstBoard}, "never known": {},
	} {
		if !scope.HasCase(t, what == "another board") {
			continue
		}
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
				shed, server, restored := backedUp(f, boards[0], boards[1])
				id := shed.Status().ID
				shed.crash()
				time.Sleep(time.Minute)

				standIn := f.start(restored).Status().ID
				for range 2 {
					time.Sleep(15 * time.Second)
					if now := restored.Status(); now.ID == id || now.ID != standIn || !restored.reports("serialspan accept --board", "nodes remove "+standIn.String())() {
						t.Fatalf("the restored host is %v and reports %q; want the temporary identity %v and advice to accept the board", now.ID, now.Problems, standIn)
					}
					wantActions(t, restored, problem.Action{Kind: "accept-board"})
					wantActions(t, server, problem.Action{Kind: "accept", Name: "stick@" + standIn.String()}, problem.Action{Kind: "remove-node", Node: id.String()})
					removal := "serialspan nodes remove " + id.String()
					if all := fmt.Sprint(restored.Status().ProblemDetails); strings.Contains(all, removal) {
						t.Errorf("the restored host advises removing its old identity: %s", all)
					}
					if !server.reports("run there: serialspan accept --board, or else", removal)() {
						t.Errorf("the server reports %q, want advice to accept the board or remove the host", server.Status().Problems)
					}
					f.restart(restored)
				}

				for range 2 { // the command may be repeated if the restart fails
					if stoodIn, err := restored.TakeIdentityBack(t.Context()); err != nil || stoodIn != standIn || !restored.reports("restart the agent")() {
						t.Fatalf("TakeIdentityBack returned %v, %v, with the problems %q; want %v and advice to restart", stoodIn, err, restored.Status().Problems, standIn)
					}
				}
				f.restart(restored)
				f.net.WaitFor(10*time.Second, "the stick", server.resolves("stick"))
				server.opens(t, "stick")
				wantKept(t, restored, id)

				wait.InVirtualTime(t, time.Minute, "the advice", server.reports("serialspan nodes remove "+standIn.String()))
				for _, n := range []*node{restored, server} {
					if _, err := n.RemoveNode(t.Context(), standIn.Short()); err != nil {
						t.Fatalf("remove on %s: %v", n.name, err)
					}
				}
				f.waitForNoProblem(server, restored)
				if stoodIn, err := restored.TakeIdentityBack(t.Context()); err != nil || !stoodIn.IsZero() {
					t.Errorf("TakeIdentityBack after the restore returned %v, %v; want no effect", stoodIn, err)
				}
			})
		})
	}
}

func TestBackupOnAnotherBoardAtFullSize(t *testing.T) { TestBackupOnAnotherBoard(t) }

// In each case, the clone is meant to keep its new identity. After a restart, it must neither offer nor restore
// the old one.
func TestCopyStaysAMemberOfItsOwn(t *testing.T) {
	for what, decide := range map[string]func(f *clusterFixture, shed, server, clone *node) error{
		"the original runs": func(f *clusterFixture, _, _, clone *node) error {
			if _, err := clone.TakeIdentityBack(f.t.Context()); !errors.Is(err, client.Refused) {
				f.t.Errorf("TakeIdentityBack while the original runs: got %v, want Refused", err)
			}
			return nil
		},
		"the original is removed": func(f *clusterFixture, shed, server, _ *node) error {
			_, err := server.RemoveNode(f.t.Context(), shed.Status().ID.String())
			return err
		},
		"the file is deleted": func(_ *clusterFixture, _, _, clone *node) error {
			return os.Remove(filepath.Join(clone.dir, "identity.from-another-machine"))
		},
		"it is separated": func(_ *clusterFixture, _, _, clone *node) error {
			_, err := clone.Separate(client.SeparateRequest{Force: true})
			return err
		},
	} {
		if !scope.HasCase(t, what == "the original runs") {
			continue
		}
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
				shed, server, clone := backedUp(f, firstBoard, secondBoard)
				if what != "the original runs" {
					shed.stop()
				}
				if err := decide(f, shed, server, f.start(clone)); err != nil {
					t.Fatal(err)
				}

				time.Sleep(15 * time.Second)
				shed.stop()
				f.restart(clone)
				time.Sleep(15 * time.Second)
				if stoodIn, err := clone.TakeIdentityBack(t.Context()); err != nil || !stoodIn.IsZero() || clone.reports("to become member")() {
					t.Errorf("TakeIdentityBack returned %v, %v, with the problems %q; want no effect and no such advice", stoodIn, err, clone.Status().Problems)
				}
			})
		})
	}
}

func TestCopyStaysAMemberOfItsOwnAtFullSize(t *testing.T) { TestCopyStaysAMemberOfItsOwn(t) }
