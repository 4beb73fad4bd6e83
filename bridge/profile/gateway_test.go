package profile_test

import (
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/profile"
)

// gatewayTexts maps user input to its canonical form, or to a substring of the expected error.
var gatewayTexts = map[string]string{
	"tcp://192.168.1.23:23":                       "tcp://192.168.1.23:23",
	" TCP://SLZB-06.local:06638/":                 "tcp://slzb-06.local:6638",
	"socket://[::ffff:10.0.0.1]:1":                "tcp://10.0.0.1:1",
	"rfc2217://[FE80::1%eth0]:4001":               "rfc2217://[fe80::1%eth0]:4001",
	"unix:///run//vm/console":                     "unix:/run/vm/console",
	"Modbus://Inverter:1502/":                     "modbus://inverter:1502",
	"modbus://192.168.1.40":                       "modbus://192.168.1.40:502",
	"modbus://[fd00::1]":                          "modbus://[fd00::1]:502",
	"modbus://inverter/1":                         "without user, path or options",
	"modbus://":                                   "host name or IP address",
	"modbus-tcp://inverter:502":                   "HOST:PORT for Modbus TCP",
	"ESPHome://Garage.local/RS-232 Port 1":        "esphome://garage.local:6053/RS-232%20Port%201",
	"esphome://[fd00::1]:1/a%2Fb%3F/":             "esphome://[fd00::1]:1/a%2Fb%3F",
	"esphome://esp":                               "esphome://esp:6053/",
	"esphome://esp/100%":                          "as %25",
	"esphome://esp/a?key=b":                       "cannot have options or a key",
	"esphome://secret@esp/a":                      "cannot have options or a key",
	"esphome://esp/" + strings.Repeat("A%2B", 22): "cannot have options or a key",
	"nport:4001":                                  "use tcp://HOST:PORT",
	"telnet://nport:23":                           "use tcp://HOST:PORT",
	"tcp://nport":                                 "use HOST:PORT",
	"tcp://fe80::1:23":                            "in brackets",
	"tcp://:23":                                   "host name or IP address",
	"tcp://0.0.0.0:23":                            "host name or IP address",
	"tcp://192.168.1.256:23":                      "host name or IP address",
	"tcp://nport:65536":                           "port from 1 to 65535",
	"rfc2217://nport:4001?ign_set_control":        "without user, path or options",
	"unix:console":                                "absolute path",
	"unix:/a\x1b":                                 "unprintable",
	"tcp://" + strings.Repeat("a.", 70) + "a:23":  "shorten it to 128",
}

func TestParseGateway(t *testing.T) {
	for text, want := range gatewayTexts {
		g, err := profile.ParseGateway(text)
		switch {
		case err == nil:
			if g.String() != want {
				t.Errorf("ParseGateway(%q) = %q, want %q", text, g, want)
			}
		case profile.IsGateway(want):
			t.Errorf("ParseGateway(%q) failed with %v, want %q", text, err, want)
		case !strings.Contains(err.Error(), want):
			t.Errorf("ParseGateway(%q) failed with %q, want an error containing %q", text, err, want)
		}
	}
}

func FuzzParseGateway(f *testing.F) {
	for text := range gatewayTexts {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		g, err := profile.ParseGateway(text)
		if err != nil {
			return
		}
		if again, err := profile.ParseGateway(g.String()); again != g || !profile.IsGateway(g.String()) || len(g.String()) > 128 {
			t.Errorf("ParseGateway(%q) = %q, which parses as %q, %v; want the same gateway, at most 128 bytes long", text, g, again, err)
		}
	})
}
