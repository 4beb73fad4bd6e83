package configs_test

import (
	"testing"

	"github.com/serialspan/serialspan/configs"
)

func TestLocationHasOnlyKnownKeys(t *testing.T) {
	for key, want := range map[string]string{
		"":                           "",
		"hunter2":                    "",
		"esphome.key":                ": esphome.key",
		"esphome.hunter2.key":        ": esphome",
		"node.labels.hunter2":        ": node.labels",
		"cluster.join[hunter2]":      ": cluster",
		"devices.rules[1].match.vid": ": devices.rules[1].match.vid",
		"devices.rules[1].hunter2":   ": devices.rules[1]",
		"attachments[0].pty.link":    ": attachments[0].pty.link",
	} {
		p := configs.Problem{Source: "a.yaml", Line: 3, Key: key, Text: "hunter2"}
		if got := p.Location(); got != "a.yaml:3"+want {
			t.Errorf("key %q: got %q, want %q", key, got, "a.yaml:3"+want)
		}
	}
}
