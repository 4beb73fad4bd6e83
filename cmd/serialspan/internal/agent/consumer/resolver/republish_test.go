package resolver

import (
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/registry"
)

func TestRepublishSteps(t *testing.T) {
	gateway, radio := registry.Hardware{Path: "tcp://192.0.2.1:23"}, registry.Hardware{VID: "0658", PID: "0200", Port: "1-2"}
	for title, test := range map[string]struct {
		hardware registry.Hardware
		was      registry.Protection
		want     string
	}{
		"a gateway of an older host": {gateway, registry.Protection{}, "on shed, run `serialspan publish tcp://192.0.2.1:23 --name door`"},
		"a restricted gateway": {
			gateway, registry.Protection{IsRestricted: true},
			"on shed, add `" + `{connect: "tcp://192.0.2.1:23", name: "door", allow: [NODEIDS]}` +
				"` at the top of devices.rules, with the NodeIDs of the hosts that may use it",
		},
		"a limit from a profile": {
			radio, registry.Protection{Line: "115200n81", MaxStaleToDevice: time.Second},
			"on shed, run `serialspan publish PORT --name door` (`serialspan ports` shows the PORT of the stick in USB port 1-2)",
		},
		"a radio that is detected": {
			radio, registry.Protection{Line: "115200n81/rtscts", LineRadio: "zwave", MaxStale: time.Second, MaxStaleToDevice: time.Second, MaxStaleRadio: "zwave"},
			"on shed, run `serialspan publish PORT --name door` (`serialspan ports` shows the PORT of the stick in USB port 1-2)",
		},
		"a radio that was given a profile": {
			gateway, registry.Protection{Line: "460800n81/rtscts", LineRadio: "zigbee", MaxStaleToDevice: time.Second, MaxStaleRadio: "zigbee"},
			"on shed, run `serialspan publish tcp://192.0.2.1:23 --name door --kind zigbee --line 460800n81/rtscts`",
		},
		"settings from a command": {
			gateway, registry.Protection{Line: "9600e81", MaxStale: time.Second, MaxStaleToDevice: time.Second},
			"on shed, run `serialspan publish tcp://192.0.2.1:23 --name door --line 9600e81 --max-stale 1s`",
		},
	} {
		if got := republishSteps(openedStick{Device: "door", Hardware: test.hardware}, test.was, "", "shed", test.hardware.Path); got != test.want {
			t.Errorf("%s: the advice is %q, want %q", title, got, test.want)
		}
	}
}

func TestMoveSteps(t *testing.T) {
	cable := registry.Hardware{VID: "0403", PID: "6001", Serial: "A7K3M9Q1"}
	const rest = ", and add any other options that it had on shed"
	for title, test := range map[string]struct {
		device  registry.Device
		isGuess bool
		want    string
	}{
		"settings from a command": {
			registry.Device{Kind: "serial", Protection: registry.Protection{Line: "9600e81", MaxStale: time.Second, MaxStaleToDevice: time.Second}}, false,
			"on garage, run `serialspan publish ttyUSB0 --name door --line 9600e81 --max-stale 1s`" + rest,
		},
		"a kind from a command": {registry.Device{Kind: "zigbee"}, false, "on garage, run `serialspan publish ttyUSB0 --name door --kind zigbee`" + rest},
		"no serial number": {
			registry.Device{Kind: "zwave"}, true,
			"on garage, run `serialspan publish ttyUSB0 --name door`" + rest + "; then run `serialspan accept door@garage` here",
		},
	} {
		test.device.Name = "door"
		moved := registry.Moved{NodeName: "garage", Hardware: cable, Port: "ttyUSB0", IsGuess: test.isGuess}
		if got := moveSteps(registry.Status{OwnerName: "shed", Device: test.device}, moved); got != test.want {
			t.Errorf("%s: the advice is %q, want %q", title, got, test.want)
		}
	}

	restricted := registry.Status{Device: registry.Device{Name: "door", Protection: registry.Protection{IsRestricted: true}}}
	if got := moveSteps(restricted, registry.Moved{NodeName: "garage", Hardware: cable, Port: "ttyUSB0"}); !strings.Contains(got, "allow: [NODEIDS]") {
		t.Errorf("the advice for a restricted stick is %q, want a rule with allow", got)
	}
}
