package configs_test

import (
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/configs"
)

func TestModbusRules(t *testing.T) {
	for key, rule := range map[string]configs.Rule{
		"":               {Protocol: "modbus", Busy: "share", Modbus: configs.Modbus{Timeout: time.Second, Echo: true}},
		"modbus":         {Modbus: configs.Modbus{Echo: true}},
		"busy":           {Protocol: "modbus", Busy: "kick"},
		"hupcl":          {Protocol: "modbus", HUPCL: "on"},
		"modbus.timeout": {Protocol: "modbus", Modbus: configs.Modbus{Timeout: time.Hour}},
		"modbus.pause":   {Protocol: "modbus", Modbus: configs.Modbus{Pause: time.Hour}},
	} {
		c := configs.Default()
		rule.Match = profile.Match{Path: "/dev/ttyS1"}
		c.Devices.Rules = []configs.Rule{rule}
		if err := c.Validate(); (err == nil) != (key == "") || err != nil && !strings.Contains(err.Error(), "rules[0]."+key+":") {
			t.Errorf("Validate = %v, want an error for the key %q (none if empty)", err, key)
		}
	}
}
