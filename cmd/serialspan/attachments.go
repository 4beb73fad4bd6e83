package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
)

func (a *app) attachmentsCommand() *cobra.Command {
	return listing[client.AttachmentsAnswer]{
		use: "attachments", short: "List the devices attached to this host", list: client.ListAttachments,
		get: func(ctx context.Context, c *client.Client) (client.AttachmentsAnswer, error) {
			attachments, err := c.Attachments(ctx)
			return client.AttachmentsAnswer{API: client.Version, Attachments: attachments}, err
		},
		print: view.Attachments,
	}.command(a)
}
