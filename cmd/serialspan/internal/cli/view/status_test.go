package view

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control/controltest"
	"github.com/serialspan/serialspan/registry"
)

// TestStatusScreen checks the complete status output on a terminal of 80 columns.
func TestStatusScreen(t *testing.T) {
	heard := func(d time.Duration) *client.Seconds { return new(client.Seconds(d)) }
	device := func(node byte, name string, state registry.State, user, detail string) client.Device {
		return client.Device{Device: registry.Device{Name: name, State: state, Detail: detail}, NodeID: controltest.ID(node), User: user}
	}
	answer := client.StatusAnswer{
		Status: client.Status{Node: "server", Uptime: client.Seconds(time.Hour), ProblemDetails: []client.Problem{
			{Summary: `attachment /run/serialspan/zwave: for 12s, no device named "garage-zwav"`, Next: `see "serialspan devices"`},
			{
				Summary: `/etc/serialspan/serialspan.yaml:14: devices.rules[0].match.path: "/dev/ttyUSB7" is not there`,
				Next:    "plug the device in, or write the path of another tty, such as /dev/serial/by-id/usb-Silicon_Labs_CP2102N",
			},
		}},
		Nodes: []client.Node{
			{Name: "attic", ID: controltest.ID(3), State: client.NodeDead, Heard: heard(27 * time.Hour)},
			{Name: "cloud", ID: controltest.ID(4), State: client.NodeAlive, Path: "direct"},
			{Name: "garage", ID: controltest.ID(2), State: client.NodeAlive, Path: "via cloud"},
			{Name: "old-pi", ID: controltest.ID(6), State: client.NodeKnown},
			{Name: "sold", ID: controltest.ID(7), State: client.NodeRemoved},
			{Name: "server", ID: controltest.ID(1), State: client.NodeAlive, Self: true},
			{Name: "shed", ID: controltest.ID(5), State: client.NodeSilent, Heard: heard(3 * time.Second)},
		},
		Devices: []client.Device{
			device(3, "attic-meter", registry.StateAway, "", ""),
			device(2, "garage-zigbee", registry.StateInUse, "", "port /dev/ttyUSB0 is in use by zigbee2mqtt (pid 812)"),
			device(2, "garage-zwave", registry.StateInUse, "server", ""),
			device(2, "garage-lock", registry.StateAvailable, "", ""),
			device(5, "shed-generator", registry.StateAway, "", "its host has not answered for 3s"),
			device(1, "server-modem", registry.StateFault, "", `open port "/dev/ttyUSB0": permission denied; the group dialout may: run "usermod -aG dialout serialspan" as root, log in again and restart the agent`),
			device(1, "server-ups", registry.StateAway, "", "unplugged"),
		},
	}

	p := &output.Page{Columns: 80}
	Status(p, answer)
	want := `server            this host
  server-modem    open port "/dev/ttyUSB0": permission denied; the group dialout
                  may: run "usermod -aG dialout serialspan" as root, log in
                  again and restart the agent
  server-ups      unplugged
attic             offline for 1d03h
  attic-meter     its host is offline
cloud             online, reached directly
garage            online, relayed by cloud
  garage-zigbee   used by zigbee2mqtt (pid 812) there
  garage-zwave    used by this host
  garage-lock     available
old-pi            offline for more than 1h00m
shed              has not responded for 3s
  shed-generator  its host is offline

problem  attachment /run/serialspan/zwave: for 12s, no device named
         "garage-zwav"
  to do  see "serialspan devices"
problem  /etc/serialspan/serialspan.yaml:14: devices.rules[0].match.path:
         "/dev/ttyUSB7" is not there
  to do  plug the device in, or write the path of another tty, such as
         /dev/serial/by-id/usb-Silicon_Labs_CP2102N
`
	if have := p.Out.String(); have != want {
		t.Errorf("status shows\n%s\nwant\n%s", have, want)
	}
}

// An agent that has just started does not claim to be the only host, because it may not have contacted the others
// yet.
func TestStatusAlone(t *testing.T) {
	for uptime, want := range map[time.Duration]bool{time.Second: false, time.Minute: true} {
		p := &output.Page{Columns: 80}
		Status(p, client.StatusAnswer{
			Status: client.Status{Node: "shed", Uptime: client.Seconds(uptime)},
			Nodes:  []client.Node{{Name: "shed", ID: controltest.ID(1), Self: true}},
		})
		if have := strings.Contains(p.Notes.String(), "no other host"); have != want {
			t.Errorf("after %v of uptime, the notes are %q; want a note about no other host = %v", uptime, p.Notes.String(), want)
		}
	}
}

func TestPrintKubeSpan(t *testing.T) {
	for name, test := range map[string]struct {
		edit func(*client.KubeSpan)
		want []string
	}{
		"well":        {func(*client.KubeSpan) {}, []string{"fd7f:175a:b97c:5602::1, link 7, MTU 1420", "NET_ADMIN: 2 of 2 peers are up", "mark 0x20"}},
		"no rights":   {func(k *client.KubeSpan) { k.Rights, k.Bypass, k.Detail = "address only", "relay", "not read" }, []string{"address only: not read", "a relay outside"}},
		"not present": {func(k *client.KubeSpan) { k.Present, k.Detail = false, "link kubespan is not up" }, []string{"not used: link kubespan is not up"}},
	} {
		t.Run(name, func(t *testing.T) {
			k := &client.KubeSpan{
				Present: true, Address: netip.MustParseAddr("fd7f:175a:b97c:5602::1"), Link: 7, MTU: 1420, Rights: "NET_ADMIN", Bypass: "mark",
				Peers: []client.KubeSpanPeer{{State: "alive"}, {State: "alive"}},
			}
			test.edit(k)

			var p output.Page
			Agent(&p, client.Status{KubeSpan: k})
			for _, want := range test.want {
				if !strings.Contains(p.Out.String(), want) {
					t.Errorf("no %q in\n%s", want, p.Out.String())
				}
			}
		})
	}
}

func TestKeyText(t *testing.T) {
	for want, key := range map[string]client.Key{
		"1 in use":                      {Number: 1},
		"5 in use, 3 or newer accepted": {Number: 5, Oldest: 3},
		"5 in use, distributing 6, behind: garage, not yet received by: shed": {
			Number: 5, Oldest: 5, Next: 6, Behind: []string{"garage"},
			Rotation: &client.Rotation{Missing: []client.Missing{{Node: "shed"}}},
		},
	} {
		if have := keyText(key); have != want {
			t.Errorf("keyText returned %q, want %q", have, want)
		}
	}
}

// While the agent is starting, members are not shown as offline, and an empty device list is not presented as
// final.
func TestListsOfAnAgentThatStarts(t *testing.T) {
	var out strings.Builder
	p := &output.Page{Columns: 200}
	Status(p, client.StatusAnswer{Status: client.Status{Starting: true}, Nodes: []client.Node{
		{Name: "attic", State: client.NodeKnown}, {Name: "shed", State: client.NodeAlive},
	}})
	Devices(p, client.DevicesAnswer{Starting: true})
	if err := p.Write(&out, &out); err != nil {
		t.Fatal(err)
	}
	if text := out.String(); strings.Count(text, "not seen yet") != 2 || strings.Count(text, "has just started") != 2 || strings.Contains(text, "published") {
		t.Errorf("want both members not seen yet, two notes about the start, and none about publishing; got:\n%s", text)
	}
}

// The status must not say "nothing is wrong" while a device is silent, even on a host that neither owns nor uses
// it.
func TestStatusWithASilentDeviceOfOthers(t *testing.T) {
	p := &output.Page{Columns: 100}
	Status(p, client.StatusAnswer{Devices: []client.Device{{Device: registry.Device{Name: "meter", Silent: "no byte for 30s"}, Node: "shed"}}})
	if have := p.Out.String(); strings.Contains(have, "nothing is wrong") || !strings.Contains(have, `meter is silent; run "serialspan status" on shed`) {
		t.Errorf("status shows %q, want it to refer to shed for the silent meter", have)
	}
}
