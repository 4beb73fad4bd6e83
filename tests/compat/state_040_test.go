package compat

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// state040 is the state that is new in 0.4.0:
//
//   - a backup restored on different hardware, with stand-in.json and the original identity
//   - a renamed device, with its history and the event of the rename
//   - a replacement stick, with the options and the restriction that it inherited
//   - modbus.running after a clean stop during a server's wait
//   - the keys devices.default_allow and, in a profile, bootloader
type state040 struct {
	*stateFixture
	router            *lab.TTY
	machineID         string
	original, standIn identity.NodeID
}

// makeState040 creates the state with the given release, and stops the agent.
func makeState040(t *testing.T, maker release) *state040 {
	s := &state040{stateFixture: &stateFixture{t: t, network: lab.NewNetwork(t, "home", "gateway"), dir: t.TempDir(), maker: maker}, router: lab.NewTTY(t)}
	secret, err := os.ReadFile(lab.NewSecretBy(t, maker.program))
	if err != nil {
		t.Fatal(err)
	}
	s.write("cluster.secret", secret)
	s.write("profiles/own.yaml", []byte(`profiles: [{name: own, kind: board, line: 19200n81, match: [{vid: "1234", pid: "0001"}], bootloader: [{vid: "1234", pid: "0002"}]}]`))
	serveEcho(t, s.network.Host("gateway"), s.modbusServer())
	sysfs, broken, spare := s.network.Host("home").NewSysfs(t), lab.NewTTY(t), lab.NewTTY(t)

	s.machineID = "first system"
	sysfs.SetBoard(lab.FirstBoard)
	sysfs.Plug(broken, "1-1", "K7Q2M9XA")
	home := s.start(maker)
	s.original = s.idOf(home)
	home.MustRun("publish", broken.Path, "--name", "lock", "--hold", "2m")
	home.WaitDevice("inverter")
	home.Stop()

	s.machineID = "second system"
	sysfs.SetBoard(lab.SecondBoard)
	sysfs.Unplug("1-1")
	sysfs.Plug(spare, "1-2", "R4T8W3ZB")
	home = s.start(maker)
	if s.standIn = s.idOf(home); s.standIn == s.original {
		t.Fatalf("%s kept its identity on different hardware", maker.name)
	}

	home.WaitDevice("inverter")
	wait.For(t, "modbus.running", func() error { _, err := os.Stat(s.path("home/modbus.running")); return err })
	home.MustRun("publish", spare.Path, "--name", "lock")
	home.MustRun("publish", s.router.Path, "--name", "switch", "--history", "64kB", "--keep-history")
	s.waitForStoredName("switch")
	home.Kill() // the next agent waits for late Modbus responses

	home = s.start(maker)
	wait.For(t, "the history of switch", func() error {
		_, err := io.WriteString(s.router, routerSaid+"\r\n") // repeated, because the port may still be closed
		return errors.Join(err, hasRouterHistory(home, "switch"))
	})
	home.MustRun("publish", s.router.Path, "--name", "router")
	s.wantKept(maker, home)
	home.Stop()
	return s
}

// waitForStoredName waits until names.json contains a name. Up to 0.6.0, publish returns before that. The next
// agent needs the stored name to report a rename that it receives just after its start.
func (s *state040) waitForStoredName(name string) {
	s.t.Helper()
	wait.For(s.t, name+" in names.json", func() error {
		names, err := os.ReadFile(s.path("home/names.json"))
		if err == nil && !strings.Contains(string(names), strconv.Quote(name)) {
			err = fmt.Errorf("it contains %s", names)
		}
		return err
	})
}

func (s *state040) modbusServer() string { return s.network.Host("gateway").Addr.String() + ":502" }

func (s *state040) start(r release) *lab.Agent {
	s.t.Helper()
	options := lab.AgentOptions{Program: r.program, Host: s.network.Host("home"), MachineID: s.machineID}
	return lab.StartAgentWith(s.t, options, "home", s.path("cluster.secret"), lab.Settings{
		"node": lab.Settings{"state_dir": s.path("home")},
		"devices": lab.Settings{"profiles_dir": s.path("profiles"), "default_allow": []string{absentFriend}, "rules": []lab.Settings{
			{"match": lab.Settings{"serial": "K7Q2M9XA"}, "allow": "none"},
			{"match": lab.Settings{"path": s.router.Path}, "allow": "all"},
			{"match": lab.Settings{"serial": "absent"}, "profile": "own"},
			{"connect": "modbus://" + s.modbusServer(), "name": "inverter"},
		}},
	})
}

func (s *state040) idOf(home *lab.Agent) identity.NodeID {
	s.t.Helper()
	status, err := home.Client().Status(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	return status.ID
}

// wantOpenedBy loads the state with the other release and then with the original one. Finally, the other release
// must restore stand-in.json from its backup and take back the original identity.
func (s *state040) wantOpenedBy(other release) {
	s.t.Helper()
	for _, r := range s.maker.readers(other) {
		home := s.start(r)
		s.wantKept(r, home)
		home.Stop()
	}
	s.write("home/stand-in.json", make([]byte, 100))
	home := s.start(other)
	if answer, err := home.Client().AcceptBoard(s.t.Context()); err != nil || answer.StoodIn != s.standIn {
		s.t.Fatalf("%s can't take back the identity that %s set aside: %+v, %v", other.name, s.maker.name, answer, err)
	}
	home.Stop()
	if id := s.idOf(s.start(s.maker.returning(other))); id != s.original {
		s.t.Errorf("after accept --board with %s, %s runs as %s, want %s", other.name, s.maker.name, id, s.original)
	}
}

func (s *state040) wantKept(r release, home *lab.Agent) {
	s.t.Helper()
	if id := s.idOf(home); id != s.standIn {
		s.t.Fatalf("%s on the state of %s runs as %s, want %s", r.name, s.maker.name, id, s.standIn)
	}

	// This note expires, so it has its own wait. Otherwise its absence would hide the cause of any other failure.
	wait.For(s.t, fmt.Sprintf("%s to wait for the late Modbus responses of %s", r.name, s.maker.name), func() error {
		status, err := home.Run("status", "--json")
		if err == nil && !strings.Contains(status, `"note-modbus-waits"`) {
			err = fmt.Errorf("the status is %s", status)
		}
		return err
	})

	wait.For(s.t, fmt.Sprintf("%s to show the state of %s", r.name, s.maker.name), func() error {
		var listed struct{ Ports []client.SerialPort }
		if err := askJSON(home, &listed, "ports"); err != nil {
			return err
		}
		ports := map[string]client.SerialPort{}
		for _, p := range listed.Ports {
			ports[p.Device] = p
		}
		if lock := ports["lock"]; lock.Access.Allow != "none" || lock.Settings.Hold.Value != "2m0s" {
			return fmt.Errorf("the replacement stick lacks its restriction or its hold: %+v", lock)
		}
		if inverter := ports["inverter"]; inverter.Access.Allow != absentFriend {
			return fmt.Errorf("default_allow does not apply to %+v", inverter)
		}
		return errors.Join(hasRouterHistory(home, "router"), hasRenameEvent(s.t, home, "switch", "router"))
	})
}

func hasRouterHistory(on *lab.Agent, device string) error {
	history, err := on.Run("history", device, "--text", "--since", "1h")
	if err == nil && !strings.Contains(history, routerSaid) {
		err = fmt.Errorf("the history of %s is %q", device, history)
	}
	return err
}

// hasRenameEvent looks for the event that the device's owner has recorded.
func hasRenameEvent(t *testing.T, on *lab.Agent, from, to string) error {
	answer, err := on.Client().Events(t.Context(), to)
	isRename := func(e client.Event) bool {
		return e.Kind == "renamed" && e.Former == from && cmp.Or(e.Host, on.Name) == e.Node
	}
	if err == nil && !slices.ContainsFunc(answer.Events, isRename) {
		err = fmt.Errorf("the events of %s lack its rename: %+v", to, answer.Events)
	}
	return err
}
