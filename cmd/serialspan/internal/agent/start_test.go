package agent_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/meshtest"
)

// A local device resolves even if the request arrives while the agent is still discovering its ports.
func TestOpenBeforePortsAreListed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		edge := newClusterFixture(t, meshtest.Link{}).start(&node{name: "edge", discover: func() ([]profile.Candidate, error) {
			time.Sleep(300 * time.Millisecond)
			return nil, nil
		}})
		if target, err := edge.Uses().Resolve(t.Context(), "edge-stick"); err != nil || target.Device != "edge-stick" {
			t.Errorf("Resolve returned %+v, %v; want edge-stick", target, err)
		}
	})
}

// attachLock configures an attachment for the device "lock". Its socket is in a nonexistent directory, because a
// real listener would block virtual time.
func attachLock(c *configs.Config) {
	c.Attachments = []client.AttachmentSpec{{Device: "lock", Unix: client.File{Link: "/nowhere/lock"}}}
}

// missingProblems returns a node's problems that concern missing devices or members.
func missingProblems(n *node) []string {
	return slices.DeleteFunc(withHidden(n.Status()), func(p string) bool {
		return !hasProblem([]string{p}, `"lock"|^host `) || strings.HasPrefix(p, "attachments[")
	})
}

// wantNothingMissing fails the test if the node reports a missing device or member at any time during span.
func wantNothingMissing(t *testing.T, n *node, span time.Duration) {
	t.Helper()
	for began := time.Now(); time.Since(began) < span; time.Sleep(10 * time.Millisecond) {
		if all := missingProblems(n); len(all) > 0 {
			t.Fatalf("the problems after %v are %q, want none", time.Since(began), all)
		}
	}
}

// While an agent with an attachment restarts, it never reports the attachment's device as missing.
func TestRestartReportsNoMissingDevice(t *testing.T) {
	for name, relayed := range map[string]bool{"direct": false, "relayed": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFaultFixture(t, rand.New(rand.NewPCG(1, 1)), relayed)
				f.desk.stop()
				f.desk.change = attachLock
				f.start(f.desk)
				if !f.desk.Status().Starting {
					t.Error("the status does not show that the agent is starting")
				}
				wantNothingMissing(t, f.desk, time.Second)
				if !f.desk.resolves("lock")() || f.desk.Status().Starting {
					t.Error("the lock is not found, or the start is not over")
				}
			})
		})
	}
}

// A restarted owner delays its response to an open until it has discovered its ports.
func TestOwnerAnswersAfterListingItsPorts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFaultFixture(t, rand.New(rand.NewPCG(1, 1)), false)
		f.shed.crash()
		f.shed.discover = func() ([]profile.Candidate, error) {
			time.Sleep(2 * time.Second)
			return f.stick.discover()
		}
		f.start(f.shed)
		if _, err := f.desk.use(t.Context(), "lock"); err != nil {
			t.Error(err)
		}
	})
}

// On a newly started agent, commands wait until the device or member that they name is known.
func TestCommandsWaitForMembers(t *testing.T) {
	for name, command := range map[string]func(context.Context, *node) error{
		"ping":   func(ctx context.Context, n *node) error { _, err := n.Ping(ctx, "shed"); return err },
		"report": func(ctx context.Context, n *node) error { _, err := n.Report(ctx, "lock"); return err },
		"signal": func(ctx context.Context, n *node) error {
			if _, err := n.Signal(ctx, "lock", []string{"dtr=on"}); !errors.Is(err, client.Unsupported) { // this error comes from the owner, so the request reached it
				return fmt.Errorf("signal returned %v, want Unsupported", err)
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFaultFixture(t, rand.New(rand.NewPCG(1, 1)), false)

				began := time.Now()
				if err := command(t.Context(), f.start(&node{name: "new", join: f.desk.join})); err != nil || time.Since(began) > time.Second {
					t.Errorf("the command returned %v after %v, want success within 1s", err, time.Since(began))
				}
			})
		})
	}
}

// A missing device is reported soon after startup, but not before the agent has had time to hear from the other
// members.
func TestMissingDeviceBecomesAProblem(t *testing.T) {
	restarted := func(f *faultFixture) *node { f.desk.stop(); return f.desk }
	for name, row := range map[string]struct {
		prepare     func(*faultFixture) *node
		least, most time.Duration
	}{
		"alone":       {func(*faultFixture) *node { return &node{name: "new"} }, 0, 100 * time.Millisecond},
		"silent seed": {func(f *faultFixture) *node { return &node{name: "new", join: []string{f.net.Addr().String()}} }, 4 * time.Second, 7 * time.Second},
		"all members answer": {func(f *faultFixture) *node {
			f.restartShed(func(r *configs.Rule) { r.Name = "door" })
			time.Sleep(time.Second)
			return restarted(f)
		}, time.Second, 3 * time.Second},
		"one member is off": {func(f *faultFixture) *node {
			f.shed.crash()
			f.desk.stop()
			f.cloud.stop()
			f.start(f.cloud) // the restart clears its registry
			return f.desk
		}, time.Second, 5 * time.Second},
		"all members are off": {func(f *faultFixture) *node {
			f.shed.stop()
			f.cloud.stop()
			return restarted(f)
		}, 4 * time.Second, cluster.StartLimit + 100*time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFaultFixture(t, rand.New(rand.NewPCG(1, 1)), true)
				n := row.prepare(f)
				n.change = attachLock
				f.start(n)

				began := time.Now()
				for len(missingProblems(n)) == 0 && time.Since(began) <= row.most {
					time.Sleep(100 * time.Millisecond)
				}
				took := time.Since(began)
				t.Logf("after %v", took)
				if all := missingProblems(n); took < row.least || took > row.most || !hasProblem(all, `no device named "lock".*serialspan detach`) {
					t.Errorf("the problems are %q; want the lock after %v to %v", all, row.least, row.most)
				}
			})
		})
	}
}

// A device with a running session is not missing, even if the registry never gets it.
func TestUsedDeviceIsNeverMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFaultFixture(t, rand.New(rand.NewPCG(1, 1)), false)
		f.desk.stop()
		f.desk.change = attachLock
		f.start(f.desk)
		program := f.run(f.desk, 1000, programStyles[0], session.TakeNormal)
		time.Sleep(cluster.StartLimit + time.Second)
		f.desk.ForgetDevicesOf(f.shed.Status().ID)
		if _, err := f.desk.Resolve("lock"); err == nil || !strings.Contains(err.Error(), "a session is active") {
			t.Errorf("Resolve returned %v, want an error that mentions the active session", err)
		}
		if all := missingProblems(f.desk); len(all) > 0 || program.silence() > time.Second {
			t.Errorf("the last data arrived %v ago and the problems are %q; want at most 1s and none", program.silence(), all)
		}
	})
}
