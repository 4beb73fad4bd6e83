package client_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
)

func TestHangupIsChecked(t *testing.T) {
	const address = "127.0.0.1:2000"
	file := client.File{Link: t.TempDir()}
	for _, c := range []struct {
		spec client.AttachmentSpec
		want string // substring of the error, or empty for no error
	}{
		{client.AttachmentSpec{PTY: file, Hangup: "never"}, ""},
		{client.AttachmentSpec{TCP: address, Hangup: " Replug"}, ""},
		{client.AttachmentSpec{RFC2217: address, Hangup: "NEVER", ReadOnly: true}, ""},
		{client.AttachmentSpec{TCP: address, Hangup: "outage", Assist: client.AssistZWave}, ""},
		{client.AttachmentSpec{Modbus: address, Hangup: "outage"}, ""},
		{client.AttachmentSpec{USB: file, Hangup: "outage"}, ""},
		{client.AttachmentSpec{USB: file, Hangup: "auto"}, ""},
		{client.AttachmentSpec{TCP: address, Hangup: "false"}, "use auto, outage, replug or never"},
		{client.AttachmentSpec{TCP: address, Hangup: "never", Assist: client.AssistZigbee}, "remove assist or hangup"},
		{client.AttachmentSpec{Modbus: address, Hangup: "replug"}, "Modbus TCP clients"},
		{client.AttachmentSpec{USB: file, Hangup: "never"}, "use a pty"},
	} {
		c.spec.Device = "gps"
		err := c.spec.Canonical().Err()
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%+v: got %v, want %q", c.spec, err, c.want)
		}
	}
}

func TestOnlyDefaultHangupIsNotSent(t *testing.T) {
	for hangup, want := range map[client.Hangup]bool{"": false, "Auto": false, "Outage": true} {
		sent, err := json.Marshal(client.AttachmentSpec{Device: "gps", Hangup: hangup}.Canonical())
		if err != nil || strings.Contains(string(sent), "hangup") != want {
			t.Errorf("%q: got %s and %v, want the key in it: %t", hangup, sent, err, want)
		}
	}
}
