package owner

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
)

// A rule that "ports" prints must load as the same rule. Together, the examples must set every field.
func TestPrintedRuleLoads(t *testing.T) {
	settings, _ := line.Parse("9600e71/rtscts")
	nodes := []identity.NodeID{{1}, {2}}
	rules := []profile.Rule{
		{
			Match: profile.Match{VID: "0403", PID: "6001", Serial: "123456"}, Name: "{{.Node}}-meter", Kind: "meter", Profile: "none", Line: settings,
			DTR: line.DriveOn, RTS: line.DriveOff, HUPCL: line.DriveOff, Busy: profile.BusyRefuse, Hold: time.Minute, MaxStale: -1,
			Expect: time.Hour, WhenSilent: "replug", History: 1e6, KeepHistory: true, Allow: nodes[:1], AllowRead: nodes[1:],
		},
		{
			Match: profile.Match{Path: "/dev/ttyNONE0"}, Protocol: profile.ProtocolModbus, CloseUnused: true, Access: profile.AccessOnly, AllMayRead: true,
			Modbus: profile.Modbus{Timeout: time.Second, Pause: time.Millisecond, Echo: true, UnitZero: profile.UnitZeroAnswers},
			RS485: line.RS485{
				On: true, RTSOnSend: line.DriveOff, RTSAfterSend: line.DriveOn, BeforeSend: time.Millisecond, AfterSend: 2 * time.Millisecond,
				ReceiveDuringSend: true, Terminate: true,
			},
		},
		{
			Match: profile.Match{Path: "modbus://192.0.2.1:502"}, Name: "inverter", Standby: true, StandbyNodes: nodes, Access: profile.AccessAll,
			Modbus: profile.Modbus{ConnectPause: time.Second},
		},
		{Match: profile.Match{Path: "esphome://192.0.2.2:6053/RS-232%20Port%201"}, KeyFile: filepath.Join(t.TempDir(), "garage.key")},
	}

	isSet := map[string]bool{"MaxStaleToDevice": true}    // only a profile has this key
	isSet["IsDeclared"], isSet["IsWithheld"] = true, true // the agent sets these, and no key does
	for _, want := range rules {
		file := filepath.Join(t.TempDir(), "serialspan.yaml")
		if err := os.WriteFile(file, []byte("devices:\n  rules:\n    "+want.YAML()+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		config, err := configs.Load(file)
		if err != nil {
			t.Fatalf("load %s: %v", want.YAML(), err)
		}
		if got, err := config.BridgeRule(config.Devices.Rules[0]); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s loads as %+v, %v; want %+v", want.YAML(), got, err, want)
		}

		for field, value := range reflect.ValueOf(want).Fields() {
			isSet[field.Name] = isSet[field.Name] || !value.IsZero()
		}
	}

	for field, ok := range isSet {
		if !ok {
			t.Errorf("no example sets Rule.%s; add it here and to Rule.YAML", field)
		}
	}
}
