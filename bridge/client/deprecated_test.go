package client_test

import (
	"encoding/json"
	"net/http"
	"slices"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/identity"
)

// The agent no longer sends two fields that released programs read. The client must derive them from the others.
func TestDeprecatedFields(t *testing.T) {
	here, there := identity.NodeID{1}, identity.NodeID{2}
	response := client.StatusAnswer{
		Status:  client.Status{ID: here},
		Devices: []client.Device{{NodeID: here}, {NodeID: there}, {NodeID: here}},
		Ports: []client.SerialPort{
			{Candidate: profile.Candidate{Path: "/dev/ttyS0", Skip: "console"}},
			{Candidate: profile.Candidate{Path: "/dev/ttyS1", Skip: "console"}, Device: "by-its-path"},
			{Candidate: profile.Candidate{Path: "/dev/ttyUSB0"}},
		},
	}
	socket := agent(t, func(w http.ResponseWriter, _ *http.Request) {
		if err := json.NewEncoder(w).Encode(response); err != nil {
			t.Errorf("send the response: %v", err)
		}
	})
	c := client.New(client.Config{Socket: socket})

	status, err := c.Status(t.Context())
	if err != nil {
		t.Fatalf("get the status: %v", err)
	}
	if status.Devices != 2 {
		t.Errorf("this host has %d devices, want 2", status.Devices)
	}

	devices, err := c.DevicesAnswer(t.Context())
	if err != nil {
		t.Fatalf("list the devices: %v", err)
	}
	if want := []client.LeftAlone{{Path: "/dev/ttyS0", Reason: "console"}}; !slices.Equal(devices.LeftAlone, want) {
		t.Errorf("the skipped ports are %v, want %v", devices.LeftAlone, want)
	}
}
