package view

import (
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
)

func TestDetached(t *testing.T) {
	for _, test := range []struct {
		kind         client.Kind
		origin       client.Origin
		result, note string
	}{
		{client.KindESPHome, client.OriginFile, "lock stays offered through ESPHome", "esphome.devices"},
		{client.KindESPHome, client.OriginCommand, "detached lock from :6060", ""},
		{client.KindTCP, client.OriginFile, "detached lock from :6060", "it will return"},
		{client.KindTCP, client.OriginCommand, "detached lock from :6060", ""},
	} {
		result, note := Detached(client.Attachment{Device: "lock", Where: ":6060", Kind: test.kind, Origin: test.origin})
		if result != test.result || !strings.Contains(note, test.note) || (note == "") != (test.note == "") {
			t.Errorf("%+v: got %q and the note %q", test, result, note)
		}
	}
}
