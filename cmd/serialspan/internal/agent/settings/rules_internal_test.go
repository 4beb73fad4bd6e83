package settings

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/configs"
)

func TestHUPCLKey(t *testing.T) {
	for _, tt := range []struct {
		rule    string
		want    line.Drive
		refusal string
	}{
		{rule: "match: {path: /dev/ttyS1}"},
		{rule: "match: {path: /dev/ttyS1}, hupcl: on", want: line.DriveOn},
		{rule: "match: {path: /dev/ttyS1}, hupcl: true", want: line.DriveOn},
		{rule: "match: {path: /dev/ttyS1}, hupcl: off", want: line.DriveOff},
		{rule: "match: {path: /dev/ttyS1}, hupcl: false", want: line.DriveOff},
		{rule: "match: {path: /dev/ttyS1}, hupcl: always", refusal: "use one of: on, off"},
		{rule: `connect: "rfc2217://192.0.2.1:4000", hupcl: on`, want: line.DriveOn},
		{rule: `connect: "tcp://192.0.2.1:4000", hupcl: on`, refusal: "remove hupcl"},
	} {
		path := filepath.Join(t.TempDir(), "serialspan.yaml")
		if err := os.WriteFile(path, []byte("devices: {rules: [{name: lab, "+tt.rule+"}]}\n"), 0o600); err != nil {
			t.Fatal(err)
		}

		config, err := configs.Load(path)
		if tt.refusal != "" {
			if err == nil || !strings.Contains(err.Error(), tt.refusal) {
				t.Errorf("load %s: got %v, want an error with %q", tt.rule, err, tt.refusal)
			}
			continue
		}
		if err != nil {
			t.Fatalf("load %s: %v", tt.rule, err)
		}

		if rule, err := config.BridgeRule(config.Devices.Rules[0]); err != nil || rule.HUPCL != tt.want {
			t.Errorf("%s: hupcl is %v, %v, want %v", tt.rule, rule.HUPCL, err, tt.want)
		}
	}
}
