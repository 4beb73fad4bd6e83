package webui

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/wait"
)

// ingressFixture runs the Home Assistant app, and drives its web UI from a browser through ingress. `go test
// -artifacts` keeps the screenshots.
type ingressFixture struct {
	t                    *testing.T
	network              *lab.Network
	secret, dir, modules string
}

func newIngressFixture(t *testing.T) ingressFixture {
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm", "chromium")
	return ingressFixture{t, lab.NewNetwork(t, "home", "shed", "supervisor", "attic", "cellar"), lab.NewSecret(t), t.TempDir(), nodejs.Modules(t)}
}

func (s ingressFixture) address(host string) string { return s.network.Host(host).Addr.String() }

// startApp starts the app with the state of its last run.
func (s ingressFixture) startApp(machineID string, options lab.Settings) *lab.Agent {
	s.t.Helper()
	file := filepath.Join(s.dir, "options.json")
	text, err := json.Marshal(options)
	if err == nil {
		err = os.WriteFile(file, text, 0o600)
	}
	if err != nil {
		s.t.Fatal(err)
	}

	how := lab.AgentOptions{Host: s.network.Host("home"), MachineID: machineID, Env: []string{"SERIALSPAN_OPTIONS=" + file}}
	app := lab.StartAgentWith(s.t, how, "home", s.secret, lab.Settings{
		"node":    lab.Settings{"state_dir": filepath.Join(s.dir, "state")},
		"cluster": lab.Settings{"join": []string{s.address("shed")}},
		"http":    lab.Settings{"listen": s.address("home") + ":9646", "proxies": []string{s.address("supervisor")}, "admin_token_file": filepath.Join(s.dir, "admin.token")},
	})
	wait.For(s.t, "the web UI", func() error {
		if log := app.Log(); !strings.Contains(log, "served by HTTP") {
			return fmt.Errorf("log:\n%s", log)
		}
		return nil
	})
	return app
}

func (s ingressFixture) startShed(devices lab.Settings) *lab.Agent {
	s.t.Helper()
	return lab.StartAgent(s.t, s.network.Host("shed"), "shed", s.secret, lab.Settings{"devices": devices, "cluster": lab.Settings{"join": []string{s.address("home")}}})
}

func (s ingressFixture) token() string {
	s.t.Helper()
	token, err := os.ReadFile(filepath.Join(s.dir, "admin.token"))
	if err != nil {
		s.t.Fatal(err)
	}
	return strings.TrimSpace(string(token))
}

// browse runs steps of clients/ingress.cjs in a new browser, and returns what they print.
func (s ingressFixture) browse(steps ...string) string {
	s.t.Helper()
	args := append([]string{s.address("supervisor"), s.address("home"), s.t.ArtifactDir()}, steps...)
	cmd := nodejs.Command(s.t.Context(), s.t, s.network.Host("supervisor"), s.modules, "ingress.cjs", args...)
	cmd.Stderr = s.t.Output()
	out, err := cmd.Output()
	if err != nil {
		s.t.Fatalf("browser: %v", err)
	}
	return strings.TrimSpace(string(out))
}

// TestPageRepairsReinstalledHost reinstalls a host, and uses the web UI to accept its stick again and remove its
// old identity.
func TestPageRepairsReinstalledHost(t *testing.T) {
	t.Parallel()
	s, stick := newIngressFixture(t), lab.NewTTY(t)
	s.network.Host("shed").NewSysfs(t).Plug(stick, "1-2", "")
	devices := lab.Settings{"rules": []lab.Settings{{"match": lab.Settings{"vid": "1209"}, "name": "lock"}}}
	shed, link := s.startShed(devices), filepath.Join(s.dir, "lock")
	app := s.startApp("", lab.Settings{"attachments": []lab.Settings{{"device": "lock", "pty": lab.Settings{"link": link}}}})
	wantWorking := func() {
		t.Helper()
		app.WaitDevice("lock")
		app.WaitAttachment(link, client.AttachmentReady)
		program, have := lab.OpenTTY(t, link), make([]byte, 4)
		defer program.Close()
		app.WaitAttachment(link, client.AttachmentConnected)
		fmt.Fprint(program, "ping")
		_ = stick.SetDeadline(time.Now().Add(wait.Limit))
		if _, err := io.ReadFull(stick, have); err != nil || string(have) != "ping" {
			t.Fatalf("the stick received %q, %v; want ping", have, err)
		}
	}
	wantWorking()

	old := observe.RunningID(t, shed.Client())
	shed.Kill()
	now := observe.RunningID(t, s.startShed(devices).Client())

	s.browse("see node-replaced", "see Remove host", "repairs Use this stick, Remove host", "lack serialspan accept", "screenshot reinstalled", "unclipped",
		"follow free, duplicate", "see All devices", "screenshot device",
		"press Use this stick", "see not encrypted", "enter not-the-admin-token", "see Wrong admin token", "screenshot sign-in", "enter "+s.token(),
		"dialog Use this stick", "key Escape", "closed", "see All devices")
	if app.CheckDevice("lock")() == nil {
		t.Fatal("the new stick is used without confirmation")
	}

	s.browse("follow free, duplicate", "see All devices", "press Use this stick", "enter "+s.token(), "dialog Use this stick", "see "+now.String(), "see 1209:0001", "screenshot accept",
		"press Use this stick", "see Accepted the stick lock", "press Close", "key Escape", "lack All devices",
		"press Remove host", "see "+old.String(), "enter "+now.Short(), "see Removal is permanent", "see secret will be rotated", "screenshot remove",
		"key Control+a", "enter "+old.Short(), "see Removed the host shed", "see Rotated the cluster secret", "screenshot removed", "press Close",
		"see 2 hosts online, 1 device", "see a web UI admin accepted the stick", "see a web UI admin removed the host", "screenshot repaired")

	wantWorking()
	nodes, err := app.Client().Nodes(t.Context())
	if err != nil || slices.ContainsFunc(nodes, func(n client.Node) bool { return (n.State == client.NodeRemoved) != (n.ID == old) }) {
		t.Errorf("only %s should be removed: %+v, %v", old, nodes, err)
	}
}

// TestPageRepairsOwnOldIdentity checks that a reinstalled host can remove its own old identity, although it has
// never seen it online.
func TestPageRepairsOwnOldIdentity(t *testing.T) {
	t.Parallel()
	s := newIngressFixture(t)
	shed := s.startShed(lab.Settings{})
	options := lab.Settings{"devices_rules": []lab.Settings{{"match": "{path: " + lab.NewTTY(t).Path + "}", "name": "lock"}}}
	app := s.startApp("", options)
	shed.WaitDevice("lock")
	old := observe.RunningID(t, app.Client())
	isOld := func(on *lab.Agent, state client.NodeState) bool {
		nodes, _ := on.Client().Nodes(t.Context())
		return slices.ContainsFunc(nodes, func(n client.Node) bool { return n.ID == old && n.State == state })
	}

	app.Kill()
	wait.Until(t, "the old host to be offline", func() bool { return isOld(shed, client.NodeDead) })
	s.dir = t.TempDir()
	app = s.startApp("", options)

	s.browse("see device-name-twice", "see known only from its devices", "screenshot old-identity", "press Remove host", "enter "+s.token(), "dialog Remove host",
		"see the cluster secret will", "enter "+old.Short(), "see Removed the host", "press Close", "lack device-name-twice", "see 2 hosts online, 1 device")
	if !isOld(app, client.NodeRemoved) {
		t.Errorf("%s was not removed", old)
	}
}

// TestPageRepairsRestoredHost restores the app on different hardware. Accepting that hardware in the web UI must
// restore the original identity.
func TestPageRepairsRestoredHost(t *testing.T) {
	t.Parallel()
	s := newIngressFixture(t)
	s.startShed(lab.Device("lock", lab.NewTTY(t).Path))
	sys := s.network.Host("home").NewSysfs(t)
	sys.SetBoard(lab.FirstBoard)
	app := s.startApp("first system", lab.Settings{})
	app.WaitDevice("lock")
	original := observe.RunningID(t, app.Client())

	app.Stop()
	sys.SetBoard(lab.SecondBoard)
	app = s.startApp("second system", lab.Settings{})

	s.browse("press Accept this board", "enter "+s.token(), "dialog Accept this board", "see "+original.String(), "screenshot board",
		"press Accept this board", "see is restarting", "press Close", "lack identity-replaced", "screenshot restored")
	app.WaitControl()
	if id := observe.RunningID(t, app.Client()); id != original {
		t.Errorf("the app runs as %s, want %s", id, original)
	}
	if !strings.Contains(app.Log(), "event=repair") {
		t.Error("the log lacks the repair event")
	}
}

// TestPageRepairsDevices checks that the Replug button requires write access, and is not offered for the app's own
// sticks.
func TestPageRepairsDevices(t *testing.T) {
	t.Parallel()
	s := newIngressFixture(t)
	s.network.Host("home").NewSysfs(t).Plug(lab.NewTTY(t), "1-2", "K7Q2M9XA")
	app := s.startApp("", lab.Settings{})
	home := observe.RunningID(t, app.Client()).String()

	var gateways [2]*net.TCPListener
	for i := range gateways {
		if err := s.network.Host("shed").Do(func() (err error) {
			gateways[i], err = net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
			return err
		}); err != nil {
			t.Fatal(err)
		}
		defer gateways[i].Close()
	}
	shed := s.startShed(lab.Settings{"rules": []lab.Settings{
		{"connect": "tcp://" + gateways[0].Addr().String(), "name": "meter", "allow": []string{home}},
		{"connect": "tcp://" + gateways[1].Addr().String(), "name": "furnace", "allow": "none", "allow_read": []string{home}},
	}})
	app.WaitDevice("meter")

	s.browse("see Unpublished ports on home", "see devices.publish", "screenshot ports", "press Sign in", "enter "+s.token(), "closed",
		"follow furnace", "press Replug", "press Replug", "see allow", "screenshot replug-refused", "press Close", "key Escape",
		"follow meter", "press Replug", "screenshot replug", "press Replug", "see Replugged meter", "press Close", "see a web UI admin replugged meter",
		"press Sign out", "press Replug", "dialog Sign in")
	for device, want := range map[string]bool{"meter": true, "furnace": false} {
		answer, err := shed.Client().Events(t.Context(), device)
		if have := slices.ContainsFunc(answer.Events, func(e client.Event) bool { return e.Kind == client.EventReset }); err != nil || have != want {
			t.Errorf("%s was replugged: %v, want %v (%v)", device, have, want, err)
		}
	}

	app.Stop()
	s.startApp("", lab.Settings{"devices_rules": []lab.Settings{{"match": "{serial: K7Q2M9XA}", "name": "own-stick"}}}).WaitDevice("own-stick")
	s.browse("see own-stick", "lack Unpublished ports", "follow own-stick", "see All devices", "lack Replug")
}
