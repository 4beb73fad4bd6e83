package registry_test

import (
	"testing"

	"github.com/serialspan/serialspan/registry"
)

// A previously opened stick is unplugged from garage, and shed has one with the same name and serial number. The
// consumer must switch to it only if that serial number is unique.
func TestTwinsAreNotFollowed(t *testing.T) {
	const garage, shed = 0, 3
	for _, row := range []struct {
		what, serial     string
		atGarage, atShed bool // that host has seen another stick with this serial number
		again, first     string
	}{
		{"unique", "A53X7K", false, false, "shed", "shed"},
		{"Zooz 800", "533D004242", false, false, "away", "ambiguous"},
		{"a copy of an FT232R", "A50285BI", false, false, "away", "ambiguous"},
		{"a flight controller", "0x8000000", false, false, "away", "ambiguous"},
		{"the known node knows a twin", "A53X7K", true, false, "away", "ambiguous"},
		{"the other node knows a twin", "A53X7K", false, true, "away", "ambiguous"},
	} {
		t.Run(row.what, func(t *testing.T) {
			stick := registry.Hardware{VID: "1a86", PID: "55d4", Serial: row.serial, Interface: "00", Port: "1-1"}
			r := node(t, 5)
			deliver(t, publish(t, node(t, garage), registry.Device{Name: "zwave", Hardware: stick, HasTwin: row.atGarage, State: registry.StateAway}), r)
			deliver(t, publish(t, node(t, shed), registry.Device{Name: "zwave", Hardware: stick, HasTwin: row.atShed}), r)
			r.SetMembers(members())

			if have := foundText(r.Find("zwave", &registry.Opened{Owner: ident(garage).ID(), Name: "zwave", Hardware: stick})); have != row.again {
				t.Errorf("opened before: %s, want %s", have, row.again)
			}
			if have := foundText(r.Find("zwave", nil)); have != row.first {
				t.Errorf("first open: %s, want %s", have, row.first)
			}
		})
	}
}

// Release 0.1.0 treated a Zooz stick's serial number as unique, and gave it the kind "serial". Queries that
// matched the stick then must still resolve to it after an upgrade.
func TestOpenedSurvivesAnUpdate(t *testing.T) {
	const shed = 3
	zooz := registry.Hardware{VID: "1a86", PID: "55d4", Serial: "533D004242", Interface: "00", Port: "1-1"}
	labels := map[string]string{"zone": "shed"}
	r := node(t, 5)
	deliver(t, publish(t, node(t, shed),
		registry.Device{Name: "shed-serial", Kind: "zwave", Profile: "zooz-800", Hardware: zooz, Labels: labels},
		registry.Device{Name: "meter", Kind: "serial", Hardware: registry.Hardware{Path: "/dev/ttyS1"}, Labels: labels}), r)
	r.SetMembers(members())
	opened := &registry.Opened{Owner: ident(shed).ID(), Name: "shed-serial", Hardware: zooz}
	for _, query := range []string{"shed-serial", "shed-serial@shed", "zone=shed", "zone=shed,kind=serial"} {
		if found, err := r.Resolve(query, opened); err != nil || found.Device.Name != "shed-serial" {
			t.Errorf("Resolve(%q) = %q, %v; want shed-serial", query, found.Device.Name, err)
		}
	}
	if have := foundText(r.Find("zone=attic,kind=serial", opened)); have != "none" {
		t.Errorf("Find with different labels = %s, want none", have)
	}
}
