package compat

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// startHome starts home with every configuration section and rule key that the first release supports.
func (h *stateFixture) startHome(r release) *lab.Agent {
	h.t.Helper()
	settings := lab.Settings{
		"node":    lab.Settings{"state_dir": h.path("home"), "labels": lab.Settings{"zone": "home"}},
		"cluster": lab.Settings{"admission": "secret", "nodes": lab.Settings{"friend": absentFriend}},
		"mesh":    lab.Settings{"advertise": []string{h.network.Host("home").Addr.String() + ":51821"}, "relay": "off", "kubespan": "off"},
		"devices": lab.Settings{"profiles_dir": h.path("profiles"), "rules": []lab.Settings{
			{"match": lab.Settings{"path": h.ttys[2].Path}, "name": "lock", "kind": "serial", "profile": "own", "busy": "wait", "hold": "30s", "max_stale": "off"},
			{
				"match": lab.Settings{"vid": "10C4", "pid": "ea60", "serial": "0001", "interface": "00", "port": "9-9.9"}, "name": "{{.Node}}-{{.Kind}}",
				"line": "9600e71/rtscts", "dtr": "off", "rts": "on", "allow": []string{"friend"}, "allow_read": []string{absentFriend},
				"rs485": lab.Settings{
					"on": true, "rts_on_send": "off", "rts_after_send": "on", "before_send": "1ms", "after_send": "2ms", "receive_during_send": true, "terminate": true,
				},
			},
		}},
		"attachments": []lab.Settings{{"device": "lock@home", "line": "9600n81", "pty": lab.Settings{"link": h.path("filed"), "mode": "0664", "owner": "1", "group": "2"}}},
		"control":     lab.Settings{"mode": "0600", "group": "0"},
		"log":         lab.Settings{"format": "text"},
	}

	if !h.maker.isFirst {
		settings["esphome"] = lab.Settings{"devices": h.offered, "mdns": false}
	}
	if h.of020 != nil {
		devices := settings["devices"].(lab.Settings)
		devices["rules"] = append(devices["rules"].([]lab.Settings), h.of020.homeRules()...)
	}
	return lab.StartAgentBy(h.t, r.program, h.network.Host("home"), "home", h.path("home.secret"), settings)
}

// startOther starts a member that joins through home.
func (h *stateFixture) startOther(r release, name string) *lab.Agent {
	h.t.Helper()
	settings := lab.Settings{
		"node":    lab.Settings{"state_dir": h.path(name), "labels": lab.Settings{"zone": name}},
		"cluster": lab.Settings{"join": []string{h.network.Host("home").Addr.String()}},
	}
	if name == "shed" {
		rules := []lab.Settings{{"match": lab.Settings{"path": h.ttys[4].Path}, "name": "meter", "kind": "modem"}}
		if !h.maker.isFirst {
			rules = append(rules, lab.Settings{"match": lab.Settings{"path": h.ttys[3].Path}, "name": "lock"})
		}
		if h.of020 != nil {
			rules = append(rules, h.of020.shedRule())
		}
		settings["devices"] = lab.Settings{"rules": rules}
	}
	return lab.StartAgentBy(h.t, r.program, h.network.Host(name), name, h.path(name+".secret"), settings)
}

func (h *stateFixture) path(name string) string { return filepath.Join(h.dir, name) }

func (h *stateFixture) write(name string, data []byte) {
	h.t.Helper()
	err := os.MkdirAll(filepath.Dir(h.path(name)), 0o700)
	if err == nil {
		err = os.WriteFile(h.path(name), data, 0o600)
	}
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *stateFixture) readState(name string) []byte { return h.read("home/" + name) }

func (h *stateFixture) read(name string) []byte {
	h.t.Helper()
	data, err := os.ReadFile(h.path(name))
	if err != nil {
		h.t.Fatal(err)
	}
	return data
}

// fileShapes maps file names to their structure, as returned by shapeOf.
type fileShapes map[string][]string

func isSecondCopy(name string) bool { return strings.HasSuffix(name, ".copy") }

// shapes returns the shape of each file in home's state directory.
func (h *stateFixture) shapes() fileShapes {
	h.t.Helper()
	files, err := os.ReadDir(h.path("home"))
	if err != nil {
		h.t.Fatal(err)
	}
	all := fileShapes{}
	for _, file := range files {
		if !file.IsDir() {
			// Strip the test's temporary directory, which appears in some keys.
			shape := shapeOf(file.Name(), bytes.ReplaceAll(h.readState(file.Name()), []byte(h.dir), nil))
			slices.Sort(shape)
			all[file.Name()] = slices.Compact(shape)
		}
	}
	return all
}

// shapeOf describes a state file's structure: the keys and types for JSON, the header line for member lists and
// backups, and otherwise each line's keyword and word count. The binary events file has no shape; wantEvents
// checks its content instead.
func shapeOf(name string, data []byte) (shape []string) {
	var value any
	switch {
	case name == "events-v1":
		return nil
	case name == "members", name == "distant", name == "forgotten", name == "dormant", isSecondCopy(name):
		header, _, _ := strings.Cut(string(data), "\n")
		return []string{regexp.MustCompile(`[0-9a-f]{64}$`).ReplaceAllString(header, "SHA-256")}
	case json.Unmarshal(data, &value) == nil:
		return jsonShape("", value)
	}
	for line := range strings.Lines(string(data)) {
		if words := strings.Fields(line); len(words) > 0 && words[0] != "#" {
			keyword := regexp.MustCompile(`^[a-z]{1,16}$`).FindString(words[0])
			shape = append(shape, fmt.Sprintf("%s: %d words", keyword, len(words)))
		}
	}
	return shape
}

func jsonShape(path string, value any) (shape []string) {
	switch value := value.(type) {
	case map[string]any:
		for key, inner := range value {
			if _, err := identity.ParseNodeID(key); err == nil { // it differs in each run
				key = "NodeID"
			}
			shape = append(shape, jsonShape(path+"."+key, inner)...)
		}
	case []any:
		for _, inner := range value {
			shape = append(shape, jsonShape(path+"[]", inner)...)
		}
	default:
		shape = []string{fmt.Sprintf("%s %T", path, value)}
	}
	return shape
}
