package main

import (
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control/controltest"
	"github.com/serialspan/serialspan/registry"
)

// The command that unpublish advises finds the same port, and gives it the name that its attachments wait for.
func TestUnpublishAdvice(t *testing.T) {
	for _, c := range []struct {
		port          profile.Candidate
		oldName, want string
	}{
		{profile.Candidate{Path: "/dev/ttyAMA0"}, "door", "ttyAMA0 --name door"},
		{profile.Candidate{Path: "/dev/pts/3"}, "door", "/dev/pts/3 --name door"},
		{profile.Candidate{Path: "/run/my vm/ttyS0"}, "door", "'/run/my vm/ttyS0' --name door"},
		{profile.Candidate{Path: "/dev/serial/by-id/usb-a", Hardware: registry.Hardware{VID: "0403"}}, "door", "usb-a --name door"},
		{profile.Candidate{Path: "tcp://nport:4001"}, "door", "tcp://nport:4001 --name door"},
		{profile.Candidate{Path: "COM3"}, "", "COM3"},
	} {
		agent := &controltest.Agent{Serial: []client.SerialPort{{Candidate: c.port, Changes: client.PortChanges{OldName: c.oldName}}}}
		r := command(t, "", "unpublish", c.port.Path, "--socket", serve(t, agent))
		if want := `"serialspan publish ` + c.want + `"`; r.code != 0 || !strings.Contains(r.err, want) {
			t.Errorf("want %s in\n%s%s", want, r.out, r.err)
		}
	}
}
