package compat

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/internal/haapp"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/wait"
)

// hubRegistryState is a hub's registry.json, which was added in 0.12.0. It has the meter of a site that is now off.
type hubRegistryState struct{ *stateFixture }

// makeHubRegistryState creates the state with the given release, and stops all agents.
func makeHubRegistryState(t *testing.T, maker release) hubRegistryState {
	s := hubRegistryState{newPublicHome(t, maker, "home", "site")}
	home := s.startMember(maker, "home", lab.Settings{"hub": true})
	site := s.startMember(maker, "site", lab.Settings{"leaf": true}, "home")
	site.MustRun("publish", lab.NewTTY(t).Path, "--name", "meter")
	home.WaitDevice("meter")
	home.Stop()
	site.Stop()
	return s
}

// wantOpenedBy loads the state with the other release and then with the original one. Both must list the meter.
func (s hubRegistryState) wantOpenedBy(other release) {
	s.t.Helper()
	for _, r := range s.maker.readers(other) {
		home := s.startMember(r, "home", lab.Settings{"hub": true})
		wait.For(s.t, r.name+" to list the meter of the offline site", func() error {
			_, err := observe.DeviceOf(s.t, home.Client(), "meter")
			return err
		})
		home.Stop()
	}
}

// removalProgressState is the state that 0.12.0 added for a cluster without admins:
//
//   - removal-progress.json, with two removals that the laptop has missed, of which one has kept the secret
//   - the roll in the file "keys", which lists the hosts that may still use the old secret
type removalProgressState struct{ *stateFixture }

// makeRemovalProgressState creates the state with the given release, and stops all agents.
func makeRemovalProgressState(t *testing.T, maker release) removalProgressState {
	s := removalProgressState{newPublicHome(t, maker, "home", "shed", "laptop", "barn", "attic")}
	for _, name := range []string{"home", "shed", "laptop", "barn", "attic"} {
		s.write(name+".secret", s.read("cluster.secret"))
	}

	home, shed := s.start(maker, "home"), s.start(maker, "shed")
	isOnline := func(n client.Node) bool { return n.State == client.NodeAlive && n.Heard != nil }
	observe.WaitMember(t, home, shed, "be online", isOnline) // a host that reaches no member does not rotate
	for _, name := range []string{"laptop", "barn", "attic"} {
		member := s.start(maker, name)
		observe.WaitMember(t, home, member, "be online", isOnline)
		member.Stop()
	}

	home.MustRun("nodes", "remove", "barn", "--yes")
	waitKeyIn(t, s.path("home.secret"), 2) // the command may return before the new secret is in use
	home.MustRun("nodes", "remove", "attic", "--yes", "--keep-secret")
	home.Stop()
	shed.Stop()
	return s
}

// start starts an agent with its own secret file. Any other host than home joins through home.
func (s removalProgressState) start(r release, name string) *lab.Agent {
	s.t.Helper()
	settings := lab.Settings{"node": lab.Settings{"state_dir": s.path(name)}}
	if name != "home" {
		settings["cluster"] = lab.Settings{"join": []string{s.network.Host("home").Addr.String()}}
	}
	return lab.StartAgentBy(s.t, r.program, s.network.Host(name), name, s.path(name+".secret"), settings)
}

// wantOpenedBy loads the state with the other release and then with the original one. The laptop stays off, so the
// removals stay unfinished. No command shows the roll, so the other release rewrites it with a rotation.
func (s removalProgressState) wantOpenedBy(other release) {
	s.t.Helper()
	want := s.roll()
	home := s.start(other, "home")
	observe.WaitProblemCode(s.t, home, problem.RemovalIncomplete, "barn")
	observe.WaitProblem(s.t, home, "--keep-secret")
	home.MustRun("secret", "rotate", "--force")
	home.Stop()
	if got := s.roll(); len(got) == 0 || !slices.Equal(got, want) {
		s.t.Errorf("%s has the roll %q, want %q and not empty", other.name, got, want)
	}

	home = s.start(s.maker.returning(other), "home")
	observe.WaitProblemCode(s.t, home, problem.RemovalIncomplete, "barn")
	home.Stop()
}

// roll returns the hosts on home's roll, each with its first key.
func (s removalProgressState) roll() []string {
	return regexp.MustCompile(`(?m)^#roll \w+ \d+`).FindAllString(string(s.readState("keys")), -1)
}

// offersState is the state that 0.12.0 added for a consumer's ports:
//
//   - esphome-offers.json, with the offer of a lock
//   - the keys "last" and "former" in esphome.json, with the port of a withdrawn offer
//   - attachment-ports.json, with the port of a detached meter
//   - the value "outage" of hangup in attachments-v2.json
type offersState struct {
	*stateFixture
	rules        []lab.Settings
	lock, former client.ESPHomeDevice
}

const meterPort = 6638

// newDevices are the devices that each reader of an offersState attaches.
var newDevices = []string{"first", "second"}

// makeOffersState creates the state with the given release, and stops the agent.
func makeOffersState(t *testing.T, maker release) *offersState {
	s := &offersState{stateFixture: newPublicHome(t, maker, "home")}
	for _, name := range append([]string{"former", "lock", "meter"}, newDevices...) {
		s.rules = append(s.rules, lab.Settings{"match": lab.Settings{"path": lab.NewTTY(t).Path}, "name": name})
	}

	home := s.start(maker)
	s.former, s.lock = s.offer(home, "former"), s.offer(home, "lock")
	home.MustRun("detach", s.former.AttachmentID())
	home.MustRun("attach", "meter", "--pty", s.path("meter"), "--hangup", "outage")
	s.reserve(home, "meter", meterPort)
	home.Stop()
	return s
}

func (s *offersState) start(r release) *lab.Agent {
	s.t.Helper()
	home := lab.StartAgentBy(s.t, r.program, s.network.Host("home"), "home", s.path("cluster.secret"), lab.Settings{
		"node": lab.Settings{"state_dir": s.path("home")}, "devices": lab.Settings{"rules": s.rules}, "esphome": lab.Settings{"mdns": false},
	})
	for _, rule := range s.rules {
		home.WaitDevice(rule["name"].(string))
	}
	return home
}

func (s *offersState) offer(home *lab.Agent, device string) client.ESPHomeDevice {
	s.t.Helper()
	home.MustRun("attach", device, "--esphome")
	return s.waitOffer(home, device)
}

func (s *offersState) waitOffer(home *lab.Agent, device string) (offer client.ESPHomeDevice) {
	s.t.Helper()
	wait.For(s.t, "the offer of "+device, func() error {
		all, err := home.Client().ESPHome(s.t.Context())
		i := slices.IndexFunc(all.Devices, func(d client.ESPHomeDevice) bool { return d.Device == device && d.Port != 0 })
		if i < 0 {
			return fmt.Errorf("the offers are %+v (%v)", all.Devices, err)
		}
		offer = all.Devices[i]
		return nil
	})
	return offer
}

// reserve attaches a device at a TCP port, and detaches it again.
func (s *offersState) reserve(home *lab.Agent, device string, port int) {
	s.t.Helper()
	address := "127.0.0.1:" + strconv.Itoa(port)
	home.MustRun("attach", device, "--tcp", address, "--read-only")
	home.MustRun("detach", address)
}

func (s *offersState) reservations() (byPort map[int]any) {
	s.t.Helper()
	if err := json.Unmarshal(s.readState("attachment-ports.json"), &byPort); err != nil {
		s.t.Fatal(err)
	}
	return byPort
}

// wantOpenedBy loads the state with the other release and then with the original one. Each adds a device, which must
// not displace an earlier one.
func (s *offersState) wantOpenedBy(other release) {
	s.t.Helper()
	meter := s.reservations()[meterPort]
	for i, r := range s.maker.readers(other) {
		home := s.start(r)
		if got := s.waitOffer(home, "lock"); got.Port != s.lock.Port || got.MAC != s.lock.MAC {
			s.t.Errorf("%s offers the lock at port %d as %s, want %d and %s", r.name, got.Port, got.MAC, s.lock.Port, s.lock.MAC)
		}
		s.offer(home, newDevices[i])
		if got := s.offer(home, "former"); got.Port != s.former.Port {
			s.t.Errorf("%s offers the withdrawn device at port %d, want %d as before", r.name, got.Port, s.former.Port)
		}
		home.MustRun("detach", s.former.AttachmentID())

		if got := attachmentAt(s.t, home, s.path("meter")).Hangup; got != client.HangupOutage {
			s.t.Errorf("%s has the hangup %q, want %q", r.name, got, client.HangupOutage)
		}

		// No command shows the reserved ports, so check that the old one is still there once the file is rewritten.
		port := meterPort + 1 + i
		s.reserve(home, newDevices[i], port)
		home.Stop()
		if got := s.reservations(); got[port] == nil || meter == nil || !reflect.DeepEqual(got[meterPort], meter) {
			s.t.Errorf("%s has reserved %v, want port %d, and port %d for %v", r.name, got, port, meterPort, meter)
		}
	}
}

// unsentJobState has the keys that 0.12.0 added for a consumer: "kind" in opened-holds.json, and "undelivered" in
// terminals.json. The service was stopped while a TCP client's receipt was waiting for an unreachable printer.
type unsentJobState struct {
	*stateFixture
	home, shed *lab.Agent
}

const printerAddress = "127.0.0.1:9100"

// makeUnsentJobState creates the state with the given release, and stops all agents.
func makeUnsentJobState(t *testing.T, maker release) unsentJobState {
	s := unsentJobState{stateFixture: newPublicHome(t, maker, "home", "shed")}
	manager, printer := lab.NewManager(t), lab.NewTTY(t)
	s.home = manager.StartAgentBy(t, maker.program, s.network.Host("home"), "home", s.path("cluster.secret"), lab.Settings{
		"node": lab.Settings{"state_dir": s.path("home")},
	})
	s.shed = s.startWithRules(maker, "shed",
		lab.Settings{"match": lab.Settings{"path": printer.Path}, "name": "printer", "profile": "printer"},
		lab.Settings{"match": lab.Settings{"path": lab.NewTTY(t).Path}, "name": "logger", "hold": "1h"})

	s.home.WaitDevice("printer")
	s.home.MustRun("attach", "printer", "--tcp", printerAddress)
	till := dialAttached(t, s.home, printerAddress)
	passText(t, till, printer, "first receipt")

	mend := s.network.Cut(t, s.shed.Host(), lab.Drop)
	traffic.SendText(t, till, "second receipt")
	s.home.Stop()
	manager.StopService()
	s.shed.Stop()
	mend()
	return s
}

// wantOpenedBy loads the state with the other release, which must count the receipt as a gap. It must also keep the
// printer's entry when it stores the hold time of another device.
func (s unsentJobState) wantOpenedBy(other release) {
	s.t.Helper()
	s.home.Program = other.program
	s.home.Start()
	s.shed.Start()
	s.home.WaitAttachment(printerAddress, client.AttachmentReady)
	if gaps := attachmentAt(s.t, s.home, printerAddress).Gaps; gaps != 1 {
		s.t.Errorf("%s counts %d gaps for the lost receipt, want 1", other.name, gaps)
	}

	s.home.WaitDevice("logger")
	s.home.MustRun("attach", "logger", "--pty", s.path("logger"))
	_ = traffic.OpenAttached(s.t, s.home, s.path("logger")).Close()
	s.home.Stop()

	var holds map[string]struct{ Kind string }
	stored := s.readState("opened-holds.json")
	if err := json.Unmarshal(stored, &holds); err != nil || len(holds) != 2 || holds["printer"].Kind != "printer" {
		s.t.Errorf("%s has stored %s (%v), want the logger, and the printer with its kind", other.name, stored, err)
	}
}

// appClusterState is the Home Assistant app's app-cluster.json, which was added in 0.12.0. The app has created a
// cluster, and has then joined the shed's with an invitation that is still in its options.
type appClusterState struct {
	*stateFixture
	app        haapp.App
	shed       *lab.Agent
	invitation string
}

const appClusterFile = "app-cluster.json"

// makeAppClusterState creates the state with the given release, and stops the app.
func makeAppClusterState(t *testing.T, maker release) *appClusterState {
	s := &appClusterState{stateFixture: newPublicHome(t, maker, "ha", "shed")}
	s.shed = s.startMember(maker, "shed", lab.Settings{})
	s.app = haapp.NewOn(t, s.network.Host("ha"))
	s.app.Program, s.app.IsFresh = maker.program, true
	_, stop := s.app.Start(nil)
	stop()

	s.invitation = observe.Invitation.FindString(s.shed.MustRun("invite"))
	s.wantJoined(maker)
	return s
}

// wantJoined runs the app. An invitation works only once, so the app would report a second attempt as failed.
func (s *appClusterState) wantJoined(r release) {
	s.t.Helper()
	s.app.Program = r.program
	_, stop := s.app.Start(lab.Settings{"secret": s.invitation})
	defer stop()

	wait.For(s.t, "the app of "+r.name+" to be in the shed's cluster", func() error {
		status, err := s.app.Client().StatusAnswer(s.t.Context())
		isOnline := slices.ContainsFunc(status.Nodes, func(n client.Node) bool { return n.Name == "shed" && n.State == client.NodeAlive })
		hasFailed := slices.ContainsFunc(status.ProblemDetails, func(p client.Problem) bool { return p.Code == problem.JoinInvitation })
		if err == nil && (!isOnline || hasFailed) {
			err = fmt.Errorf("it has the members %+v and the problems %q", status.Nodes, status.Problems)
		}
		return err
	})
}

func (s *appClusterState) record() []byte {
	s.t.Helper()
	data, err := os.ReadFile(filepath.Join(s.app.Data, appClusterFile))
	if err != nil {
		s.t.Fatal(err)
	}
	return data
}

func (s *appClusterState) shapes() fileShapes {
	return fileShapes{appClusterFile: slices.Sorted(slices.Values(shapeOf(appClusterFile, s.record())))}
}

// wantOpenedBy loads the state with the other release. The file must then be unchanged, so that the original release
// can still load it.
func (s *appClusterState) wantOpenedBy(other release) {
	s.t.Helper()
	stored := s.record()
	s.wantJoined(other)
	if got := s.record(); !bytes.Equal(got, stored) {
		s.t.Errorf("%s has changed %s to %s, want %s", other.name, appClusterFile, got, stored)
	}
}
