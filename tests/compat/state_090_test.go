package compat

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/wait"
)

// nameRecordsState is an owner's name-records.json, which was added in 0.9.0. The name "lock" has lost the max_stale
// of its rule, and each of vacantNames has a max_stale to pass on.
type nameRecordsState struct{ *stateFixture }

// vacantNames has one name for each start in wantOpenedBy, because the check gives the name away.
var vacantNames = []string{"gate", "door"}

// makeNameRecordsState creates the state with the given release, and stops the agent.
func makeNameRecordsState(t *testing.T, maker release) nameRecordsState {
	s := nameRecordsState{newPublicHome(t, maker, "home")}
	sysfs, lock := s.network.Host("home").NewSysfs(t), lab.NewTTY(t)
	sysfs.Plug(lock, "1-1", "K7Q2M9XA")

	home := s.start(maker)
	home.WaitDevice("lock")
	for _, name := range vacantNames {
		home.MustRun("publish", lab.NewTTY(t).Path, "--name", name, "--max-stale", "3s")
		home.MustRun("publish", name, "--name", "old-"+name)
	}
	home.Stop()

	sysfs.Unplug("1-1")
	sysfs.Plug(lock, "1-2", "K7Q2M9XA")
	home = s.start(maker)
	observe.WaitProblemCode(t, home, problem.DeviceWeakened, "lock")
	home.Stop()
	return s
}

func (s nameRecordsState) start(r release) *lab.Agent {
	s.t.Helper()
	return lab.StartAgentBy(s.t, r.program, s.network.Host("home"), "home", s.path("cluster.secret"), lab.Settings{
		"node": lab.Settings{"state_dir": s.path("home")},
		"devices": lab.Settings{"rules": []lab.Settings{
			{"match": lab.Settings{"port": "1-1"}, "name": "lock", "max_stale": "1s"},
			{"match": lab.Settings{"vid": "1209"}, "name": "lock"},
		}},
	})
}

// wantOpenedBy loads the state with the other release and then with the original one.
func (s nameRecordsState) wantOpenedBy(other release) {
	s.t.Helper()
	for i, r := range s.maker.readers(other) {
		home, name := s.start(r), vacantNames[i]
		observe.WaitProblemCode(s.t, home, problem.DeviceWeakened, "lock")

		home.MustRun("publish", lab.NewTTY(s.t).Path, "--name", name)
		wait.For(s.t, fmt.Sprintf("%s to pass on the max_stale that %s has stored", r.name, s.maker.name), func() error {
			ports, err := home.Client().Ports(s.t.Context())
			hasInherited := func(p client.SerialPort) bool { return p.Device == name && p.StaleLimits.MaxStale.Value == "3s" }
			if err == nil && !slices.ContainsFunc(ports, hasInherited) {
				err = fmt.Errorf("the ports are %+v, want %s with 3s", ports, name)
			}
			return err
		})
		home.Stop()
	}
}

// openedProtectionState is a consumer's opened-protection.json, which was added in 0.9.0. It has every protecting
// setting of the meter on the host "shed". That host has since lost its own record of them.
type openedProtectionState struct {
	*stateFixture
	meter *lab.TTY
}

// makeOpenedProtectionState creates the state with the given release, and stops all agents.
func makeOpenedProtectionState(t *testing.T, maker release) openedProtectionState {
	s := openedProtectionState{newPublicHome(t, maker, "home", "shed"), lab.NewTTY(t)}
	home := s.startMember(maker, "home", lab.Settings{})
	shed := s.startShed(maker, observe.RunningID(t, home.Client()).String(), "1s")
	home.WaitDevice("meter")
	home.MustRun("accept", "meter")
	wait.For(t, "opened-protection.json", func() error { _, err := os.Stat(s.path("home/opened-protection.json")); return err })

	home.Stop()
	shed.Stop()
	removeStateFiles(t, s.path("shed"), "name-records.json")
	return s
}

func (s openedProtectionState) startShed(r release, allowedID, maxStale string) *lab.Agent {
	s.t.Helper()
	return lab.StartAgentBy(s.t, r.program, s.network.Host("shed"), "shed", s.path("cluster.secret"), lab.Settings{
		"node":    lab.Settings{"state_dir": s.path("shed")},
		"cluster": lab.Settings{"join": []string{s.network.Host("home").Addr.String()}},
		"devices": lab.Settings{"rules": []lab.Settings{{
			"match": lab.Settings{"path": s.meter.Path}, "name": "meter",
			"line": "9600n81", "protocol": "modbus", "max_stale": maxStale, "allow": []string{allowedID},
		}}},
	})
}

// wantOpenedBy loads the state with the other release and then with the original one. The meter returns with a longer
// max_stale, and only opened-protection.json has the earlier one.
func (s openedProtectionState) wantOpenedBy(other release) {
	s.t.Helper()
	for _, r := range s.maker.readers(other) {
		home := s.startMember(r, "home", lab.Settings{})
		shed := s.startShed(r, observe.RunningID(s.t, home.Client()).String(), "5s")
		observe.WaitProblemCode(s.t, home, problem.DeviceWeakened, "meter")
		home.Stop()
		shed.Stop()
	}
}

// removeStateFiles deletes files from the state directory of a stopped agent, with their second copies.
func removeStateFiles(t *testing.T, dir string, names ...string) {
	t.Helper()
	for _, name := range names {
		path := filepath.Join(dir, name)
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
		if err := os.RemoveAll(path + ".copy"); err != nil {
			t.Fatal(err)
		}
	}
}

// removalDeliveryState is the admin's state added in 0.9.0: removal-delivery.json with a removal that no member has,
// and an identity from "identity new" in node.identity_file.
type removalDeliveryState struct {
	*stateFixture
	homeID string
}

// makeRemovalDeliveryState creates the state with the given release, and stops all agents.
func makeRemovalDeliveryState(t *testing.T, maker release) removalDeliveryState {
	s := removalDeliveryState{stateFixture: newPublicHome(t, maker, "home", "laptop", "barn")}
	s.homeID = s.provisionIdentity()

	home := s.start(maker, s.path("home"))
	for _, name := range []string{"laptop", "barn"} {
		member := s.startMember(maker, name, lab.Settings{}, "home")
		observe.WaitMember(t, home, member, "be online", func(n client.Node) bool { return n.State == client.NodeAlive && n.Heard != nil })

		// A blank host stores this key until it has compared its registry with a member's, which changes the file's shape.
		wait.Until(t, "the end of the search for lost names", func() bool {
			records, err := os.ReadFile(s.path("home/name-records.json")) // it is first written in the background
			return err == nil && !bytes.Contains(records, []byte(`"lost"`))
		})
		member.Stop()
	}
	home.MustRun("nodes", "remove", "barn", "--yes")
	observe.WaitProblemCode(t, home, problem.RemovalUnconfirmed, "barn")
	home.Stop()
	return s
}

// provisionIdentity writes the output of the maker's "identity new" to home.identity, and returns its NodeID.
func (h *stateFixture) provisionIdentity() string {
	h.t.Helper()
	text, err := h.network.Host("home").Command(h.t.Context(), h.maker.program, "identity", "new").Output()
	if err != nil {
		h.t.Fatalf("run identity new: %v", err)
	}
	h.write("home.identity", text)

	provisioned, err := identity.Parse(string(text))
	if err != nil {
		h.t.Fatalf("parse the identity from %s: %v", h.maker.name, err)
	}
	return provisioned.ID().String()
}

func (s removalDeliveryState) start(r release, stateDir string) *lab.Agent {
	s.t.Helper()
	return lab.StartAgentBy(s.t, r.program, s.network.Host("home"), "home", s.path("cluster.secret"), lab.Settings{
		"node":    lab.Settings{"state_dir": stateDir, "identity_file": s.path("home.identity")},
		"cluster": lab.Settings{"admins": []string{s.homeID}},
	})
}

// wantOpenedBy loads the state with the other release and then with the original one. The laptop stays off, so the
// removal stays unconfirmed. The other release must also take the identity when its state directory is empty.
func (s removalDeliveryState) wantOpenedBy(other release) {
	s.t.Helper()
	for _, r := range s.maker.readers(other) {
		home := s.start(r, s.path("home"))
		observe.WaitProblemCode(s.t, home, problem.RemovalUnconfirmed, "barn")
		home.Stop()
	}

	reinstalled := s.start(other, s.path("reinstalled"))
	if got := observe.RunningID(s.t, reinstalled.Client()).String(); got != s.homeID {
		s.t.Errorf("%s has the NodeID %s, want %s from the identity of %s", other.name, got, s.homeID, s.maker.name)
	}
	reinstalled.Stop()
}
