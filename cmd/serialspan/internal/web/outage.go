package web

import (
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
)

// device is the data that a page shows for a device.
type device struct {
	client.Device
	Outage outage `json:"outage,omitzero"`
	Next   string `json:"next,omitempty"` // what to do, if the device cannot be used
}

// outage holds what this host knows of the settings that decide what an outage does to a device.
type outage struct {
	// Hold is 0 if it is unknown. The registry has it only if it exceeds session.ClaimHold.
	Hold     client.Seconds `json:"hold_s,omitempty"`
	Protocol string         `json:"protocol,omitempty"`
	// AreLimitsKnown is false if the owner has not published its age limits. Otherwise 0 means no limit.
	AreLimitsKnown   bool           `json:"limits_known,omitempty"`
	MaxStale         client.Seconds `json:"max_stale_s,omitempty"`
	MaxStaleToDevice client.Seconds `json:"max_stale_to_device_s,omitempty"`
	// IsGeneric says that the device's kind does not tell which programs use it. Those may poll or only listen.
	IsGeneric bool `json:"generic,omitempty"`
}

// devicesWithOutage converts devices for the page. status and ports are those of this host.
func devicesWithOutage(all []client.Device, status client.Status, ports []client.SerialPort) []device {
	ownHolds := map[string]time.Duration{}
	for _, p := range ports {
		ownHolds[p.Device], _ = time.ParseDuration(p.Settings.Hold.Value) // 0 if it is empty
	}

	shown := make([]device, 0, len(all))
	for _, d := range all {
		o := publishedOutage(d)
		if hold := ownHolds[d.Name]; d.NodeID == status.ID && hold > 0 {
			o.Hold = client.Seconds(hold)
		}
		shown = append(shown, device{Device: d, Outage: o})
	}
	return shown
}

// publishedOutage returns what the registry says of a device's settings.
func publishedOutage(d client.Device) outage {
	o := outage{
		Hold:             client.Seconds(time.Duration(d.LongHold) * time.Second),
		AreLimitsKnown:   d.Protection.IsKnown(),
		MaxStale:         client.Seconds(d.Protection.MaxStale),
		MaxStaleToDevice: client.Seconds(d.Protection.MaxStaleToDevice),
		IsGeneric:        !profile.TraitsOf(d.Kind).HasKnownPrograms,
	}
	if slices.Contains(d.Capabilities, session.CapabilityModbus) {
		o.Protocol = string(profile.ProtocolModbus)
	}
	return o
}
