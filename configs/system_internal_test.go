package configs

import (
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/profile"
)

func TestUnsupportedMatchKeys(t *testing.T) {
	all := profile.Match{VID: "1", PID: "1", Product: "1", Manufacturer: "1", Interface: "1", Driver: "1", Serial: "1", Port: "1", Path: "1"}
	for goos, want := range map[string]string{
		"linux": "", "windows": "manufacturer", "darwin": "vid pid product manufacturer interface driver serial port",
	} {
		if have := strings.Join(unsupportedMatchKeys(goos, all), " "); have != want {
			t.Errorf("%s refuses %q, want %q", goos, have, want)
		}
		if have := unsupportedMatchKeys(goos, profile.Match{Path: "1"}); have != nil {
			t.Errorf("%s refuses %q in a rule with only a path, want nothing refused", goos, have)
		}
	}
}

func TestCOMPortIsRejectedOnLinux(t *testing.T) {
	if usbPortPath.MatchString("COM5") {
		t.Error("match.port accepts COM5, which is not a USB port path on Linux")
	}
}
