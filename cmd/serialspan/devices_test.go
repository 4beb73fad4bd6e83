package main

import (
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control/controltest"
	"github.com/serialspan/serialspan/registry"
)

// The devices command adds notes about local ports that are unpublished, or were published from the command line.
func TestDevicesNotPublished(t *testing.T) {
	agent := &controltest.Agent{Serial: []client.SerialPort{
		{Candidate: profile.Candidate{Path: "/dev/ttyUSB0"}, Why: "nothing knows it", Next: "publish it"},
		{Candidate: profile.Candidate{Path: "/dev/ttyUSB1"}, Device: "door", By: client.ByCommand},
		{Candidate: profile.Candidate{Path: "/dev/ttyS1", Skip: "no hardware"}, Why: "there is no hardware behind it"},
	}}
	r := command(t, "", "devices", "--socket", serve(t, agent))
	for _, want := range []string{"not published on this host: /dev/ttyUSB0; ", "published from the command line on this host: door; "} {
		if r.code != 0 || !strings.Contains(r.err, want) {
			t.Errorf("want %q in\n%s%s", want, r.out, r.err)
		}
	}
}

// When two hosts have the same name, the device list and shell completion distinguish their devices by NodeID.
func TestDevicesAfterReinstall(t *testing.T) {
	agent := &controltest.Agent{}
	for i, node := range []string{"shed", "shed", "attic"} {
		agent.AddDevice(client.Device{Device: registry.Device{Name: "lock"}, Node: node, NodeID: controltest.ID(byte(i + 1)), Conflict: true})
	}
	socket := serve(t, agent)
	for _, r := range []result{command(t, "", "devices", "--socket", socket), command(t, "", "__complete", "accept", "--socket", socket, "lo")} {
		for _, want := range []string{"lock@" + controltest.ID(1).Short(), "lock@" + controltest.ID(2).Short(), "lock@attic"} {
			if !strings.Contains(r.out, want) {
				t.Errorf("want %q in\n%s%s", want, r.out, r.err)
			}
		}
	}
}
