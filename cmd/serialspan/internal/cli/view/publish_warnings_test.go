package view_test

import (
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
)

func TestNoteReadableHistory(t *testing.T) {
	const by = "devices.rules[0].allow"
	for _, test := range []struct {
		name    string
		history int
		access  client.PortAccess
		want    bool
	}{
		{"no restriction", 1e6, client.PortAccess{}, true},
		{"all are allowed", 1e6, client.PortAccess{Allow: "all", By: by}, true},
		{"all may read", 1e6, client.PortAccess{Allow: "shed", AllowRead: "all", By: by}, true},
		{"restricted", 1e6, client.PortAccess{Allow: "shed", AllowRead: "server", By: by}, false},
		{"locked", 1e6, client.PortAccess{Allow: "none", By: by}, false},
		{"no history", 0, client.PortAccess{}, false},
	} {
		page := &output.Page{}
		view.NoteReadableHistory(page, client.PublishRequest{History: test.history}, client.SerialPort{Access: test.access})
		if got := page.Notes.String(); (got != "") != test.want {
			t.Errorf("%s: got the note %q, want one: %t", test.name, got, test.want)
		}
	}
}

func TestNoteLockout(t *testing.T) {
	for _, test := range []struct {
		busy, hold string
		want       bool
	}{
		{"refuse", "1h10m0s", true}, {"wait", "2m0s", true},
		{"refuse", "15s", false}, {"wait", "1m0s", false}, {"kick", "1h10m0s", false}, {"share", "1h10m0s", false}, {"refuse", "", false},
	} {
		var port client.SerialPort
		port.Settings.Busy.Value, port.Settings.Hold.Value = test.busy, test.hold

		page := &output.Page{}
		view.NoteLockout(page, port)
		if got := page.Notes.String(); (got != "") != test.want {
			t.Errorf("busy %s, hold %q: got the note %q, want one: %t", test.busy, test.hold, got, test.want)
		}
	}
}
