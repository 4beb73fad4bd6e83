package journal

import (
	"fmt"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/registry"
)

// adapters maps each device name on each host to the hardware that it last led to. Unlike nameHolders, it
// keeps a name whose stick was renamed, because another stick may get that name later.
type adapters map[place]registry.Hardware

// detectReplacements returns an event for each name that has passed to another USB adapter since the
// previous call. An adapter that differs only in its USB port counts as the same one.
func (a adapters) detectReplacements(devices []registry.Status) (events []client.Event) {
	for _, d := range devices {
		before, now := a[place{d.Owner, d.Device.Name}], d.Device.Hardware
		areUSB := before.VID != "" && now.VID != ""
		isSame := before.VID == now.VID && before.PID == now.PID && before.Serial == now.Serial
		if areUSB && !isSame {
			text := fmt.Sprintf("%s on %s now leads to a different adapter: %s replaced %s",
				d.Device.Name, nodeOf(d), describeAdapter(now), describeAdapter(before))
			events = append(events, client.Event{Kind: client.EventReplaced, Node: nodeOf(d), Device: d.Device.Name, Text: text})
		}
	}

	if len(a) > len(devices)+maxDevices {
		clear(a) // forget the withdrawn names
	}
	for _, d := range devices {
		a[place{d.Owner, d.Device.Name}] = d.Device.Hardware
	}
	return events
}

func describeAdapter(h registry.Hardware) string {
	if h.Serial == "" {
		return h.VID + ":" + h.PID + " without a serial number"
	}
	return h.Serial + " (" + h.VID + ":" + h.PID + ")"
}
