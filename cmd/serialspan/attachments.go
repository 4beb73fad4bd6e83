package main

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/use"
)

func (a *app) attachmentsCommand() *cobra.Command {
	return listing[client.AttachmentsAnswer]{
		use: "attachments", short: "List the devices that are attached to this host", list: client.ListAttachments,
		get: func(ctx context.Context, c *client.Client) (client.AttachmentsAnswer, error) {
			attachments, err := c.Attachments(ctx)
			return client.AttachmentsAnswer{API: client.Version, Attachments: attachments}, err
		},
		print: printAttachments,
	}.command(a)
}

func printAttachments(p *page, answer client.AttachmentsAnswer) {
	if len(answer.Attachments) == 0 {
		p.note("nothing is attached here; \"serialspan attach NAME\" opens a device")
	}
	t := table{header: []string{"DEVICE", "WHERE", stateColumn, "SINCE", "SENT", "RECEIVED"}}
	assisted := slices.ContainsFunc(answer.Attachments, func(x client.Attachment) bool { return x.Assist != "" })
	if assisted {
		t.header = append(t.header, "ASSIST")
	}
	for _, x := range answer.Attachments {
		cells := []string{x.Device, x.Where, string(x.State), since(time.Duration(x.Since)), size(x.Sent), size(x.Received)}
		if assisted {
			cells = append(cells, cmp.Or(x.Assist, "-"))
		}
		t.add(cells...)
	}
	t.write(p)
	for _, x := range answer.Attachments {
		if x.Error != "" {
			p.note("%s: %s", x.Where, x.Error)
		}
		switch x.Assist {
		case use.AssistOff.String():
			p.note("%s: assist is off until the application opens the device again: it sent or got bytes that are no Z-Wave frame, such as a firmware update, or the agent was killed", x.Where)
		case use.AssistRefused.String():
			p.note("%s: the device's node refuses assist: update SerialSpan there, or remove \"busy: share\" from the device's rule", x.Where)
		}
	}
}
