package journal

import (
	"fmt"
	"slices"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/registry"
)

// followGateways returns an event for each gateway with standby that another host has now.
func (s *seen) followGateways(now View) (events []client.Event) {
	diallers := map[[2]string]registry.Status{}
	for _, d := range now.Devices {
		if d.Standby == nil || d.Conflict {
			continue
		}
		key := [2]string{d.Standby.Name, d.Standby.Address}
		before, known := s.diallers[key]
		if d.Device.State == registry.StateAway {
			continue
		}
		if diallers[key] = d; known && before.Owner != d.Owner {
			text := fmt.Sprintf("%s has taken the gateway of %s over from %s", nodeOf(d), d.Device.Name, nodeOf(before))
			events = append(events, client.Event{Kind: client.EventMoved, Node: nodeOf(d), Device: d.Device.Name, Text: text})
		}
	}
	for key, before := range s.diallers { // during a takeover no host may publish the device
		if _, has := diallers[key]; !has && len(diallers) < maxDevices {
			diallers[key] = before
		}
	}
	s.diallers = diallers
	return events
}

// isTakenOver reports whether events have a takeover of the device.
func isTakenOver(d registry.Status, events []client.Event) bool {
	return d.Standby != nil && slices.ContainsFunc(events, func(e client.Event) bool { return e.Kind == client.EventMoved && e.Device == d.Device.Name })
}
