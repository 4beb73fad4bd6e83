package configs_test

import (
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
)

func TestUSBForms(t *testing.T) {
	for text, want := range map[string]client.File{
		"usb: true":                           {Link: client.UsualLink},
		"usb: /dev/boiler":                    {Link: "/dev/boiler"},
		"usb: {mode: 0660, group: dialout}":   {Link: client.UsualLink, Mode: 0o660, Group: "dialout"},
		"usb: {link: /dev/boiler, owner: ha}": {Link: "/dev/boiler", Owner: "ha"},
		"usb: false, pty: /dev/boiler":        {},
	} {
		config, err := load(t, "attachments: [{device: boiler, "+text+"}, {device: other, usb: true}]")
		if err != nil || config.Attachments[0].USB != want {
			t.Errorf("%s: attachments = %+v, error %v; want the first with usb %+v", text, config.Attachments, err, want)
		}
	}

	for text, want := range map[string]string{
		"usb: tty":                               `"tty" is not an absolute path`,
		"usb: false":                             "exactly one attachment type is required",
		"usb: true, pty: /a":                     "exactly one attachment type is required",
		"usb: [a]":                               "expected a mapping",
		"usb: true, busy: share":                 "has no effect on a usb attachment",
		"usb: true, line: 45n51":                 "a virtual USB stick does not support 45n51",
		"usb: true}, {device: boiler, usb: true": "the default link for boiler is already used by attachments[0]",
	} {
		if _, err := load(t, "attachments: [{device: boiler, "+text+"}]"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: Load returned %v, want an error containing %q", text, err, want)
		}
	}
}
