package compat

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/wait"
)

// lastHoldState is a consumer's opened-holds.json, which was added in 0.10.0. It has the hold time of a logger on the
// host "shed".
type lastHoldState struct {
	*stateFixture
	shed   *lab.Agent
	logger *lab.TTY
}

// makeLastHoldState creates the state with the given release, and stops all agents.
func makeLastHoldState(t *testing.T, maker release) lastHoldState {
	s := lastHoldState{stateFixture: newPublicHome(t, maker, "home", "shed"), logger: lab.NewTTY(t)}
	home := s.startMember(maker, "home", lab.Settings{})
	s.shed = s.startMember(maker, "shed", lab.Settings{}, "home")
	s.shed.MustRun("publish", s.logger.Path, "--name", "logger", "--hold", "1h")

	home.WaitDevice("logger")
	home.MustRun("attach", "logger", "--pty", s.path("logger"))
	_ = traffic.OpenAttached(t, home, s.path("logger")).Close()
	home.Stop()
	s.shed.Stop()
	return s
}

// wantOpenedBy loads the state with the other release. A program that starts while the shed is off must wait beyond
// the default hold time. The file must then be unchanged, so that the original release can still load it.
func (s lastHoldState) wantOpenedBy(other release) {
	s.t.Helper()
	stored := s.readState("opened-holds.json")
	home := s.startMember(other, "home", lab.Settings{})
	wait.For(s.t, "the logger's link", func() error { _, err := os.Stat(s.path("logger")); return err })

	app := lab.OpenTTY(s.t, s.path("logger"))
	traffic.SendText(s.t, app, "start")
	time.Sleep(session.DefaultHold + 3*time.Second)
	s.shed.Start()
	wantText(s.t, s.logger, "start")

	home.Stop()
	if got := s.readState("opened-holds.json"); !bytes.Equal(got, stored) {
		s.t.Errorf("%s has changed opened-holds.json to %s, want %s", other.name, got, stored)
	}
}

// Messages of the Z-Wave Serial API.
const (
	zwaveACK       = "\x06"
	setWideNodeIDs = "\x01\x05\x00\x0b\x80\x02\x73"
	nodeIDsAreSet  = "\x01\x05\x01\x0b\x80\x01\x71"
	getHomeID      = "\x01\x03\x00\x20\xdc"
)

// zwaveRule publishes a Z-Wave stick without an age limit, so that a busy machine cannot make a command stale.
func zwaveRule(stick *lab.TTY) lab.Settings {
	return lab.Settings{"match": lab.Settings{"path": stick.Path}, "name": "stick", "kind": "zwave", "max_stale": "off"}
}

// chooseWideNodeIDs sets a stick to 16-bit node IDs, as Z-Wave JS does at its start.
func chooseWideNodeIDs(t *testing.T, app, stick lab.End) {
	t.Helper()
	passText(t, app, stick, setWideNodeIDs)
	passText(t, stick, app, zwaveACK+nodeIDsAreSet)
}

// wantWideNodeIDsRepeated sends a command, and checks that the stick is set to 16-bit node IDs before it gets that.
func wantWideNodeIDsRepeated(t *testing.T, app, stick lab.End) {
	t.Helper()
	traffic.SendText(t, app, getHomeID)
	wantText(t, stick, setWideNodeIDs[:len(getHomeID)]) // fails at once if the command comes first
	wantText(t, stick, setWideNodeIDs[len(getHomeID):])
	traffic.SendText(t, stick, zwaveACK+nodeIDsAreSet)
	wantText(t, stick, zwaveACK+getHomeID)
}

// nodeIDsState is a consumer's zwave.json, which was added in 0.10.0. A TCP client has chosen 16-bit node IDs.
// An unused PTY adds terminals.json, where later versions note that the device is a Z-Wave stick.
type nodeIDsState struct {
	*stateFixture
	stick *lab.TTY
}

const nodeIDsAddress = "127.0.0.1:6639"

// makeNodeIDsState creates the state with the given release, and stops the agent.
func makeNodeIDsState(t *testing.T, maker release) nodeIDsState {
	s := nodeIDsState{newPublicHome(t, maker, "home"), lab.NewTTY(t)}
	home := s.start(maker)
	home.MustRun("attach", "stick", "--pty", s.path("stick"))
	home.MustRun("attach", "stick", "--tcp", nodeIDsAddress)
	chooseWideNodeIDs(t, dialAttached(t, home, nodeIDsAddress), s.stick)
	home.Stop()
	return s
}

func (s nodeIDsState) start(r release) *lab.Agent {
	s.t.Helper()
	home := s.startWithRules(r, "home", zwaveRule(s.stick))
	home.WaitDevice("stick")
	return home
}

// wantOpenedBy loads the state with the other release and then with the original one.
func (s nodeIDsState) wantOpenedBy(other release) {
	s.t.Helper()
	for _, r := range s.maker.readers(other) {
		home := s.start(r)
		wantWideNodeIDsRepeated(s.t, dialAttached(s.t, home, nodeIDsAddress), s.stick)
		home.Stop()
	}
}

// dialAttached connects to the address of an attachment, on the agent's host.
func dialAttached(t *testing.T, a *lab.Agent, address string) (conn net.Conn) {
	t.Helper()
	a.WaitAttachment(address, client.AttachmentReady)
	if err := a.Host().Do(func() (err error) { conn, err = net.Dial("tcp", address); return err }); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// startWithRules starts the agent of one of newPublicHome's hosts. Any other host than home joins through home.
func (h *stateFixture) startWithRules(r release, name string, rules ...lab.Settings) *lab.Agent {
	h.t.Helper()
	settings := lab.Settings{"node": lab.Settings{"state_dir": h.path(name)}, "devices": lab.Settings{"rules": rules}}
	if name != "home" {
		settings["cluster"] = lab.Settings{"join": []string{h.network.Host("home").Addr.String()}}
	}
	return lab.StartAgentBy(h.t, r.program, h.network.Host(name), name, h.path("cluster.secret"), settings)
}

// idleTerminalState is the key "idle" in terminals.json, which was added in 0.10.0. The service was stopped while no
// program had its PTY open.
type idleTerminalState struct {
	*stateFixture
	manager *lab.Manager
	home    *lab.Agent
}

// makeIdleTerminalState creates the state with the given release, and stops the agent.
func makeIdleTerminalState(t *testing.T, maker release) idleTerminalState {
	s := idleTerminalState{stateFixture: newPublicHome(t, maker, "home"), manager: lab.NewManager(t)}
	s.home = s.manager.StartAgentBy(t, maker.program, s.network.Host("home"), "home", s.path("cluster.secret"), lab.Settings{
		"node": lab.Settings{"state_dir": s.path("home")}, "devices": lab.Device("meter", lab.NewTTY(t).Path),
	})
	s.home.WaitDevice("meter")
	s.home.MustRun("attach", "meter", "--pty", s.path("meter"))
	s.stopService()
	return s
}

func (s idleTerminalState) stopService() {
	s.t.Helper()
	s.home.Stop()
	s.manager.StopService()
}

// wantOpenedBy loads the state with the other release and then with the original one. Without the key, each would
// count a gap for the PTY that was closed.
func (s idleTerminalState) wantOpenedBy(other release) {
	s.t.Helper()
	for _, r := range s.maker.readers(other) {
		s.home.Program = r.program
		s.home.Start()
		s.home.WaitAttachment(s.path("meter"), client.AttachmentReady)
		if gaps := attachmentAt(s.t, s.home, s.path("meter")).Gaps; gaps != 0 {
			s.t.Errorf("%s counts %d gaps for an unused PTY, want none", r.name, gaps)
		}
		s.stopService()
	}
}

// commandLimitState has the keys that 0.10.0 added to an owner's published-options.json and name-records.json. The name
// "lock" has lost the max_stale_to_device of its rule. Each of vacantNames has that option and line settings, and its
// renamed adapter is still plugged in.
type commandLimitState struct{ *stateFixture }

// makeCommandLimitState creates the state with the given release, and stops the agent.
func makeCommandLimitState(t *testing.T, maker release) commandLimitState {
	s := commandLimitState{newPublicHome(t, maker, "home")}
	sysfs, lock := s.network.Host("home").NewSysfs(t), lab.NewTTY(t)
	sysfs.Plug(lock, "1-1", "K7Q2M9XA")

	home := s.start(maker)
	home.WaitDevice("lock")
	for _, name := range vacantNames {
		home.MustRun("publish", lab.NewTTY(t).Path, "--name", name, "--line", "2400n81", "--max-stale-to-device", "3s")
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

func (s commandLimitState) start(r release) *lab.Agent {
	s.t.Helper()
	return s.startWithRules(r, "home",
		lab.Settings{"match": lab.Settings{"port": "1-1"}, "name": "lock", "max_stale_to_device": "1s"},
		lab.Settings{"match": lab.Settings{"vid": "1209"}, "name": "lock"})
}

// wantOpenedBy loads the state with the other release and then with the original one. A new adapter with a vacant name
// must inherit the limit, but not the line settings.
func (s commandLimitState) wantOpenedBy(other release) {
	s.t.Helper()
	for i, r := range s.maker.readers(other) {
		home, name := s.start(r), vacantNames[i]
		observe.WaitProblemCode(s.t, home, problem.DeviceWeakened, "lock")
		s.waitSettings(home, "old-"+name, "2400n81", "3s")

		home.MustRun("publish", lab.NewTTY(s.t).Path, "--name", name)
		s.waitSettings(home, name, "115200n81", "3s")
		home.Stop()
	}
}

func (s commandLimitState) waitSettings(home *lab.Agent, device, line, limit string) {
	s.t.Helper()
	wait.For(s.t, fmt.Sprintf("%s to have %s and a max_stale_to_device of %s", device, line, limit), func() error {
		ports, err := home.Client().Ports(s.t.Context())
		matches := func(p client.SerialPort) bool {
			return p.Device == device && p.Settings.Line.Value == line && p.StaleLimits.MaxStaleToDevice.Value == limit
		}
		if err == nil && !slices.ContainsFunc(ports, matches) {
			err = fmt.Errorf("the ports are %+v", ports)
		}
		return err
	})
}

// radioSourcesState is a consumer's opened-protection.json with the keys that 0.10.0 added. They say that the settings
// of the stick on the host "shed" come from a built-in Zigbee profile. The shed always runs the original release, so the
// keys also pass between the two versions in its registry entry.
type radioSourcesState struct {
	*stateFixture
	stick *lab.TTY
}

// makeRadioSourcesState creates the state with the given release, and stops all agents.
func makeRadioSourcesState(t *testing.T, maker release) radioSourcesState {
	s := radioSourcesState{newPublicHome(t, maker, "home", "shed"), lab.NewTTY(t)}
	home, shed := s.startMember(maker, "home", lab.Settings{}), s.startShed("sonoff-dongle-p")
	home.WaitDevice("radio")
	home.MustRun("accept", "radio")
	waitStored(t, s.path("home/opened-protection.json"), "115200n81")
	home.Stop()
	shed.Stop()
	return s
}

func (s radioSourcesState) startShed(profile string) *lab.Agent {
	s.t.Helper()
	return s.startWithRules(s.maker, "shed", lab.Settings{"match": lab.Settings{"path": s.stick.Path}, "name": "radio", "profile": profile})
}

// wantOpenedBy loads the state with the other release and then with the original one. Each time, the shed has lost its
// record of the name, and has a different model. Home stores the new line settings only if it finds nothing weakened.
func (s radioSourcesState) wantOpenedBy(other release) {
	s.t.Helper()
	for _, step := range []struct {
		reader        release
		profile, line string
	}{{other, "zbt-2", "460800n81"}, {s.maker.returning(other), "sonoff-dongle-p", "115200n81"}} {
		removeStateFiles(s.t, s.path("shed"), "name-records.json")
		home, shed := s.startMember(step.reader, "home", lab.Settings{}), s.startShed(step.profile)
		waitStored(s.t, s.path("home/opened-protection.json"), step.line)
		home.Stop()
		shed.Stop()
	}
}

// waitStored waits until a state file contains text.
func waitStored(t *testing.T, path, text string) {
	t.Helper()
	wait.For(t, text+" in "+path, func() error {
		data, err := os.ReadFile(path)
		if err == nil && !strings.Contains(string(data), text) {
			err = fmt.Errorf("it has %s", data)
		}
		return err
	})
}

// provisionalNamesState is the key "provisional" in name-records.json, which was added in 0.10.0. Home was reinstalled
// with its identity, and has named its stick while it could not reach the shed. The shed keeps running, because only its
// memory has the stick's earlier name.
type provisionalNamesState struct{ *stateFixture }

// makeProvisionalNamesState creates the state with the given release, and stops home's agent.
func makeProvisionalNamesState(t *testing.T, maker release) provisionalNamesState {
	s := provisionalNamesState{newPublicHome(t, maker, "home", "shed")}
	s.provisionIdentity()
	s.network.Host("home").NewSysfs(t).Plug(lab.NewTTY(t), "1-1", "K7Q2M9XA")
	shed := s.startMember(maker, "shed", lab.Settings{})

	home := s.start(maker)
	home.WaitDevice("home-meter")
	home.MustRun("publish", "home-meter", "--name", "boiler")
	shed.WaitDevice("boiler")
	mend := s.network.Cut(t, home.Host(), lab.Drop)
	home.Stop()
	if err := os.RemoveAll(s.path("home")); err != nil {
		t.Fatal(err)
	}

	home = s.start(maker)
	home.WaitDevice("home-meter")
	waitStored(t, s.path("home/name-records.json"), "home-meter")
	// A blank host stores this key for its first seconds, so the file's shape would depend on the test's speed.
	wait.Until(t, "the end of the search for sticks", func() bool {
		return !bytes.Contains(s.readState("name-records.json"), []byte(`"unknown"`))
	})
	home.Stop()
	mend()
	return s
}

func (s provisionalNamesState) start(r release) *lab.Agent {
	s.t.Helper()
	return lab.StartAgentBy(s.t, r.program, s.network.Host("home"), "home", s.path("cluster.secret"), lab.Settings{
		"node":    lab.Settings{"state_dir": s.path("home"), "identity_file": s.path("home.identity")},
		"cluster": lab.Settings{"join": []string{s.network.Host("shed").Addr.String()}},
		"devices": lab.Settings{"rules": []lab.Settings{meterRule}},
	})
}

// wantOpenedBy loads the state with the other release, which must restore the earlier name. The original release must
// then keep it.
func (s provisionalNamesState) wantOpenedBy(other release) {
	s.t.Helper()
	for _, r := range s.maker.readers(other) {
		home := s.start(r)
		home.WaitDevice("boiler")
		home.Stop()
	}
}
