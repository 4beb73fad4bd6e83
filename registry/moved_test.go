package registry_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/registry"
)

// TestAdviceForUnpluggedStick checks what the error says about the meter, which is unplugged from garage, when garage
// and shed have various other sticks.
func TestAdviceForUnpluggedStick(t *testing.T) {
	const garage, shed = 0, 3
	cable := registry.Hardware{VID: "0403", PID: "6001", Serial: "A7K3M9Q1"}
	other := registry.Hardware{VID: "0403", PID: "6001", Serial: "A7K3M9Q2"}
	plain := registry.Hardware{VID: "0658", PID: "0200", Port: "1-1"}
	sighting := registry.Sighting{Owner: ident(garage).ID(), Name: "meter", Port: "ttyUSB3"}
	const plugIn, atShed = "plug it in there", "plug it back, or STEPS"

	for title, test := range map[string]struct {
		meter        registry.Device
		beside, shed []registry.Device
		sightings    []registry.Sighting
		isShedOff    bool
		want, port   string
	}{
		"published by hand":       {meter: registry.Device{Hardware: cable}, want: plugIn},
		"detected":                {meter: registry.Device{Hardware: cable, IsPortable: true}, want: plugIn + ", or into any other host"},
		"beside a named adapter":  {meter: registry.Device{Hardware: cable}, beside: []registry.Device{{Name: "generator", Hardware: other}}, want: plugIn},
		"a spare on another host": {meter: registry.Device{Hardware: cable}, shed: []registry.Device{{Name: "s", Hardware: other, IsSpare: true}}, want: plugIn},
		"beside a spare in use": {
			meter: registry.Device{Hardware: cable}, want: plugIn,
			beside: []registry.Device{{Name: "s", Hardware: other, IsSpare: true, State: registry.StateInUse}},
		},
		"sighted":                    {meter: registry.Device{Hardware: cable}, sightings: []registry.Sighting{sighting}, want: atShed, port: "ttyUSB3"},
		"sighted by an offline host": {meter: registry.Device{Hardware: cable}, sightings: []registry.Sighting{sighting}, isShedOff: true, want: plugIn},
		"sighted with a bad port": {
			meter: registry.Device{Hardware: cable}, want: plugIn,
			sightings: []registry.Sighting{{Owner: sighting.Owner, Name: "meter", Port: "\x1b[2J"}},
		},
		"published there as a spare": {
			meter: registry.Device{Hardware: cable}, shed: []registry.Device{{Name: "shed-serial", Hardware: cable, IsSpare: true}},
			want: atShed, port: "shed-serial",
		},
		"renamed there": {
			meter: registry.Device{Hardware: cable}, shed: []registry.Device{{Name: "pump", Hardware: cable}},
			want: "plug it back, or use its new name, pump@shed", port: "pump",
		},
		"no serial number, and a spare elsewhere": {
			meter: registry.Device{Hardware: plain}, shed: []registry.Device{{Name: "shed-zwave", Hardware: plain, IsSpare: true}},
			want: fmt.Sprintf(`%s, or if it is now "shed-zwave" on host shed (%s): STEPS`, plugIn, ident(shed).ID().Short()), port: "shed-zwave",
		},
		"no serial number, and a named stick elsewhere": {
			meter: registry.Device{Hardware: plain}, shed: []registry.Device{{Name: "locks", Hardware: plain}}, want: plugIn,
		},
	} {
		t.Run(title, func(t *testing.T) {
			r, there := node(t, 1), node(t, shed)
			test.meter.Name = "meter"
			test.meter.State = registry.StateAway
			deliver(t, publish(t, node(t, garage), append(test.beside, test.meter)...), r)
			deliver(t, publish(t, there, test.shed...), r)
			messages, err := registry.OwnSightings{Registry: there}.Set(test.sightings)
			if err != nil {
				t.Fatal(err)
			}
			deliver(t, messages, r)
			if test.isShedOff {
				r.SetMembers(members(shed))
			}

			_, err = r.Find("meter", nil)
			away, ok := errors.AsType[*registry.AwayError](err)
			if !ok {
				t.Fatalf("Find returned %v, want an AwayError", err)
			}
			away.MoveSteps = "STEPS"
			if got := away.Advice(); got != test.want {
				t.Errorf("the advice is %q, want %q", got, test.want)
			}
			if test.port != "" && (away.Moved.Port != test.port || !strings.Contains(away.Error(), "host shed")) {
				t.Errorf("got the port %q and the error %q, want %q and the host shed", away.Moved.Port, away, test.port)
			}
		})
	}
}
