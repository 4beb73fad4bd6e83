package view_test

import (
	"io"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
)

func TestNoteShortBuffer(t *testing.T) {
	for _, test := range []struct{ name, line, hold, by, maxStale, want string }{
		{"a fast line", "115200n81", "1h0m0s", client.ByPublish, "off", "holds only 6m"},
		{"a long hold", "9600n81", "2h0m0s", client.ByPublish, "", "holds only 1h"},
		{"an hour at 9600 baud", "9600n81", "1h0m0s", client.ByPublish, "off", ""},
		{"a profile's hold", "921600n81", "2m0s", client.ByProfile, "off", ""},
		{"old data is dropped anyway", "115200n81", "1h0m0s", client.ByPublish, "1s", ""},
		{"a raw gateway", "", "1h0m0s", client.ByPublish, "off", ""},
	} {
		var port client.SerialPort
		port.Settings.Line.Value = test.line
		port.Settings.Hold = client.PortSetting{Value: test.hold, By: test.by}
		port.StaleLimits.MaxStale.Value = test.maxStale

		page := output.NewPage(io.Discard)
		view.NoteShortBuffer(page, port)
		if got := page.Notes.String(); !strings.Contains(got, test.want) || (test.want == "" && got != "") {
			t.Errorf("%s: got the note %q, want %q", test.name, got, test.want)
		}
	}
}
