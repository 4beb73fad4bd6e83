package compat

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// storedFacts is an agent's state as its commands report it, keyed by subject.
type storedFacts map[string]string

// complete returns an error unless f includes everything that makeState set up. more holds additional expected
// substrings.
func (f storedFacts) complete(maker release, attached int, more map[string]string) error {
	want := map[string]string{"secret key": "2, accepts 2", "node gone": "removed", "node shed": "member", "device lock@home": "19200n81"}
	if !maker.isFirst {
		maps.Copy(want, map[string]string{
			"device home-board@home": "57600n81", "device home-board-2@home": "115200n81", "name lock": "shed",
			"esphome meter": "port 6060", "esphome lock@home": "port 6061", "esphome key": "=",
		})
	}
	maps.Copy(want, more)

	for subject, part := range want {
		if !strings.Contains(f[subject], part) {
			return fmt.Errorf("%s is %q, want %q in it", subject, f[subject], part)
		}
	}

	for subject := range f {
		if strings.HasPrefix(subject, "attachment ") {
			attached--
		}
	}
	if attached != -1 { // the configuration file adds one more attachment
		return fmt.Errorf("attachments are missing in %v", f)
	}
	return nil
}

// facts collects an agent's state, using the CLI of the same release.
func (h *stateFixture) facts(home *lab.Agent) (storedFacts, error) {
	var status struct {
		ID, Cluster string
		Key         struct{ Number, Oldest int }
	}
	var lists struct {
		Nodes   []struct{ Name, ID, State string }
		Devices []struct {
			Name, Node, Kind, Line, Profile string
			Labels                          map[string]string
			Hardware                        struct{ Path, Serial, Port string }
			HasTwin                         bool `json:"has_twin"`
		}
		Attachments []struct {
			Device, Kind, Where, Origin, State, Error string
			ReadOnly                                  bool `json:"read_only"`
		}
	}
	for command, into := range map[string]any{"status": &status, "nodes": &lists, "devices": &lists, "attachments": &lists} {
		if err := askJSON(home, into, command); err != nil {
			return nil, err
		}
	}

	f := storedFacts{
		"identity": status.ID, "secret": status.Cluster, "secret key": fmt.Sprintf("%d, accepts %d", status.Key.Number, status.Key.Oldest),
	}
	for _, n := range lists.Nodes {
		if n.State != "removed" {
			n.State = "member"
		}
		f["node "+n.Name] = n.ID + " " + n.State
	}
	for _, d := range lists.Devices {
		if d.Node == "home" {
			f["device "+d.Name+"@home"] = fmt.Sprintf("%+v", d)
		}
	}

	for _, a := range lists.Attachments {
		a.Where = strings.Replace(a.Where, "0.0.0.0:", "[::]:", 1) // older releases bind 0.0.0.0 as dual-stack and display it as [::]
		fact := fmt.Sprintf("%s %s by %s", a.Device, a.Kind, a.Origin)
		if a.ReadOnly {
			fact += ", read-only"
		}
		if strings.Contains(a.Error, noUSBModule) {
			f["attachment "+a.Where] = fact
			continue
		}
		if a.State == "failed" {
			return nil, fmt.Errorf("attachment %s: %s", a.Where, a.Error)
		}
		if filepath.IsAbs(a.Where) {
			info, err := os.Stat(a.Where)
			if err != nil {
				return nil, err
			}
			fact += fmt.Sprintf(", %v, owner %d", info.Mode(), info.Sys().(*syscall.Stat_t).Uid)
			if info.Mode()&0o070 != 0 {
				fact += fmt.Sprintf(", group %d", info.Sys().(*syscall.Stat_t).Gid)
			}
		}
		f["attachment "+a.Where] = fact
	}

	if h.maker.isFirst {
		return f, nil
	}
	var resolved struct{ Device struct{ Node string } }
	if err := askJSON(home, &resolved, "resolve", "lock"); err != nil {
		resolved.Device.Node = err.Error()
	}
	f["name lock"] = resolved.Device.Node
	offers, err := home.Client().ESPHome(h.t.Context())
	f["esphome key"] = offers.Key
	for _, d := range offers.Devices {
		f["esphome "+d.Device] = fmt.Sprintf("%s, port %d, MAC %s, host %s", d.State, d.Port, d.MAC, d.Host)
	}
	return f, err
}

func askJSON(a *lab.Agent, answer any, args ...string) error {
	out, err := a.Run(append(args, "--json")...)
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(out), answer)
}

func (h *stateFixture) waitResolves(a *lab.Agent, name string) {
	h.t.Helper()
	wait.For(h.t, name+" on "+a.Name, func() error { _, err := a.Run("resolve", name); return err })
}
