package view

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
)

// Attachments adds the table of the attachments, and a note for each error.
func Attachments(p *output.Page, answer client.AttachmentsAnswer) {
	if len(answer.Attachments) == 0 {
		p.Note("nothing is attached here; attach a device with \"serialspan attach NAME\"")
	}

	t := output.Table{Header: []string{"DEVICE", "WHERE", output.StateColumn, "SINCE", "SENT", "RECEIVED"}}
	t.Optional = []string{"SINCE", "SENT", "RECEIVED", "ASSIST"}
	hasGaps := slices.ContainsFunc(answer.Attachments, func(x client.Attachment) bool { return x.Gaps > 0 })
	if hasGaps {
		t.Header = append(t.Header, "GAPS")
	}
	assisted := slices.ContainsFunc(answer.Attachments, func(x client.Attachment) bool { return x.Assist != "" })
	if assisted {
		t.Header = append(t.Header, "ASSIST")
	}

	for _, x := range answer.Attachments {
		cells := []string{x.Device, x.Where, string(x.State), output.Since(time.Duration(x.Since)), output.Size(x.Sent), output.Size(x.Received)}
		if x.ReadOnly {
			cells[4] = "read-only"
		}
		if x.Kind == client.KindESPHome {
			cells = append(cells[:3], "-", "-", "-")
		}
		if hasGaps {
			cells = append(cells, gaps(x.Gaps, x.Lost))
		}
		if assisted {
			cells = append(cells, cmp.Or(x.Assist, "-"))
		}
		t.Add(cells...)
	}
	t.Write(p)

	for _, x := range answer.Attachments {
		if x.Kind == client.KindESPHome {
			p.Note("%s: offered through ESPHome; \"serialspan esphome\" shows its URL, key and clients", x.Where)
		}
		if x.Error != "" {
			p.Note("%s: %s", x.Where, x.Error)
		}
		if x.Clients > 0 || x.ClientsDropped > 0 {
			p.Note("%s: clients: %d connected, %d closed because they fell behind", x.Where, x.Clients, x.ClientsDropped)
		}
		if m := x.Modbus; m != nil {
			p.Note("%s: Modbus requests: answered %d%s", x.Where, m.Answered,
				unlessZero("unanswered", m.Unanswered)+unlessZero("not sent", m.Unsent)+
					unlessZero("cancelled", m.Cancelled)+unlessZero("answered too late", m.Late))
		}

		if x.Refusals > 0 {
			p.Note("%s: commands refused by the assist because the stick did not respond in time: %d", x.Where, x.Refusals)
		}
		switch {
		case x.AssistReason != "":
			p.Note("%s: assist is %s: %s", x.Where, x.Assist, x.AssistReason)
		case x.Assist == use.AssistOff.String():
			p.Note("%s: assist is off until the application reopens the device: "+
				"it sent or received data other than Z-Wave frames, such as a firmware update, or the agent was killed", x.Where)
		case x.Assist == use.AssistRefused.String():
			p.Note("%s: the device's host refuses assist: update SerialSpan there, or remove \"busy: share\" from the device's rule", x.Where)
		}
	}
}

// Detached says what "detach" has done to an attachment. note may be empty. The caller makes result printable.
func Detached(a client.Attachment) (result, note string) {
	switch {
	case a.Origin != client.OriginFile:
	case a.Kind == client.KindESPHome:
		return a.Device + " stays offered through ESPHome", "it is also in esphome.devices in the configuration: to end the offer, remove it there"
	default:
		note = "it is also in the configuration file: remove it there, or it will return when the agent restarts"
	}
	return fmt.Sprintf("detached %s from %s", a.Device, a.Where), note
}
