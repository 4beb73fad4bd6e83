package compat

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/wait"
)

// state030 is the state added in 0.3.0: restrictions, publish options, standby.json, the standby hosts in
// opened.json, events, kept history, zigbee.json, modbus.running and new configuration keys. It uses a separate
// cluster, because a program on shed keeps a Zigbee stick open while home restarts.
//
//	home   has the state; it opens the gateway zwave, and may not take the gateway boiler over
//	attic  connects to both gateways, and stays off once the state is created
//	shed   stands by for zwave, and uses the devices of home
type state030 struct {
	*stateFixture
	shed                                *lab.Agent
	radio                               *assistedRadio
	sysfs                               *lab.Sysfs
	safe, door, cellar, router, heating *lab.TTY
	events                              []client.Event // the events that home listed before its last stop
}

// A configVersion is a version of home's configuration.
type configVersion int

const (
	allListed    configVersion = iota // the rules of door and cellar list a host
	cellarGone                        // the rule of cellar is deleted
	listsEmptied                      // both rules are there, with empty lists
)

const (
	// absentFriend is a NodeID that no member has.
	absentFriend = "aaaaaaaaaaaaaaaaaaaaaaaaaa"
	routerSaid   = "Kernel panic at three"
)

// makeState030 creates the state with the given release, and stops home and attic.
func makeState030(t *testing.T, maker release) *state030 {
	s := newState030(t, maker)
	s.start(maker, allListed).Stop()
	home := s.start(maker, cellarGone)
	attic := s.startMember("attic",
		lab.Settings{"connect": s.gateway("tcp", 23), "name": "zwave", "standby": true},
		lab.Settings{"connect": s.gateway("tcp", 24), "name": "boiler", "standby": []string{absentFriend}, "allow": []string{absentFriend}, "allow_read": "all"})
	waitDialler(t, home, "zwave", "attic", 1)
	waitDialler(t, home, "boiler", "attic", 1)
	s.shed = s.startMember("shed", lab.Settings{"connect": s.gateway("tcp", 23), "name": "zwave", "standby": true})

	for _, args := range [][]string{
		{"publish", s.heating.Path, "--name", "heating", "--protocol", "modbus"},
		{"publish", s.router.Path, "--name", "router", "--profile", "none", "--busy", "share", "--hold", "2m", "--history", "64kB", "--keep-history", "--expect", "1h"},
		{"publish", s.gateway("tcp", 24), "--name", "boiler", "--standby"},
		{"publish", s.gateway("modbus", 502), "--name", "inverter"},
		{"attach", "radio", "--pty", s.path("assisted"), "--assist", "zigbee"},
	} {
		home.MustRun(args...)
	}

	s.radio.open(s.shed)
	waitDialler(t, s.shed, "zwave", "attic", 2)
	s.wantOpens(home, "zwave")
	observe.WaitProblemCode(t, home, "gateway-no-takeover", "boiler")
	wait.For(t, "the open port of router", func() error { _, err := home.Run("history", "router"); return err })
	if _, err := io.WriteString(s.router, routerSaid+"\r\n"); err != nil {
		t.Fatal(err)
	}
	s.wantPublished(maker, home)
	s.makeEvents(home)

	s.stop(home)
	attic.Stop()
	s.sysfs.Unplug("1-1")
	s.sysfs.Plug(s.safe, "1-3", "K7Q2M9XA")
	return s
}

func newState030(t *testing.T, maker release) *state030 {
	h := &stateFixture{t: t, network: lab.NewNetwork(t, "home", "shed", "attic", "gateway"), dir: t.TempDir(), maker: maker}
	s := &state030{
		stateFixture: h, radio: newAssistedRadio(t), sysfs: h.network.Host("home").NewSysfs(t),
		safe: lab.NewTTY(t), door: lab.NewTTY(t), cellar: lab.NewTTY(t), router: lab.NewTTY(t), heating: lab.NewModbusBus(t, 115200),
	}
	s.sysfs.Plug(s.safe, "1-1", "K7Q2M9XA")
	s.sysfs.Plug(lab.NewTTY(t), "1-2", "K7Q2M9XA")
	box := h.network.Host("gateway")
	for _, port := range []int{23, 24, 502, 503} {
		serveEcho(t, box, fmt.Sprint(box.Addr, ":", port))
	}
	secret, err := os.ReadFile(lab.NewSecretBy(t, maker.program))
	if err != nil {
		t.Fatal(err)
	}
	h.write("cluster.secret", secret)
	h.write("profiles/own.yaml", []byte(`profiles: [{name: own, kind: serial, match: [{vid: "1234"}], line: 19200n81, hold: 20s, max_stale: 5s, max_stale_to_device: 3s}]`))
	return s
}

func (s *state030) gateway(scheme string, port int) string {
	return fmt.Sprintf("%s://%s:%d", scheme, s.network.Host("gateway").Addr, port)
}

// start starts home with every configuration key and value added in 0.3.0, except standby, which attic and shed
// use.
func (s *state030) start(r release, at configVersion) *lab.Agent {
	s.t.Helper()
	allow := []string{absentFriend}
	if at == listsEmptied {
		allow = []string{}
	}
	rules := []lab.Settings{
		s.radio.rule(),
		{"match": lab.Settings{"port": "1-1"}, "name": "safe", "allow": []string{absentFriend}},
		{"match": lab.Settings{"port": "1-2"}, "name": "twin"},
		{"match": lab.Settings{"port": "1-3"}, "name": "moved"},
		{"match": lab.Settings{"path": s.door.Path}, "name": "door", "allow": allow},
		{"connect": s.gateway("modbus", 503), "name": "filed-inverter", "modbus": lab.Settings{"unit_zero": "answers", "connect_pause": "1s"}},
		{"match": lab.Settings{"serial": "absent", "interface": "00.1"}, "profile": "own", "history": "64kB", "keep_history": true, "allow": "none", "allow_read": "all"},
	}
	if at != cellarGone {
		rules = append(rules, lab.Settings{"match": lab.Settings{"path": s.cellar.Path}, "name": "cellar", "allow": allow})
	}

	home := lab.StartAgentBy(s.t, r.program, s.network.Host("home"), "home", s.path("cluster.secret"), lab.Settings{
		"node":        lab.Settings{"state_dir": s.path("home")},
		"mesh":        lab.Settings{"metered_budget": "10MB"},
		"devices":     lab.Settings{"profiles_dir": s.path("profiles"), "rules": rules},
		"attachments": []lab.Settings{{"device": "radio", "pty": s.path("filed"), "assist": "zigbee"}},
		"esphome":     lab.Settings{"assist": "zigbee", "mdns": false},
	})
	home.WaitDevice("twin")
	return home
}

func (s *state030) startMember(name string, rules ...lab.Settings) *lab.Agent {
	s.t.Helper()
	program := s.maker.program
	if !s.maker.isAtLeast("0.4.0") { // only home's state is tested, and the others must reach it before and after its upgrade
		program = lab.ProgramOf(s.t, releases.V040)
	}
	return lab.StartAgentBy(s.t, program, s.network.Host(name), name, s.path("cluster.secret"), lab.Settings{
		"cluster": lab.Settings{"join": []string{s.network.Host("home").Addr.String()}}, "devices": lab.Settings{"rules": rules},
	})
}

// makeEvents lets one client take a device from another, and waits until home has recorded agent, member and
// device events.
func (s *state030) makeEvents(home *lab.Agent) {
	s.t.Helper()
	s.shed.WaitDevice("twin")
	var ports []*client.Port
	for _, on := range []*lab.Agent{s.shed, home} {
		port, err := on.Client().OpenPort(s.t.Context(), "twin", client.PortOptions{Take: client.TakeForce})
		if err != nil {
			s.t.Fatal(err)
		}
		ports = append(ports, port)
	}

	for _, kind := range []client.EventKind{"started", "stopped", "joined", "taken"} {
		wait.For(s.t, fmt.Sprintf("an event %q of %s", kind, s.maker.name), func() error {
			answer, err := home.Client().Events(s.t.Context(), "")
			if err == nil && !slices.ContainsFunc(answer.Events, func(e client.Event) bool { return e.Kind == kind }) {
				err = fmt.Errorf("the events are %+v", answer.Events)
			}
			return err
		})
	}
	for _, port := range ports {
		_ = port.Close() // the first port was already hung up
	}
}

// stop records home's events and stops its agent.
func (s *state030) stop(home *lab.Agent) {
	s.t.Helper()
	answer, err := home.Client().Events(s.t.Context(), "")
	if err != nil {
		s.t.Fatal(err)
	}
	s.events = answer.Events
	home.Stop()
}

// wantOpenedBy checks that the other release can load the state, and that the original one still can afterwards.
func (s *state030) wantOpenedBy(other release) {
	s.t.Helper()
	s.radio.allowSlowStart(s.path("home"))
	home := s.start(other, listsEmptied)
	s.radio.wantResumed(home)
	s.wantKept(other, home)
	s.stop(home)
	s.radio.allowSlowStart(s.path("home"))
	home = s.start(s.maker.returning(other), listsEmptied)
	s.radio.wantResumed(home)
	s.wantKept(s.maker.returning(other), home)
	s.wantRecovered(home, other)
}

// wantKept checks all state but zigbee.json.
func (s *state030) wantKept(r release, home *lab.Agent) {
	s.t.Helper()
	s.wantEvents(r, home)
	s.wantPublished(r, home)

	// These devices must stay restricted. Only restrictions.json records that their allow lists were once
	// non-empty, and which of the two identical sticks was restricted.
	for _, device := range []string{"door", "cellar", "moved"} {
		s.shed.WaitDevice(device)
		wait.For(s.t, "the owner's answer for "+device, func() error {
			err := s.open(s.shed, device)
			if err == nil {
				s.t.Fatalf("%s on the state of %s: shed opened %s, want restrictions.json to refuse it", r.name, s.maker.name, device)
			}
			if strings.Contains(err.Error(), "access refused") {
				return nil
			}
			return err
		})
	}
	s.wantOpens(s.shed, "twin")

	// attic is off, so its rule for boiler must come from standby.json, and shed's right to take over zwave from
	// opened.json.
	observe.WaitProblemCode(s.t, home, "gateway-no-takeover", "boiler")
	s.wantOpens(home, "zwave")
	waitDialler(s.t, home, "zwave", "shed", 1)
}

// wantPublished checks the devices and attachments that were created by command, and the kept history.
func (s *state030) wantPublished(r release, home *lab.Agent) {
	s.t.Helper()
	wait.For(s.t, fmt.Sprintf("%s to show what %s has published", r.name, s.maker.name), func() error {
		ports, err := home.Run("ports")
		history, historyErr := home.Run("history", "router", "--text", "--since", "1h")
		if err := errors.Join(err, historyErr); err != nil {
			return err
		}
		for _, want := range []string{
			`name: "router", profile: "none", busy: share, hold: 2m0s, history: 64kB, keep_history: true, expect: 1h0m0s}`,
			`name: "heating", protocol: modbus}`, `name: "boiler", standby: true}`, s.gateway("modbus", 502), routerSaid,
		} {
			if !strings.Contains(ports+history, want) {
				return fmt.Errorf("ports and history lack %s:\n%s%s", want, ports, history)
			}
		}

		for _, bus := range []string{"heating", "inverter", "filed-inverter"} {
			found, err := home.Client().Resolve(s.t.Context(), bus)
			if err != nil || !slices.Contains(found.Device.Capabilities, session.CapabilityModbus) {
				return fmt.Errorf("%s is no Modbus bus: %+v, %v", bus, found.Device, err)
			}
		}
		return nil
	})

	for _, link := range []string{"assisted", "filed"} {
		if a := attachmentAt(s.t, home, s.path(link)); a.Assist == "" {
			s.t.Errorf("%s on the state of %s: the attachment has no assist: %+v", r.name, s.maker.name, a)
		}
	}
}

// wantEvents checks that home still lists every event from before its last stop.
func (s *state030) wantEvents(r release, home *lab.Agent) {
	s.t.Helper()
	answer, err := home.Client().Events(s.t.Context(), "")
	if err != nil {
		s.t.Fatal(err)
	}
	for _, was := range s.events {
		isKept := slices.ContainsFunc(answer.Events, func(e client.Event) bool {
			if e.Number > was.Number && e.Times > was.Times { // a repeated event replaces the earlier entry
				return e.Kind == was.Kind && e.Node == was.Node && e.Device == was.Device
			}
			e.Ago, e.Within = was.Ago, was.Within
			return e == was
		})
		if !isKept {
			s.t.Fatalf("%s on the state of %s: the event %+v is not among %+v", r.name, s.maker.name, was, answer.Events)
		}
	}
}

// wantRecovered kills the agent and corrupts its state files. The reader release must record the crash and restore
// the files from their backups.
func (s *state030) wantRecovered(home *lab.Agent, reader release) {
	s.t.Helper()
	home.Kill()
	s.readState("modbus.running")
	for _, file := range []string{"opened.json", "published-options.json", "restrictions.json", "standby.json"} {
		s.write("home/"+file, make([]byte, 100))
	}

	home = s.start(reader, listsEmptied)
	s.wantKept(reader, home)
	s.stop(home)
	if !slices.ContainsFunc(s.events, func(e client.Event) bool { return e.Kind == "crashed" }) {
		s.t.Errorf("%s has no event for the crash of %s: %+v", reader.name, s.maker.name, s.events)
	}
	if reader.isAtLeast("0.4.0") { // since 0.4.0, the marker file stays while the agent waits for late responses
		if !slices.ContainsFunc(s.events, func(e client.Event) bool { return strings.Contains(e.Text, "no request is sent for") }) {
			s.t.Errorf("%s ignored the modbus.running of %s, want an event about the wait in %+v", reader.name, s.maker.name, s.events)
		}
	} else if _, err := os.Stat(s.path("home/modbus.running")); !os.IsNotExist(err) {
		s.t.Errorf("%s has not removed the modbus.running of %s: %v", reader.name, s.maker.name, err)
	}
}

// shapes extends stateFixture.shapes with the history file, and masks tty paths, which differ between runs.
func (s *state030) shapes() fileShapes {
	s.t.Helper()
	all := s.stateFixture.shapes()
	if bytes.Contains(s.readState("history/router.history"), []byte(routerSaid)) {
		all["history/NAME.history"] = nil
	}
	for _, shape := range all {
		for i := range shape {
			shape[i] = ttyPath.ReplaceAllString(shape[i], "TTY")
		}
		slices.Sort(shape)
	}
	return all
}

var ttyPath = regexp.MustCompile(`/dev/pts/\d+`)

// open opens a device on a host, and closes it.
func (s *state030) open(on *lab.Agent, device string) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), wait.Limit)
	defer cancel()
	port, err := on.Client().OpenPort(ctx, device, client.PortOptions{})
	if err != nil {
		return err
	}
	return port.Close()
}

func (s *state030) wantOpens(on *lab.Agent, device string) {
	s.t.Helper()
	wait.For(s.t, on.Name+" to open "+device, func() error { return s.open(on, device) })
}
