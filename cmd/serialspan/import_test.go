package main

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/configs/ser2net"
	"github.com/serialspan/serialspan/registry"
)

func usbPort(path, serial, port string) client.SerialPort {
	return client.SerialPort{Candidate: profile.Candidate{Path: path, Hardware: registry.Hardware{VID: "0403", PID: "6001", Serial: serial, Port: port}}}
}

func TestImportGivesEachTTYItsOwnMatch(t *testing.T) {
	link := filepath.Join(t.TempDir(), "serial0")
	if err := os.Symlink(os.DevNull, link); err != nil {
		t.Fatal(err)
	}
	match := matcher([]client.SerialPort{
		usbPort("/dev/alone", "AB0KX7Q1", "1-1"),
		usbPort("/dev/twin0", "AB0KX7Q2", "1-2"), usbPort("/dev/twin1", "AB0KX7Q2", "1-3"),
		usbPort("/dev/dual0", "AB0KX7Q3", "1-4"), usbPort("/dev/dual1", "AB0KX7Q3", "1-4"),
		{Candidate: profile.Candidate{Path: os.DevNull}},
	})

	for _, row := range [][2]string{
		{"/dev/alone", `{vid: "0403", pid: "6001", serial: "AB0KX7Q1"}`},
		{"/dev/twin1", `{vid: "0403", pid: "6001", port: "1-3"}`},
		{"/dev/dual1", `{path: "/dev/dual1"}`},
		{link, "{path: " + strconv.Quote(link) + "}"},
		{os.DevNull, "{path: " + strconv.Quote(link) + "}"},
	} {
		if have := match(row[0]); have != row[1] {
			t.Errorf("the match for %s is %s, want %s", row[0], have, row[1])
		}
	}
}

func TestImportKeepsOldRulesInForce(t *testing.T) {
	ports := []client.SerialPort{usbPort(os.DevNull, "AB0KX7Q1", "1-1")}
	lock := configs.Rule{Match: profile.Match{VID: "0403"}, Allow: []string{"server"}}
	other := profile.Match{Path: "/dev/other"}

	for name, row := range map[string]struct {
		rule        configs.Rule
		path        string
		refused     bool
		differences int
	}{
		"same hardware": {lock, os.DevNull, true, 0},
		"unplugged":     {lock, "/dev/absent", false, 1},
		"same name":     {configs.Rule{Match: other, Name: "{{.Node}}-door"}, os.DevNull, true, 0},
		"same kind":     {configs.Rule{Match: other, Kind: "door"}, os.DevNull, true, 0},
		"unrelated":     {configs.Rule{Match: other, Name: "meter", Allow: lock.Allow}, os.DevNull, false, 0},
	} {
		var config configs.Config
		config.Node.Name, config.Devices.Rules = "garage", []configs.Rule{row.rule}
		imported := ser2net.Import{Moves: []ser2net.Move{{Path: row.path, Device: "garage-door", Now: "tcp [::]:1"}}}
		if err := checkOldRules(config, ports, &imported); (err != nil) != row.refused || len(imported.Differences) != row.differences {
			t.Errorf("%s: got error %v and differences %q, want refused=%v and %d differences", name, err, imported.Differences, row.refused, row.differences)
		}
	}
}
