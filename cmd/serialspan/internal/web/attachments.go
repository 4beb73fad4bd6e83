package web

import (
	"cmp"
	"fmt"

	"github.com/serialspan/serialspan/bridge/client"
)

// attachment is the data that a page shows for a local attachment or an ESPHome offer. It omits byte counts, because
// they change constantly.
type attachment struct {
	ID     string `json:"id"`
	Device string `json:"device"` // NAME, NAME@NODE or labels
	// Resolved is the NAME@NODEID to which Device leads. It is empty if the agent finds no single device.
	Resolved string      `json:"resolved,omitempty"`
	Kind     client.Kind `json:"kind"`
	Where    string      `json:"where"`
	State    string      `json:"state"`
	Why      string      `json:"why,omitempty"`      // why an ESPHome offer is not available
	Programs []string    `json:"programs,omitempty"` // who is using it, as far as the agent can tell
	Fixed    string      `json:"fixed,omitempty"`    // the key of the configuration that defines it, if any

	HasKey bool   `json:"has_key,omitempty"` // an offer needs the encryption key, which no page gets without sign-in
	URL    string `json:"url,omitempty"`     // of an offer without a key

	ReadOnly bool          `json:"read_only,omitempty"`
	Hangup   client.Hangup `json:"hangup,omitempty"`
	Assist   string        `json:"assist,omitempty"`
}

// attachments returns the agent's attachments and ESPHome offers for the page.
func attachments(agent Agent) []attachment {
	shown := []attachment{}
	for _, x := range agent.Attachments() {
		if x.Kind != client.KindESPHome { // the next loop adds those
			shown = append(shown, shownAttachment(x))
		}
	}
	offers := agent.ESPHome()
	for _, o := range offers.Devices {
		shown = append(shown, shownOffer(o, offers.Key != ""))
	}

	for i, a := range shown {
		if found, err := agent.DeviceOf(a.Device); err == nil {
			shown[i].Resolved = found.Device.Name + "@" + found.Owner.String()
		}
	}
	return shown
}

func shownAttachment(x client.Attachment) attachment {
	if x.Unopened {
		x.State = client.AttachmentReady
	}
	a := attachment{ID: x.ID, Device: x.Device, Kind: x.Kind, Where: x.Where, State: string(x.State), ReadOnly: x.ReadOnly, Hangup: x.Hangup, Assist: x.Assist}
	if x.Origin == client.OriginFile {
		a.Fixed = "attachments"
	}

	switch {
	case x.State == client.AttachmentReady, x.State == client.AttachmentFailed:
	case x.Kind == client.KindPTY, x.Kind == client.KindUSB:
		a.Programs = []string{"the program at " + x.Where}
	case x.Clients > 1:
		a.Programs = []string{fmt.Sprintf("%d clients of %s", x.Clients, x.Where)}
	default:
		a.Programs = []string{"the client of " + x.Where}
	}
	return a
}

func shownOffer(o client.ESPHomeDevice, hasKey bool) attachment {
	a := attachment{
		ID: o.AttachmentID(), Device: o.Device, Kind: client.KindESPHome, Where: cmp.Or(o.Addresses...), State: string(o.State), Why: o.Why,
		Programs: o.Clients, HasKey: hasKey,
	}
	if o.Origin != client.OriginCommand {
		a.Fixed = "esphome.devices"
	}
	if !hasKey {
		a.URL = o.URL
	}
	return a
}
